//! Records which objects a *source* (a directory managed by `ampora apply`) owns, and finds the objects that have
//! *drifted* from it by a manual edit.
//!
//! Drift itself is not stored. A source stores the digest that each object had when it last matched the directory. Any
//! other edit changes the digest, and undoing that edit ends the drift.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{KEY_BYTES_MAX, SOURCE_BYTES_MAX, SOURCES_MAX};
use super::serializer::Digester;
use super::sizes::encoded_bytes;
use super::{Fleet, limit_reached};
use crate::outcome::Rejection;
use crate::proposal::{Change, Command, Edit, ProposerKind};
use crate::records::{ApplySource, AuditAction, Group, Listing, NotificationSettings, Object, ObjectKind};

/// States that a change comes from a source of the proposer's team, and what that source then owns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The name of the source.
    pub source: Arc<str>,
    /// The commit of the directory. It is recorded only if the claims change what the source owns.
    pub commit: Option<Arc<str>>,
    /// The objects whose relation to the source changes.
    pub claims: Vec<(Object, Claim)>,
}

/// How an object relates to a source's directory. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claim {
    /// The directory defines the object as the change leaves it.
    Matches,
    /// The directory defines the object in another way, which was not applied.
    Differs,
    /// The directory does not define the object.
    Unlisted,
}

/// Removes a source of the proposer's team. Its objects stay, and belong to no source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSource {
    pub name: Arc<str>,
    /// The team; `None` for that of the proposer.
    pub team: Option<Arc<str>>,
}

impl Command for DeleteSource {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        check_length(&self.name, KEY_BYTES_MAX, "name of a source")?;
        let team = fleet.owner_of_new(cx, self.team.as_ref())?;
        let removed = fleet.sources.remove(cx, &ApplySource::key(team.as_ref(), &self.name));
        let removed = removed.ok_or_else(|| Rejection::UnknownSource(Arc::clone(&self.name)))?;
        cx.audit_in(team.as_ref(), AuditAction::SourceDelete, &self.name, Json::from(&*removed), Json::Null);
        Ok(())
    }
}

impl Change {
    /// Returns the name of the source from which the change comes.
    pub fn source(&self) -> Option<&Arc<str>> {
        self.edits.iter().find_map(|edit| if let Edit::Declare(declare) = edit { Some(&declare.source) } else { None })
    }
}

impl Fleet {
    /// Returns the source with this name in `team`. Each team has names of its own.
    pub fn source(&self, team: Option<&Arc<str>>, name: &str) -> Option<&Arc<ApplySource>> {
        self.sources.get(&ApplySource::key(team, name))
    }

    /// Iterates over the sources whose [keys](ApplySource::key) sort after `after`, or over all.
    pub fn sources(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<ApplySource>> + use<'_> {
        self.sources.after(after.map(Arc::from))
    }

    /// Returns the source that owns an existing object, ignoring the fleet's team filter.
    pub fn source_of(&self, object: &Object) -> Option<Arc<ApplySource>> {
        let whole = self.unfiltered();
        whole.sources.values().find(|source| whole.is_owned_by(source, object)).cloned()
    }

    /// Returns `true` if an object exists, and a source owns it.
    pub fn is_owned_by(&self, source: &ApplySource, object: &Object) -> bool {
        source.objects.contains_key(object)
            && self.digest_and_team(object).is_some_and(|(_, team)| team == source.teams.get(object))
    }

    /// Returns `true` if an object is no longer as its source has left it. The deletion of a role binding or an
    /// enrollment rule is a hold, and not drift.
    pub fn has_drifted(&self, source: &ApplySource, object: &Object) -> bool {
        let Some(Listing::Listed(digest)) = source.objects.get(object) else { return false };
        let current = self.declared_digest(source.team.as_ref(), object);
        // Version 0.4.0 recorded an empty digest for the objects of administrators.
        let is_recorded = !Digester::default().finish().starts_with(digest);
        current.is_none_or(|current| is_recorded && current != *digest) && !self.is_deleted_grant(object)
    }

    /// Returns a digest of all that a directory says about an object. Returns `None` if the object does not exist, or
    /// if a source of `team` cannot own it.
    pub fn declared_digest(&self, team: Option<&Arc<str>>, object: &Object) -> Option<[u8; 16]> {
        self.digest_and_team(object).filter(|(_, owner)| team.is_none() || team == *owner).map(|(digest, _)| digest)
    }

    /// Returns the digest and the team of an existing object.
    fn digest_and_team(&self, Object { kind, name }: &Object) -> Option<([u8; 16], Option<&Arc<str>>)> {
        let mut digest = Digester::default();
        let owner = match kind {
            ObjectKind::Configuration => {
                let configuration = self.configuration(name)?;
                digest.add(&configuration.versions.last().map(|newest| newest.hash));
                configuration.team.as_ref()
            }
            ObjectKind::Group => {
                self.group(name).inspect(|group| add_group_to_digest(&mut digest, group))?.team.as_ref()
            }
            ObjectKind::Policy => self.policy(name).inspect(|policy| digest.add(policy))?.team.as_ref(),
            ObjectKind::Notification => {
                let NotificationSettings { url, signing_key, format, kinds, group, team } =
                    &self.notification(name)?.settings;
                // A value gets a new nonce whenever it changes.
                digest.add(&(url.nonce, signing_key.nonce, format, kinds, group));
                team.as_ref()
            }
            ObjectKind::Team => {
                digest.add(&self.team(name)?.description);
                None
            }
            ObjectKind::RoleBinding => {
                digest.add(self.role_binding(name)?);
                None
            }
            ObjectKind::EnrollmentRule => {
                let rule = self.enrollment_rule(name)?;
                digest.add(&(&rule.attestation, &rule.labels));
                None
            }
        };
        Some((*digest.finish().first_chunk()?, owner))
    }

    /// Applies a declaration to this copy of the fleet, after the other edits of its change.
    pub(super) fn declare(&mut self, cx: &mut Context<'_>, declaration: &Declaration) -> Result<(), Rejection> {
        let Declaration { source: name, commit, claims } = declaration;
        check_length(name, KEY_BYTES_MAX, "name of a source")?;
        check_length(commit.as_deref().unwrap_or_default(), KEY_BYTES_MAX, "commit")?;
        let team = cx.team.cloned();
        let key = ApplySource::key(team.as_ref(), name);
        let stored = self.source(team.as_ref(), name).cloned();
        let (mut objects, mut teams) =
            stored.as_ref().map(|stored| (stored.objects.clone(), stored.teams.clone())).unwrap_or_default();
        for (object, claim) in claims {
            let is_claimed =
                *claim != Claim::Unlisted || stored.as_ref().is_some_and(|stored| self.is_owned_by(stored, object));
            let digest = if is_claimed { self.declared_digest(team.as_ref(), object) } else { None };
            teams.remove(object);
            teams.extend(digest.and_then(|_| Some((object.clone(), Arc::clone(self.digest_and_team(object)?.1?)))));
            match (claim, digest) {
                (_, None) => drop(objects.remove(object)),
                (Claim::Unlisted, _) => {
                    drop(objects.entry(object.clone()).and_modify(|listing| *listing = Listing::Unlisted))
                }
                (Claim::Differs, _) if matches!(objects.get(object), Some(Listing::Listed(_))) => {}
                (Claim::Differs, _) => drop(objects.insert(object.clone(), Listing::Listed([0; 16]))),
                (Claim::Matches, Some(digest)) => drop(objects.insert(object.clone(), Listing::Listed(digest))),
            }
        }
        if stored.as_ref().map_or(objects.is_empty(), |stored| stored.objects == objects && stored.teams == teams) {
            return Ok(());
        }
        let unchanged = self.stored_or_new_source(cx, name)?;
        self.take_from_other_sources(cx, &key, &objects)?;
        let commit = commit.clone();
        let applied_by = Arc::clone(cx.actor);
        let source = ApplySource { commit, applied_at: cx.wall_time, applied_by, objects, teams, ..unchanged };
        if encoded_bytes(&(&source.objects, &source.teams)) > SOURCE_BYTES_MAX {
            return Err(limit_reached("bytes in the names of a source's objects", SOURCE_BYTES_MAX));
        }
        let before = Json::or_null(stored.as_deref());
        let after = Json::from(&source);
        cx.audit_in(source.team.as_ref(), AuditAction::SourceApply, &source.name, before, after);
        self.sources.put(cx, key, source);
        self.append_audit_record(cx);
        Ok(())
    }

    /// Returns a copy of a source of the proposer's team, or a new source without objects if there is room for it.
    pub(super) fn stored_or_new_source(&self, cx: &Context<'_>, name: &Arc<str>) -> Result<ApplySource, Rejection> {
        check_length(name, KEY_BYTES_MAX, "name of a source")?;
        if let Some(stored) = self.source(cx.team, name) {
            return Ok(ApplySource::clone(stored));
        }
        if self.sources(None).filter(|source| source.team.as_ref() == cx.team).count() >= SOURCES_MAX {
            return Err(limit_reached("sources", SOURCES_MAX));
        }
        Ok(ApplySource {
            name: Arc::clone(name),
            team: cx.team.cloned(),
            commit: None,
            applied_at: cx.wall_time,
            applied_by: Arc::clone(cx.actor),
            objects: BTreeMap::new(),
            teams: BTreeMap::new(),
            last_attempt: None,
            suspension: None,
        })
    }

    /// Removes `objects` from all sources but that with `key`. Fails if one of them still lists such an object, unless
    /// that is a suspended source of the proposer's team.
    fn take_from_other_sources(
        &mut self,
        cx: &mut Context<'_>,
        key: &Arc<str>,
        objects: &BTreeMap<Object, Listing>,
    ) -> Result<(), Rejection> {
        let whole = self.unfiltered();
        for (other_key, other) in whole.sources.iter().filter(|(other_key, _)| *other_key != key) {
            let mut shared = other.objects.iter().filter(|(object, _)| objects.contains_key(object)).peekable();
            if shared.peek().is_none() {
                continue;
            }
            let yields = other.suspension.is_some() && other.team.as_ref() == cx.team;
            if !yields
                && let Some((object, _)) =
                    shared.find(|(object, listing)| **listing != Listing::Unlisted && whole.is_owned_by(other, object))
            {
                return Err(Rejection::OwnedBySource(object.to_string().into(), Arc::clone(&other.name)));
            }
            let mut other = ApplySource::clone(other);
            other.objects.retain(|object, _| !objects.contains_key(object));
            other.teams.retain(|object, _| !objects.contains_key(object));
            self.sources.put(cx, Arc::clone(other_key), other);
        }
        Ok(())
    }
}

/// Adds what the file of a group defines. The values of secrets and temporary parts are left out.
fn add_group_to_digest(digest: &mut Digester, group: &Group) {
    let Group { selector, admitted_teams, priority, plan_preset, plan, approval, variables, flow, addresses, .. } =
        group;
    digest.add(&(&selector.source, admitted_teams, priority, plan_preset, plan, approval, variables, flow, addresses));
    digest.add(&(group.silence_after_seconds(), group.volume, group.samples));
    for spec in group.assigned.iter() {
        spec.collector().into_iter().for_each(|collector| digest.add(&collector.package.to_string()));
        spec.versions().for_each(|used| digest.add(&(used.name, used.template)));
        spec.parts()
            .iter()
            .for_each(|part| digest.add(&(part.selector.as_ref().map(|selector| &selector.source), part.overrides)));
    }
}

impl From<&ApplySource> for Json {
    fn from(source: &ApplySource) -> Self {
        let objects = u32::try_from(source.objects.len()).unwrap_or(u32::MAX);
        Self::object([("commit", Self::or_null(source.commit.as_ref())), ("objects", Self::from(objects))])
            .with_team(source.team.as_ref())
    }
}
