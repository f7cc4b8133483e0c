//! `TakeSample`, `UseSample` and `MoveSamples`: open and close taps, and audit every use of a sample.

use std::sync::Arc;

use ampora_flow::Signal;
use ampora_ids::{InstanceUid, NodeId};
use serde::{Deserialize, Serialize};

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{
    DETAIL_BYTES_MAX, GROUP_SAMPLES_MAX, KEY_BYTES_MAX, SAMPLE_RECORDS_MAX, SAMPLE_SECONDS_MAX, SAMPLE_STEPS_MAX,
    SAMPLES_MAX, TAPS_MAX, TEAM_SAMPLES_MAX,
};
use super::{Fleet, limit_reached};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{
    AgentRecord, AuditAction, AuditSubject, Group, GroupTaps, Revision, RevisionVolume, Sample, Tap, TapShape,
};

/// Opens taps for a new sample. If the group has its maximum of samples, the oldest closed one is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeSample {
    /// See [`Sample::id`].
    pub id: Arc<str>,
    /// The group, which must have samples switched on.
    pub group: Arc<str>,
    pub signal: Signal,
    /// See [`Sample::taps`].
    pub taps: Vec<Tap>,
    /// See [`Sample::node`].
    pub node: NodeId,
    /// At most [`SAMPLE_RECORDS_MAX`].
    pub wanted_records: u32,
    /// At most [`SAMPLE_SECONDS_MAX`].
    pub seconds: u32,
}

/// Audits the use of a sample, or deletes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseSample {
    pub id: Arc<str>,
    pub purpose: SampleUse,
}

/// An operator's use of a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SampleUse {
    /// Reads or replays its records.
    Read,
    /// Downloads its records, masked.
    Save,
    /// Downloads its records without masking.
    SaveRaw,
    /// Deletes the sample.
    Delete,
}

/// Records what the nodes have found out about samples, taps and volume. A step that is outdated is ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveSamples {
    /// At most [`SAMPLE_STEPS_MAX`].
    pub steps: Vec<SampleStep>,
}

/// One step of [`MoveSamples`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SampleStep {
    /// Closes the taps of a sample.
    Close(Arc<str>),
    /// Removes a sample.
    Remove(Arc<str>),
    /// Replaces the standing taps of a group.
    SetTaps(GroupTaps),
    /// Sets the volume of the group's revision with this number.
    NoteVolume(Arc<str>, u32, RevisionVolume),
}

impl Command for TakeSample {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { id, group, signal, taps, node, wanted_records, seconds } = self.clone();
        check_length(&id, KEY_BYTES_MAX, "id of a sample")?;
        check_length(&group, KEY_BYTES_MAX, "name")?;
        if taps.len() > TAPS_MAX || wanted_records > SAMPLE_RECORDS_MAX || seconds > SAMPLE_SECONDS_MAX {
            return Err(Rejection::TooLarge("sample".into()));
        }
        let team = fleet.existing_group(&group)?.team.clone();
        if !fleet.group(&group).is_some_and(|stored| stored.samples) || fleet.samples.get(&id).is_some() {
            return Err(Rejection::ChangeOutdated);
        }
        let own: Vec<_> = fleet.samples().filter(|sample| sample.group == group).collect();
        let is_temporary = |taps: &[Tap]| taps.iter().any(|tap| tap.shape != TapShape::Standing);
        let oldest = own.iter().filter(|sample| !sample.is_open).min_by_key(|sample| sample.opened_at);
        let replaced = if own.len() >= GROUP_SAMPLES_MAX { oldest.map(|sample| Arc::clone(&sample.id)) } else { None };
        if is_temporary(&taps) && own.iter().any(|sample| sample.is_open && is_temporary(&sample.taps)) {
            return Err(limit_reached("open samples with temporary taps in one group", 1));
        } else if let Some(replaced) = replaced {
            fleet.samples.remove(cx, &replaced);
        } else if own.len() >= GROUP_SAMPLES_MAX {
            return Err(limit_reached("open samples of one group", GROUP_SAMPLES_MAX));
        } else if team.is_some() && fleet.samples().filter(|sample| sample.team == team).count() >= TEAM_SAMPLES_MAX {
            return Err(limit_reached("samples of one team", TEAM_SAMPLES_MAX));
        } else if fleet.samples.len() >= SAMPLES_MAX {
            return Err(limit_reached("samples", SAMPLES_MAX));
        }
        let details = Json::object([
            ("agents", Json::List(taps.iter().map(|tap| Json::text(tap.agent)).collect())),
            ("records", Json::from(wanted_records)),
            ("sample", Json::from(&id)),
            ("seconds", Json::from(seconds)),
            ("signal", Json::from(signal.name())),
        ]);
        cx.audit_in(team.as_ref(), AuditAction::SampleTake, &group, Json::Null, details);
        cx.audit_subject(AuditSubject::group(&group));
        let opened_at = cx.fleet_time;
        let taken_at = cx.wall_time;
        let taken_by = Arc::clone(cx.actor);
        let sample = Sample {
            id,
            group,
            team,
            signal,
            taps,
            node,
            wanted_records,
            seconds,
            is_open: true,
            opened_at,
            taken_at,
            taken_by,
        };
        fleet.samples.put(cx, Arc::clone(&self.id), sample);
        Ok(())
    }
}

impl Command for UseSample {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        check_length(&self.id, KEY_BYTES_MAX, "id of a sample")?;
        let sample = fleet.sample(&self.id).ok_or_else(|| Rejection::UnknownSample(Arc::clone(&self.id)))?;
        let action = match self.purpose {
            SampleUse::Read => AuditAction::SampleRead,
            SampleUse::Save => AuditAction::SampleSave,
            SampleUse::SaveRaw => AuditAction::SampleSaveRaw,
            SampleUse::Delete => AuditAction::SampleDelete,
        };
        let details = Json::object([("sample", Json::from(&self.id))]);
        cx.audit_in(sample.team.as_ref(), action, &sample.group, Json::Null, details);
        cx.audit_subject(AuditSubject::group(&sample.group));
        if self.purpose == SampleUse::Delete {
            fleet.samples.remove(cx, &self.id);
        }
        Ok(())
    }
}

impl Command for MoveSamples {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let is_too_large = |step: &SampleStep| {
            matches!(step, SampleStep::SetTaps(set) if set.taps.len() > TAPS_MAX
                || set.failure.as_ref().is_some_and(|(_, text)| text.len() > DETAIL_BYTES_MAX))
        };
        if self.steps.len() > SAMPLE_STEPS_MAX || self.steps.iter().any(is_too_large) {
            return Err(Rejection::TooLarge("steps of samples".into()));
        }
        for step in &self.steps {
            match step {
                SampleStep::Close(id) => {
                    fleet.samples.get_mut(cx, id).into_iter().for_each(|sample| sample.is_open = false);
                }
                SampleStep::Remove(id) => drop(fleet.samples.remove(cx, id)),
                SampleStep::SetTaps(row) if fleet.group(&row.group).is_some_and(|group| group.samples) => {
                    fleet.taps.put(cx, Arc::clone(&row.group), row.clone());
                }
                SampleStep::SetTaps(_) => {}
                SampleStep::NoteVolume(group, number, volume) => {
                    let revision = fleet.revisions.get_mut(cx, &Revision::key(group, *number));
                    revision.into_iter().for_each(|revision| revision.volume = Some(*volume));
                }
            }
        }
        Ok(())
    }
}

impl Fleet {
    /// Returns the metadata of a sample. Its records are in the memory of one node.
    pub fn sample(&self, id: &str) -> Option<&Arc<Sample>> {
        self.samples.get(id)
    }

    /// Iterates over at most [`SAMPLES_MAX`] samples.
    pub fn samples(&self) -> impl Iterator<Item = &Arc<Sample>> {
        self.samples.values()
    }

    /// Returns the taps that stay installed on some agents of a group between samples.
    pub fn group_taps(&self, group: &str) -> Option<&Arc<GroupTaps>> {
        self.taps.get(group)
    }

    /// Iterates over the taps that members of a group should have: those of open samples, then the standing ones.
    pub fn taps_of<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a Tap> {
        let open = self
            .samples()
            .filter(|sample| sample.is_open && sample.group == group.name)
            .flat_map(|sample| &sample.taps);
        let standing = self.group_taps(&group.name).into_iter().flat_map(|standing| &standing.taps);
        open.filter(|tap| tap.shape != TapShape::Standing).chain(standing)
    }

    /// Returns the tap that an agent should have.
    pub fn due_tap(&self, agent: &AgentRecord) -> Option<Tap> {
        let group = self.group_of(agent).filter(|group| group.samples && group.assigned.is_some())?;
        self.taps_of(group)
            .find(|tap| tap.agent == agent.uid && Some(tap.components) == agent.profile.components)
            .copied()
    }

    /// Returns the open samples that take the records of an agent's tap.
    pub fn samples_from(&self, uid: InstanceUid) -> impl Iterator<Item = &Arc<Sample>> {
        let group = self.agent(uid).filter(|agent| agent.tap().is_some()).and_then(|agent| self.group_of(agent));
        let is_own =
            move |sample: &&Arc<Sample>| sample.is_open && group.is_some_and(|group| group.name == sample.group);
        self.samples().filter(is_own).filter(move |sample| sample.taps.iter().any(|tap| tap.agent == uid))
    }

    /// Returns the groups that have samples switched on, and did not in `before`.
    pub fn starts_samples(&self, before: &Self) -> Vec<Arc<str>> {
        let is_on = |fleet: &Self, name: &str| fleet.group(name).is_some_and(|group| group.samples);
        self.changed_groups(before).into_iter().filter(|name| is_on(self, name) && !is_on(before, name)).collect()
    }

    /// Removes the taps and samples of a group that is deleted, or has samples switched off.
    pub(super) fn end_samples(&mut self, cx: &mut Context<'_>, group: &Arc<str>) {
        self.taps.remove(cx, group);
        for id in self
            .samples()
            .filter(|sample| sample.group == *group)
            .map(|sample| Arc::clone(&sample.id))
            .collect::<Vec<_>>()
        {
            self.samples.remove(cx, &id);
        }
    }
}
