//! The representation of objects in audit records.
//!
//! All nodes must write the same bytes, so existing fields must not change. New ones can be added.

use std::sync::Arc;

use super::Json;
use crate::records::{
    Approval, Attestation, Authority, CredentialSource, Dispatch, DispatchAction, EnrollmentRule, EnrollmentToken,
    Group, JoinToken, Part, PlanPreset, RevisionSpecRef, Role, RoleBinding, Selection, StageScope, StagedPlan, Target,
    Team, TemporaryPart, Token, Version,
};
use crate::state::serializer::serialize;

impl From<&Group> for Json {
    fn from(group: &Group) -> Self {
        let [next, settled] = [group.next(), group.settled.as_ref()].map(Self::or_null);
        let assignment = group.assigned.as_ref().map(|_| Self::object([("next", next), ("settled", settled)]));
        let mut object = Self::object([
            ("addresses", Self::List(group.addresses.iter().map(Self::from).collect())),
            ("assignment", Self::or_null(assignment)),
            ("plan", group.plan.as_deref().map_or_else(|| Self::from(preset_name(group.plan_preset)), Self::from)),
            ("priority", Self::from(group.priority)),
            ("resource_version", Self::from(group.resource_version)),
            ("selector", Self::from(&group.selector.source)),
            ("flow", Self::from(group.flow)),
        ]);
        let approval = match group.approval {
            Approval::None => None,
            Approval::Destinations => Some("destinations"),
            Approval::Always => Some("always"),
        };
        if let Self::Object(fields) = &mut object {
            fields.extend(approval.map(|name| ("approval", Self::from(name))));
            fields
                .extend(group.own_silence_after_seconds.map(|seconds| ("silence_after_seconds", Self::from(seconds))));
            fields.extend(group.collector().map(|collector| ("collector", Self::text(&collector.package))));
            let switches = [("samples", group.samples), ("volume", group.volume)];
            fields.extend(switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| (name, Self::from(true))));
        }
        let object = object
            .with_team(group.team.as_ref())
            .with_list("admitted_teams", group.admitted_teams.iter().map(Self::from));
        object.with_list("temporary_parts", group.temporary.iter().map(|part| Self::from(&**part)))
    }
}

/// Returns a part as `NAME@VERSION`. Its other settings are covered by the hash of the revision.
fn part_name(part: &Part) -> Json {
    Json::text(format_args!("{}@{}", part.configuration, part.version))
}

impl From<&TemporaryPart> for Json {
    fn from(TemporaryPart { part, until, .. }: &TemporaryPart) -> Self {
        let selector = Self::or_null(part.selector.as_ref().map(|selector| &selector.source));
        Self::object([("part", part_name(part)), ("selector", selector), ("until_ms", Self::from(*until))])
    }
}

impl Json {
    /// Adds a list to an object, unless the list is empty.
    fn with_list(mut self, name: &'static str, items: impl Iterator<Item = Self>) -> Self {
        let items: Vec<_> = items.collect();
        if let Self::Object(fields) = &mut self
            && !items.is_empty()
        {
            fields.insert(name, Self::List(items));
        }
        self
    }

    /// Adds the team to an object that has one.
    pub(in crate::state) fn with_team(mut self, team: Option<&Arc<str>>) -> Self {
        if let Self::Object(fields) = &mut self {
            fields.extend(team.map(|team| ("team", Self::from(team))));
        }
        self
    }

    /// Labels or claims, each as `key=value`.
    pub(crate) fn labels(labels: &[(Arc<str>, Arc<str>)]) -> Self {
        let labels = labels.iter();
        Self::List(labels.map(|(key, value)| Self::text(format_args!("{key}={value}"))).collect())
    }
}

fn preset_name(preset: PlanPreset) -> &'static str {
    match preset {
        PlanPreset::SlowStart => "slow-start",
        PlanPreset::AllAtOnce => "all-at-once",
    }
}

/// Shows the stages in words, and the hash of the whole plan, so that any change of it shows.
impl From<&StagedPlan> for Json {
    fn from(plan: &StagedPlan) -> Self {
        let stages = plan.stages.iter().map(|stage| match &stage.scope {
            StageScope::Selector(selector) => selector.source.to_string(),
            StageScope::Percent(percent) => format!("{percent} %"),
        });
        let stages = Self::Text(stages.collect::<Vec<_>>().join(", then "));
        let mut bytes = Vec::new();
        serialize(plan, &mut bytes);
        Self::object([("digest", Self::hashed(&bytes)), ("stages", stages)])
    }
}

impl From<&RevisionSpecRef> for Json {
    fn from(version: &RevisionSpecRef) -> Self {
        Self::object([
            ("configuration", Self::from(&version.configuration)),
            ("hash", Self::text(version.hash)),
            ("version", Self::from(version.version)),
        ])
        .with_list("parts", version.parts().iter().map(part_name))
    }
}

impl From<&Version> for Json {
    fn from(version: &Version) -> Self {
        let file_sizes = version.files.iter().map(|file| u64::from(file.size));
        Self::object([
            ("bytes", Self::from(file_sizes.sum::<u64>())),
            ("comment", Self::from(&version.comment)),
            ("files", Self::from(version.files.len() as u64)),
            ("hash", Self::text(version.hash)),
            ("version", Self::from(version.number)),
        ])
    }
}

impl From<&Dispatch> for Json {
    fn from(dispatch: &Dispatch) -> Self {
        let target_field = match &dispatch.target {
            Target::Agent(uid) => ("agent", Self::text(uid)),
            Target::Selector(selector) => ("selector", Self::from(&selector.source)),
            Target::Bulk(bulk) => match &bulk.selection {
                Selection::Selector(selector) => ("selector", Self::from(&selector.source)),
                Selection::Agents => ("agents", Self::from(bulk.eligible)),
                Selection::Filter { text, .. } => ("filter", Self::from(text)),
            },
        };
        let target = match dispatch.target.bulk() {
            None => Self::object([target_field]),
            Some(bulk) => Self::object([
                target_field,
                ("eligible", Self::from(bulk.eligible)),
                ("in_batches", Self::from(bulk.in_batches)),
            ]),
        };
        Self::object([
            ("action", Self::from(&dispatch.action)),
            ("expires_at_ms", Self::from(dispatch.expires_at_wall)),
            ("target", target),
        ])
    }
}

impl From<&DispatchAction> for Json {
    fn from(action: &DispatchAction) -> Self {
        match action {
            DispatchAction::Restart => Self::from("restart"),
            DispatchAction::PushConfig => Self::from("push_config"),
            DispatchAction::CustomMessage { capability, message_type, data } => Self::object([
                ("capability", Self::from(capability)),
                ("data", Self::hashed(data)),
                ("type", Self::from(message_type)),
            ]),
        }
    }
}

/// Omits the hash, which could be used to guess the secret.
impl From<&Token> for Json {
    fn from(token: &Token) -> Self {
        Self::object([
            ("expires_at_ms", Self::or_null(token.expires_at)),
            ("name", Self::from(&token.name)),
            ("owner", Self::or_null(token.owner.as_ref().map(Self::text))),
            ("role", Self::from(role_name(token.role))),
        ])
        .with_team(token.team.as_ref())
    }
}

impl From<&RoleBinding> for Json {
    fn from(binding: &RoleBinding) -> Self {
        Self::object([
            ("audience", Self::or_null(binding.audience.as_ref())),
            ("claims", Self::labels(&binding.claims)),
            ("issuer", Self::from(&binding.issuer)),
            ("role", Self::from(role_name(binding.role))),
        ])
        .with_team(binding.team.as_ref())
    }
}

/// Omits the hash, which could be used to guess the secret.
impl From<&EnrollmentToken> for Json {
    fn from(token: &EnrollmentToken) -> Self {
        let labels = token.labels.iter();
        let labels = labels.map(|(key, value)| Self::object([("key", Self::from(key)), ("value", Self::from(value))]));
        Self::object([
            ("exchange_only", Self::from(token.exchange_only)),
            ("expires_at_ms", Self::or_null(token.expires_at)),
            ("labels", Self::List(labels.collect())),
            ("name", Self::from(&token.name)),
            ("max_uses", Self::or_null(token.max_uses)),
        ])
    }
}

impl From<&EnrollmentRule> for Json {
    fn from(rule: &EnrollmentRule) -> Self {
        let attestation = match &rule.attestation {
            Attestation::Certificate { authorities, pattern } => Self::object([
                ("authorities", Self::List(authorities.iter().map(|der| Self::hashed(der)).collect())),
                ("pattern", Self::from(pattern)),
            ]),
            Attestation::Jwt { issuer, audience, claims, identity, keys } => Self::object([
                ("audience", Self::from(audience)),
                ("claims", Self::labels(claims)),
                ("identity", Self::from(identity)),
                ("issuer", Self::from(issuer)),
                ("keys", Self::or_null(keys.as_ref().map(|keys| Self::hashed(keys.as_bytes())))),
            ]),
        };
        Self::object([("accepts", attestation), ("labels", Self::labels(&rule.labels))])
    }
}

impl From<&CredentialSource> for Json {
    fn from(source: &CredentialSource) -> Self {
        match source {
            CredentialSource::Token(id) => Self::object([("token", Self::from(id))]),
            CredentialSource::Rule(name) => Self::object([("rule", Self::from(name))]),
            CredentialSource::Unknown => Self::Null,
        }
    }
}

impl From<&Authority> for Json {
    fn from(authority: &Authority) -> Self {
        Self::object([
            ("certificate", Self::hashed(&authority.certificate)),
            ("expires_at_ms", Self::from(authority.expires_at)),
            ("imported", Self::from(authority.is_imported)),
        ])
    }
}

/// Omits the hash, which could be used to guess the secret.
impl From<&JoinToken> for Json {
    fn from(token: &JoinToken) -> Self {
        Self::object([("expires_at_ms", Self::from(token.expires_at)), ("max_uses", Self::from(token.max_uses))])
    }
}

impl From<&Team> for Json {
    fn from(team: &Team) -> Self {
        Self::object([("description", Self::from(&team.description))])
    }
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Operator => "operator",
        Role::Admin => "admin",
    }
}
