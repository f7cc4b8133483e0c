//! The encoding of records in version 0.4.0: plain bincode, in which a struct is its fields without a header.
//!
//! Most records had the fields that they have now, and are read directly into their present types. Each of the others has
//! a function here. A record that gains a field needs one too, which the tests of this module then show.

use std::any::type_name;
use std::sync::Arc;

use ampora_fleet::records::{
    AcceptedLoss, AgentPackages, AgentRecord, ApplySource, AuditRecord, BadHealth, BlockedRevision, CapabilityNames,
    ChangeRequest, ClockRecord, ConfigState, Credential, CredentialSource, Enrollment, ErrorClass, Failure, FileRules,
    Gate, Group, Health, Incident, LabelUse, LayerSource, NO_REASON, OpenedStage, Overlay, PackageState, Preconditions,
    Profile, Progress, Proof, ReaderRules, RevertSummary, RevisionSpec, Rollout, RolloutFailure, RolloutHistory,
    SecretValue, Unrenderable, UnrenderableCause,
};
use ampora_flow::Judgment;
use ampora_time::{DeadlineTime, FleetTime, WallTime};
use serde::de::{DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer};

use super::{audit, incidents};
use crate::codec::{CodecError, CountedFields, Decoder, StructLayout, to_bytes};

pub(super) struct OldLayout;

pub(super) type Input<'a> = Decoder<'a, OldLayout>;

impl StructLayout for OldLayout {
    fn read_struct<'de, V: Visitor<'de>>(
        input: &mut Input<'_>,
        field_count: usize,
        visitor: V,
    ) -> Result<V::Value, CodecError> {
        match convert(type_name::<V::Value>(), input) {
            Some(converted) => CountedFields::read_struct(&mut Decoder::new(&converted?), field_count, visitor),
            None => input.deserialize_tuple(field_count, visitor),
        }
    }
}

/// If the named type had another layout, reads a value of it and returns its present encoding. This lets a record be
/// converted wherever it occurs, without a copy of every record that contains it.
fn convert(name: &str, input: &mut Input<'_>) -> Option<Result<Vec<u8>, CodecError>> {
    macro_rules! with_readers {
        ($($record:ty => $read:path,)+) => {
            $(if name == type_name::<$record>() {
                return Some($read(input).and_then(|record: $record| to_bytes(&record)));
            })+
        };
    }
    with_readers! {
        AgentRecord => agent,
        ApplySource => apply_source,
        AuditRecord => audit::record,
        BadHealth => bad_health,
        ChangeRequest => change_request,
        ClockRecord => clock_record,
        ConfigState => config_state,
        Credential => credential,
        Enrollment => enrollment,
        Failure => failure,
        Group => group,
        Health => health,
        Incident => incidents::incident,
        Judgment => judgment,
        OpenedStage => opened_stage,
        Overlay => overlay,
        AgentPackages => agent_packages,
        Preconditions => preconditions,
        Progress => progress,
        BlockedRevision => blocked_revision,
        RevisionSpec => revision_spec,
        Rollout => rollout,
        RolloutFailure => rollout_failure,
        RolloutHistory => rollout_history,
        SecretValue => secret_value,
        LayerSource => source,
        Unrenderable => unrenderable,
    }
    None
}

/// A byte whose bit 0 is a `bool`. Bit 1 says that the record ends with the fields that version 0.4.0 added.
#[derive(Clone, Copy)]
struct GrowthFlag {
    value: bool,
    has_grown: bool,
}

impl GrowthFlag {
    fn read(input: &mut Input<'_>) -> Result<Self, CodecError> {
        let byte: u8 = input.read()?;
        Ok(Self { value: byte & 1 != 0, has_grown: byte & 2 != 0 })
    }

    /// Reads one of the added fields, or returns its default if the record lacks them.
    fn added<T: DeserializeOwned + Default>(self, input: &mut Input<'_>) -> Result<T, CodecError> {
        if self.has_grown { input.read() } else { Ok(T::default()) }
    }
}

/// The fields that are now in `Profile` were interleaved with the others.
fn agent(input: &mut Input<'_>) -> Result<AgentRecord, CodecError> {
    let uid = input.read()?;
    let description = input.read()?;
    let server_labels = input.read()?;
    let capabilities = input.read()?;
    let health = input.read()?;
    let config = input.read()?;
    let rollout_history = input.read()?;
    let effective = input.read()?;
    let components_hash = input.read()?;
    let components = input.read()?;
    let packages = input.read()?;
    Ok(AgentRecord {
        uid,
        description,
        capabilities,
        health,
        config,
        rollout_history,
        effective,
        body_node: input.read()?,
        session: input.read()?,
        released: input.read()?,
        first_seen: input.read()?,
        last_change: input.read()?,
        first_seen_fleet: Default::default(),
        profile: Arc::new(Profile {
            server_labels,
            components_hash,
            components,
            packages,
            custom_capabilities: capability_names(input)?,
        }),
    })
}

/// An empty last name meant that there were more.
fn capability_names(input: &mut Input<'_>) -> Result<CapabilityNames, CodecError> {
    let mut names: Vec<Arc<str>> = input.read()?;
    let has_more = names.pop_if(|name| name.is_empty()).is_some();
    Ok(CapabilityNames { names: names.into_boxed_slice(), has_more })
}

fn health(input: &mut Input<'_>) -> Result<Health, CodecError> {
    let flag = GrowthFlag::read(input)?;
    let status: Arc<str> = input.read()?;
    let last_error: Arc<str> = input.read()?;
    Ok(Health {
        since: input.read()?,
        body: input.read()?,
        components: flag.added(input)?,
        ..Health::new(flag.value, status, last_error)
    })
}

fn clock_record(input: &mut Input<'_>) -> Result<ClockRecord, CodecError> {
    Ok(ClockRecord {
        deadline_lead_ms: input.read()?,
        wall_time: input.read()?,
        at: input.read()?,
        ..ClockRecord::default()
    })
}

fn config_state(input: &mut Input<'_>) -> Result<ConfigState, CodecError> {
    let mut config = ConfigState {
        reported_hash: input.read()?,
        status: input.read()?,
        failed_hash: input.read()?,
        error: with_renamed_error_kind(input.read()?),
        sent_hash: input.read()?,
        pipelines: input.read()?,
        is_failure_retracted: false,
        error_class: ErrorClass::default(),
        host_readers: None,
    };
    config.error_class = ErrorClass::of(&config.error);
    config.is_failure_retracted = &*config.error == "the agent is still unhealthy";
    Ok(config)
}

/// An empty id meant that the token had been revoked.
fn enrollment(input: &mut Input<'_>) -> Result<Enrollment, CodecError> {
    let agent = input.read()?;
    let token: Arc<str> = input.read()?;
    let token = if token.is_empty() { None } else { Some(token) };
    Ok(Enrollment { agent, token, labels: input.read()?, enrolled_at: input.read()? })
}

/// An agent that had no token when it was revoked got one with an empty id.
fn credential(input: &mut Input<'_>) -> Result<Credential, CodecError> {
    let mut credential = Credential {
        agent: input.read()?,
        source: input.read()?,
        labels: input.read()?,
        granted_index: input.read()?,
        proof: input.read()?,
        previous: input.read()?,
        issued_at: input.read()?,
        expires_at: input.read()?,
        revoked_at: input.read()?,
    };
    if credential.source.token().is_some_and(|id| id.is_empty()) {
        credential.source = CredentialSource::Unknown;
        credential.proof = Proof::Absent;
    }
    Ok(credential)
}

fn failure(input: &mut Input<'_>) -> Result<Failure, CodecError> {
    let gate = input.read()?;
    let hash = input.read()?;
    let at = input.read()?;
    let message = with_renamed_error_kind(input.read()?);
    Ok(Failure { gate, hash, at, error_class: ErrorClass::of(&message), message })
}

/// Updates an error of `ampora-supervisor`. Such an error begins with its kind, and one kind has been renamed.
pub(super) fn with_renamed_error_kind(error: Arc<str>) -> Arc<str> {
    match error.strip_prefix("way_back_failed: ") {
        Some(detail) => format!("rollback_failed: {detail}").into(),
        None => error,
    }
}

fn unrenderable(input: &mut Input<'_>) -> Result<Unrenderable, CodecError> {
    let hash = input.read()?;
    let reason: Arc<str> = input.read()?;
    let cause = if reason.starts_with("the agent keeps its own collector") {
        UnrenderableCause::MissingComponent
    } else {
        UnrenderableCause::InvalidFiles
    };
    Ok(Unrenderable { hash, reason, cause })
}

/// If the agents gave no reason, the message was the name of the gate.
fn blocked_revision(input: &mut Input<'_>) -> Result<BlockedRevision, CodecError> {
    let spec = input.read()?;
    let twin = input.read()?;
    let gate: Gate = input.read()?;
    let message: Arc<str> = input.read()?;
    let message = if &*message == gate.as_str() { NO_REASON.into() } else { message };
    let error_class = ErrorClass::of(&message);
    Ok(BlockedRevision {
        spec,
        twin,
        gate,
        message,
        failures: input.read()?,
        since: input.read()?,
        error_class,
        rejected_inputs: Vec::new(),
    })
}

fn apply_source(input: &mut Input<'_>) -> Result<ApplySource, CodecError> {
    Ok(ApplySource {
        name: input.read()?,
        team: input.read()?,
        commit: input.read()?,
        applied_at: input.read()?,
        applied_by: input.read()?,
        objects: input.read()?,
        teams: input.read()?,
        last_attempt: None,
        suspension: None,
    })
}

fn secret_value(input: &mut Input<'_>) -> Result<SecretValue, CodecError> {
    Ok(SecretValue {
        id: input.read()?,
        secret: input.read()?,
        team: input.read()?,
        version: input.read()?,
        sealed: input.read()?,
        has_brace: input.read()?,
        hosts: input.read()?,
        is_revoked: input.read()?,
        is_replaced_by_hand: false,
    })
}

/// Ampora added no reader to the files.
fn revision_spec(input: &mut Input<'_>) -> Result<RevisionSpec, CodecError> {
    Ok(RevisionSpec { reference: input.read()?, variables: input.read()?, reader_rules: ReaderRules::First })
}

fn rollout_failure(input: &mut Input<'_>) -> Result<RolloutFailure, CodecError> {
    let message: Arc<str> = input.read()?;
    let error_class = ErrorClass::of(&message);
    Ok(RolloutFailure { message, agents: input.read()?, examples: input.read()?, error_class })
}

/// A verdict said whether its evidence justified a rollback.
fn judgment(input: &mut Input<'_>) -> Result<Judgment, CodecError> {
    let verdict = input.read()?;
    let _may_roll_back: bool = input.read()?;
    Ok(Judgment { verdict, text: input.read()?, loss: input.read()?, new: input.read()?, old: input.read()? })
}

fn progress(input: &mut Input<'_>) -> Result<Progress, CodecError> {
    Ok(Progress {
        counts: input.read()?,
        stages: input.read()?,
        failures: input.read()?,
        obstacle: input.read()?,
        is_untried: input.read()?,
        left_behind: None,
        data: input.read()?,
        reverts: RevertSummary::default(),
    })
}

fn bad_health(input: &mut Input<'_>) -> Result<BadHealth, CodecError> {
    let flag = GrowthFlag::read(input)?;
    Ok(BadHealth {
        precedes_offer: flag.value,
        has_worked: input.read()?,
        expects_restart: input.read()?,
        episodes: input.read()?,
        past_ms: input.read()?,
        since: input.read()?,
        error_before: flag.added(input)?,
        was_lost: flag.added(input)?,
    })
}

fn rollout_history(input: &mut Input<'_>) -> Result<RolloutHistory, CodecError> {
    let group = input.read()?;
    let flag = GrowthFlag::read(input)?;
    Ok(RolloutHistory {
        group,
        is_native: flag.value,
        is_unverified: input.read()?,
        has_unknown_files: input.read()?,
        has_foreign_files: input.read()?,
        spec: input.read()?,
        attempt: input.read()?,
        telemetry: input.read()?,
        overlay: input.read()?,
        unrenderable: input.read()?,
        team_since: input.read()?,
        departures: flag.added(input)?,
        was_protected: flag.added(input)?,
        has_strayed: flag.added(input)?,
        revert: None,
        exits: Vec::new(),
    })
}

fn overlay(input: &mut Input<'_>) -> Result<Overlay, CodecError> {
    let key = input.read()?;
    let parts = input.read()?;
    let failure = input.read()?;
    let flag = GrowthFlag::read(input)?;
    Ok(Overlay {
        key,
        parts,
        failure,
        was_failing: flag.value,
        sent: input.read()?,
        tap: flag.added(input)?,
        renewal: None,
    })
}

fn group(input: &mut Input<'_>) -> Result<Group, CodecError> {
    let name = input.read()?;
    let team = input.read()?;
    let admitted_teams = input.read()?;
    let selector = input.read()?;
    let priority = input.read()?;
    let plan_preset = input.read()?;
    let plan = input.read()?;
    let approval = input.read()?;
    let variables = input.read()?;
    let flag = GrowthFlag::read(input)?;
    Ok(Group {
        name,
        team,
        admitted_teams,
        selector,
        priority,
        plan_preset,
        plan,
        approval,
        variables,
        flow: flag.value,
        addresses: input.read()?,
        assigned: input.read()?,
        temporary: input.read()?,
        settled: input.read()?,
        previous: input.read()?,
        withdrawn: input.read()?,
        admission: input.read()?,
        rollout: input.read()?,
        created_at: input.read()?,
        resource_version: input.read()?,
        changed_at: input.read()?,
        changed_by: input.read()?,
        own_silence_after_seconds: flag.added(input)?,
        volume: flag.added(input)?,
        samples: flag.added(input)?,
        rejected_inputs: Vec::new(),
    })
}

fn rollout(input: &mut Input<'_>) -> Result<Rollout, CodecError> {
    let id = input.read()?;
    let continues = input.read()?;
    let continued_by = input.read()?;
    let group = input.read()?;
    let from = input.read()?;
    let to = input.read()?;
    let plan = input.read()?;
    let plan_of = input.read()?;
    let expected_drop = input.read()?;
    let flag = GrowthFlag::read(input)?;
    Ok(Rollout {
        id,
        continues,
        continued_by,
        group,
        from,
        to,
        plan,
        plan_of,
        expected_drop,
        is_group_rollback: flag.value,
        admission: input.read()?,
        rollback_targets: input.read()?,
        started_by: input.read()?,
        cluster: input.read()?,
        started_at: input.read()?,
        state: input.read()?,
        reason: input.read()?,
        gate: input.read()?,
        changed_at: input.read()?,
        changed_at_fleet: input.read()?,
        resource_version: input.read()?,
        failures_seen: input.read()?,
        counted_since: input.read()?,
        accepted_loss: accepted_loss(input)?,
        offering_since: input.read()?,
        held_until: input.read()?,
        stages: input.read()?,
        current_stage: input.read()?,
        settled_at: input.read()?,
        progress: input.read()?,
        trace: input.read()?,
        stopped_teams: flag.added(input)?,
        // A backup with an open rollout is refused.
        pause_cause: None,
        frequent_reporters: Vec::new(),
        withheld_from: Vec::new(),
        is_declared_one_way: false,
        continues_upgrade: false,
        refused_targets: Vec::new(),
        accepted_at: None,
        started_at_fleet: FleetTime::ZERO,
    })
}

fn opened_stage(input: &mut Input<'_>) -> Result<OpenedStage, CodecError> {
    Ok(OpenedStage {
        state: input.read()?,
        threshold: input.read()?,
        named: input.read()?,
        size: input.read()?,
        opened_at: input.read()?,
        soaked_ms: input.read()?,
        opened_at_fleet: FleetTime::ZERO,
    })
}

/// The time zero meant that only the loss of stuck queues was accepted.
fn accepted_loss(input: &mut Input<'_>) -> Result<Option<AcceptedLoss>, CodecError> {
    let accepted_at: Option<FleetTime> = input.read()?;
    Ok(accepted_at
        .map(|at| if at == FleetTime::ZERO { AcceptedLoss::StuckQueues } else { AcceptedLoss::FoundByGate { at } }))
}

fn preconditions(input: &mut Input<'_>) -> Result<Preconditions, CodecError> {
    let groups = input.read()?;
    let configurations = input.read()?;
    let secrets = input.read()?;
    let agents = input.read()?;
    let flag = GrowthFlag::read(input)?;
    Ok(Preconditions {
        groups,
        configurations,
        secrets,
        agents,
        alters_membership: flag.value,
        digest: input.read()?,
        memberships: flag.added(input)?,
    })
}

/// The error of a package had no class.
#[derive(Deserialize)]
enum OldPackageState {
    Downloading(u8),
    Stored,
    Failed(Arc<str>),
}

impl OldPackageState {
    fn into_present(self) -> PackageState {
        match self {
            Self::Downloading(percent) => PackageState::Downloading(percent),
            Self::Stored => PackageState::Stored,
            Self::Failed(error) => PackageState::failed(error),
        }
    }
}

/// Bit 32 of the number of failures was its growth flag.
fn agent_packages(input: &mut Input<'_>) -> Result<AgentPackages, CodecError> {
    let offered_hash = input.read()?;
    let installed = input.read()?;
    let pending = input.read()?;
    let stored: u64 = input.read()?;
    let failed = u32::try_from(stored & u64::from(u32::MAX)).map_err(CodecError::new)?;
    let old_states: Vec<([u8; 32], OldPackageState)> =
        if stored > u64::from(u32::MAX) { input.read()? } else { Vec::new() };
    let states = old_states.into_iter().map(|(hash, state)| (hash, state.into_present())).collect();
    Ok(AgentPackages { offered_hash, installed, pending, failed, states })
}

/// The merge rules, the volume flag and the collector were stored as an extra last label, whose flag byte was above 1.
fn source(input: &mut Input<'_>) -> Result<LayerSource, CodecError> {
    const HAS_COLLECTOR: u8 = 32;
    const COUNTS_VOLUME: u8 = 64;

    let template = input.read()?;
    let hash = input.read()?;
    let mut labels: Vec<(Arc<str>, u8)> = input.read()?;
    let (collector, flags) = labels.pop_if(|(_, flag)| *flag > 1).unwrap_or((Arc::default(), FileRules::First as u8));
    let collector = if flags & HAS_COLLECTOR == 0 {
        None
    } else {
        Some(Arc::new(collector.to_string().try_into().map_err(CodecError::new)?))
    };
    let rules = FileRules::numbered(flags & !(COUNTS_VOLUME | HAS_COLLECTOR));
    Ok(LayerSource {
        template,
        hash,
        labels: labels.into_iter().map(|(key, flag)| LabelUse { key, has_default: flag == 1 }).collect(),
        secrets: input.read()?,
        rules: rules.ok_or_else(|| CodecError::new("files have unknown rules"))?,
        counts_volume: flags & COUNTS_VOLUME != 0,
        collector,
    })
}

/// Only an open request holds a change, whose edits had another layout. A backup with an open request is refused, so
/// the rest of such a row is not read.
fn change_request(input: &mut Input<'_>) -> Result<ChangeRequest, CodecError> {
    let mut request = ChangeRequest {
        id: input.read()?,
        team: input.read()?,
        requester: input.read()?,
        summary: input.read()?,
        groups: input.read()?,
        other_teams: input.read()?,
        needs_admin: input.read()?,
        change: None,
        preconditions: Preconditions::default(),
        requested_at: WallTime::ZERO,
        expires_at: DeadlineTime::ZERO,
        decision: None,
    };
    let has_change: bool = input.read()?;
    if has_change {
        input.skip_rest();
        return Ok(request);
    }
    request.preconditions = input.read()?;
    request.requested_at = input.read()?;
    request.expires_at = input.read()?;
    request.decision = input.read()?;
    Ok(request)
}
