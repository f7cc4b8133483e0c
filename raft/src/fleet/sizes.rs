//! Computes upper bounds for the sizes of encoded records and operations.
//!
//! `apply` accepts or rejects changes based on these sizes, so they must not depend on an encoding library. A number
//! counts as 9 bytes (the longest varint). A string counts as its length plus a prefix of 1 byte, or of 9 bytes if the
//! string is longer than 250 bytes. An option or enum tag counts as 1 byte, a hash as 33 bytes, and a uid as 17 bytes.

use crate::proposal::{
    Assign, ChangeRegion, CreateVersion, DispatchMove, Entry, Mark, MarkTo, Origin, Proposal,
    PutGroup, RegionStep, RegisterNode, Rendered, Retention, RolloutMove, RolloutNote, SessionOp,
    StageMove, StartRollout,
};
use crate::records::{
    Action, AgentRecord, AgentUpdate, DeliveryError, Description, EnrollmentToken, Health,
    JoinToken, PackageAggregate, Peer, Selection, Target, Token,
};

// Upper bounds for the encoded size of one value of each type.
const NUMBER: usize = 9;
const HASH: usize = 33;
const UID: usize = 17;
const SESSION: usize = 3 * NUMBER + 2;
const RELEASED: usize = 3 * NUMBER + 3;

/// The longest string whose length is encoded in one byte.
const SHORT_STRING_MAX: usize = 250;

/// An upper bound for the size of an encoded agent record.
pub fn record_bytes(agent: &AgentRecord) -> usize {
    let labels = agent
        .server_labels
        .iter()
        .map(|(key, value)| text_bytes(key) + text_bytes(value));
    let config = &agent.config;
    UID + description_bytes(&agent.description)
        + NUMBER
        + labels.sum::<usize>()
        + NUMBER
        + 1
        + agent.health.as_ref().map_or(0, health_bytes)
        + 1
        + config.reported_hash.as_deref().map_or(0, slice_bytes)
        + 1
        + 2 * HASH
        + text_bytes(&config.error)
        + 3 * HASH
        + agent.components_hash.as_deref().map_or(0, slice_bytes)
        + 1
        + agent.packages.as_deref().map_or(0, packages_bytes)
        + NUMBER
        + 1
        + SESSION
        + 1
        + RELEASED
        + 2 * NUMBER
        + text_list_bytes(&agent.custom_capabilities)
}

/// An upper bound for the size of an encoded description. Used to decide which labels do not fit.
pub fn description_bytes(description: &Description) -> usize {
    let labels = description.labels.iter();
    text_bytes(&description.name)
        + text_bytes(&description.agent_type)
        + text_bytes(&description.agent_version)
        + NUMBER
        + labels
            .map(|label| label_bytes(&label.key, &label.value))
            .sum::<usize>()
        + 1
}

/// An upper bound for the size of an encoded label.
pub fn label_bytes(key: &str, value: &str) -> usize {
    text_bytes(key) + text_bytes(value) + 1
}

/// An upper bound for the size of an encoded operation. The total size of the operations in a batch must not exceed
/// [`super::limits::ENTRY_BYTES_MAX`].
pub fn op_bytes(op: &SessionOp) -> usize {
    match op {
        SessionOp::Claim { .. } => 1 + UID + 1 + NUMBER + 1,
        SessionOp::Release { .. } => 1 + UID + NUMBER + 1 + 1 + NUMBER,
        SessionOp::Report { update, .. } => 1 + UID + update_bytes(update),
        SessionOp::Rename { .. } => 1 + 2 * UID,
        SessionOp::Enroll { token, .. } => 1 + UID + text_bytes(token) + 1 + NUMBER,
        SessionOp::ClaimDescribed { first, .. } => 1 + UID + 1 + NUMBER + 1 + update_bytes(first),
    }
}

/// An upper bound for the size of an encoded entry.
///
/// Proposers must keep it below [`super::limits::ENTRY_BYTES_MAX`] plus [`super::limits::ENTRY_HEAD_BYTES`], because
/// the log rejects larger entries.
pub fn entry_bytes(entry: &Entry) -> usize {
    2 * NUMBER + origin_bytes(&entry.origin) + 1 + proposal_bytes(&entry.proposal)
}

fn origin_bytes(origin: &Origin) -> usize {
    let key = origin
        .idempotency
        .as_ref()
        .map_or(0, |idempotency| text_bytes(&idempotency.key) + HASH);
    text_bytes(&origin.actor) + text_bytes(&origin.request_id) + 1 + key
}

fn rollout_move_bytes(to: &RolloutMove) -> usize {
    match to {
        RolloutMove::Count { unhealthy, .. } => NUMBER + unhealthy.len() * UID,
        RolloutMove::FirstBatch(agents) => NUMBER + agents.len() * UID,
        RolloutMove::Window { .. } | RolloutMove::Settle | RolloutMove::Fail => 0,
        RolloutMove::Stage(StageMove::Open { named, .. }) => 1 + NUMBER + named.len() * UID,
        RolloutMove::Stage(_) => 1,
    }
}

#[expect(clippy::too_many_lines, reason = "one line for each proposal")]
fn proposal_bytes(proposal: &Proposal) -> usize {
    match proposal {
        Proposal::Initialize { .. } => 17,
        Proposal::RegisterNode(node) => node_bytes(node),
        Proposal::NodeBatch(batch) => 5 * NUMBER + batch.ops.iter().map(op_bytes).sum::<usize>(),
        Proposal::StageBody(part) => HASH + 2 * NUMBER + slice_bytes(&part.bytes),
        Proposal::CreateVersion(version) => version_bytes(version),
        Proposal::PutGroup(group) => group_bytes(group),
        Proposal::PutRenderedGroup(group, request) => group_bytes(group) + rendered_bytes(request),
        Proposal::DeleteGroup { name, .. } => text_bytes(name) + 1 + NUMBER,
        Proposal::CreateDispatch(dispatch) => {
            2 + action_bytes(&dispatch.action) + target_bytes(&dispatch.target) + 2 * NUMBER
        }
        Proposal::ExpandDispatch { .. } => NUMBER + 1 + UID,
        Proposal::MoveDispatch { to, .. } => dispatch_move_bytes(to),
        Proposal::MarkDeliveries(request) => {
            3 * NUMBER + request.marks.iter().map(mark_bytes).sum::<usize>()
        }
        Proposal::CancelDispatch { .. } | Proposal::ExpireDeliveries { .. } => NUMBER,
        Proposal::PutToken { token } => token_bytes(token),
        Proposal::CreateToken { token, .. } => token_bytes(token) + 1 + NUMBER,
        Proposal::DeleteToken { id } | Proposal::DeleteEnrollmentToken { id } => text_bytes(id),
        Proposal::CreateEnrollmentToken { token } => enrollment_token_bytes(token),
        Proposal::ByOperator { from, proposal } => text_bytes(from) + 1 + proposal_bytes(proposal),
        Proposal::NoteWallTime { .. } => 1,
        Proposal::TrimAudit { .. } => 2 * NUMBER,
        Proposal::NoteRead(_) => UID + 1 + 1 + HASH,
        Proposal::SetLabels(request) => {
            let labels = request.labels.iter();
            let labels = labels.map(|(key, value)| text_bytes(key) + text_bytes(value));
            UID + NUMBER + labels.sum::<usize>()
        }
        Proposal::ForgetAgent { .. } => UID + 1 + NUMBER,
        Proposal::Retention(request) => 1 + retention_bytes(request),
        Proposal::CreateVersionAfter { version, .. } => NUMBER + version_bytes(version),
        Proposal::MoveRollout(step) => {
            text_bytes(&step.group) + 3 * NUMBER + 1 + rollout_move_bytes(&step.to)
        }
        Proposal::ForgetFailures(request) => HASH + NUMBER + request.agents.len() * UID,
        Proposal::LiftQuarantine { name, .. } | Proposal::RevertGroup { name, .. } => {
            text_bytes(name) + 1 + NUMBER
        }
        Proposal::PutRolloutRules { .. } => 2 * NUMBER,
        Proposal::SweepTokens { .. } => NUMBER,
        Proposal::NoteBackup(name, _) => text_bytes(name) + 2 * NUMBER,
        Proposal::NoteSnapshot(note) => text_bytes(&note.id) + 1,
        Proposal::LeaderStart { .. } => NUMBER,
        Proposal::Tick { renewals, .. } => 2 * NUMBER + renewals.len() * 2 * NUMBER,
        Proposal::DrainNode { .. } | Proposal::LeaveNode { .. } => 2 * NUMBER,
        Proposal::AcquireLease { name, .. } => text_bytes(name) + 3 * NUMBER,
        Proposal::ReleaseLease { name, .. } => text_bytes(name) + NUMBER,
        Proposal::UnderLease { name, proposal, .. } => {
            text_bytes(name) + NUMBER + 1 + proposal_bytes(proposal)
        }
        Proposal::PutPeer { peer } => peer_bytes(peer),
        Proposal::CreateJoinToken { token } => join_token_bytes(token),
        Proposal::RedeemJoinToken { peer, name, .. } => HASH + peer_bytes(peer) + text_bytes(name),
        Proposal::RemoveNode { .. } => NUMBER,
        Proposal::SetFeatureLevel { .. } => NUMBER,
        Proposal::SetMemberRole { .. } => NUMBER + 2,
        Proposal::TransferLeader { .. } => 3 * NUMBER + 2,
        Proposal::NoteClock(_) => 1 + NUMBER,
        Proposal::NoteProgress(request) => {
            NUMBER + request.confirmed.len() * 2 * NUMBER + 1 + NUMBER + UID + 1
        }
        Proposal::NoteVersionRead(read) => text_bytes(&read.configuration) + 2 * NUMBER + 1,
        Proposal::ChangeBrowserSessions(token, _) => text_bytes(token) + 1 + 2 * HASH,
        Proposal::DeleteJoinToken { id } => text_bytes(id),
        Proposal::NoteSilence(notes) => NUMBER + notes.len() * (UID + 2 * NUMBER + 2),
        Proposal::NoteRollouts(notes) => {
            NUMBER + notes.iter().map(rollout_note_bytes).sum::<usize>()
        }
        Proposal::StartRollout(start) => start_rollout_bytes(start),
        Proposal::ChangeRegion(change) => region_bytes(change),
        Proposal::SteerRollout { .. } => NUMBER + 3,
        Proposal::DeleteConfiguration { name } => text_bytes(name),
    }
}

fn node_bytes(node: &RegisterNode) -> usize {
    let texts = [
        &node.name,
        &node.version,
        &node.opamp_address,
        &node.admin_address,
    ];
    NUMBER
        + texts
            .into_iter()
            .map(|value| text_bytes(value))
            .sum::<usize>()
}

fn rollout_note_bytes(note: &RolloutNote) -> usize {
    7 * NUMBER + 2 + note.stages.len() * 6 * NUMBER
}

fn region_bytes(change: &ChangeRegion) -> usize {
    let roster = change.step.roster().map_or(0, |roster| {
        let addresses: usize = roster
            .addresses
            .iter()
            .map(|address| text_bytes(address))
            .sum();
        UID + 3 * NUMBER + roster.keys.len() * HASH + addresses
    });
    let step = match &change.step {
        RegionStep::Invite(invitation) => {
            HASH + (3 + invitation.rollouts.len()) * NUMBER
                + 4
                + invitation.selector.as_deref().map_or(0, text_bytes)
        }
        RegionStep::Accept(..) => HASH,
        RegionStep::StartRollout(start) => start_rollout_bytes(start),
        RegionStep::SteerRollout(..) => NUMBER + 3,
        RegionStep::Add(_) => 1,
        RegionStep::SendVersion(configuration, _) => text_bytes(configuration) + NUMBER,
        RegionStep::Revoke
        | RegionStep::Remove
        | RegionStep::UpdateRegion(_)
        | RegionStep::UpdateInvited(_) => 0,
    };
    text_bytes(&change.name) + 2 + change.own_name.as_deref().map_or(0, text_bytes) + roster + step
}

fn start_rollout_bytes(start: &StartRollout) -> usize {
    let plan = start.plan.as_ref().map_or(0, |plan| {
        let stages = plan.stages.iter().map(|stage| {
            let scope = stage.selector().map_or(NUMBER, |selector| selector.bytes());
            stage.name.as_deref().map_or(0, text_bytes) + scope + NUMBER + 3
        });
        let window = plan.window.as_ref();
        stages.sum::<usize>()
            + 7 * NUMBER
            + window.map_or(0, |window| 3 * NUMBER + text_bytes(&window.time_zone))
    });
    text_bytes(&start.group)
        + text_bytes(&start.configuration)
        + rendered_bytes(&start.rendered)
        + plan
        + 4 * NUMBER
}

fn rendered_bytes(rendered: &Rendered) -> usize {
    let values = rendered.values.iter();
    let values = values.map(|(name, value)| text_bytes(name) + text_bytes(value));
    NUMBER + values.sum::<usize>() + 2 + 2 * HASH
}

fn group_bytes(group: &PutGroup) -> usize {
    let assign = match &group.assign {
        Assign::Keep | Assign::Nothing => 0,
        Assign::Version { configuration, .. } => text_bytes(configuration) + 1 + NUMBER,
    };
    let selector = group
        .selector
        .as_ref()
        .map_or(0, |selector| selector.bytes());
    text_bytes(&group.name) + 2 * NUMBER + 6 + selector + assign
}

fn peer_bytes(peer: &Peer) -> usize {
    2 * NUMBER + HASH + text_bytes(&peer.address)
}

fn join_token_bytes(token: &JoinToken) -> usize {
    let redeemed = NUMBER + token.redeemed.len() * (HASH + NUMBER);
    text_bytes(&token.id) + HASH + 3 * NUMBER + text_bytes(&token.created_by) + redeemed
}

fn enrollment_token_bytes(token: &EnrollmentToken) -> usize {
    let labels = token.labels.iter();
    let labels = labels.map(|(key, value)| text_bytes(key) + text_bytes(value));
    text_bytes(&token.id)
        + text_bytes(&token.name)
        + HASH
        + 5 * NUMBER
        + 3
        + labels.sum::<usize>()
        + text_bytes(&token.created_by)
}

fn token_bytes(token: &Token) -> usize {
    text_bytes(&token.id) + text_bytes(&token.name) + 1 + HASH + 1 + 2 * NUMBER
}

fn version_bytes(version: &CreateVersion) -> usize {
    let files = version.files.iter();
    let files = files.map(|file| text_bytes(&file.name) + text_bytes(&file.content_type) + NUMBER);
    text_bytes(&version.configuration)
        + HASH
        + NUMBER
        + files.sum::<usize>()
        + text_bytes(&version.comment)
}

fn retention_bytes(retention: &Retention) -> usize {
    match retention {
        Retention::ForgetAgents { agents, .. } => 3 * NUMBER + agents.len() * UID,
        Retention::TrimVersions { configuration } => text_bytes(configuration),
        Retention::RetireDispatches { dispatches } => NUMBER + dispatches.len() * NUMBER,
        Retention::ExpireKeys => 0,
        Retention::DropStaged { .. } => NUMBER,
    }
}

fn target_bytes(target: &Target) -> usize {
    match target {
        Target::Agent(_) => UID,
        Target::Selector(selector) => selector.bytes(),
        Target::Bulk(bulk) => {
            let selection = match &bulk.selection {
                Selection::Selector(selector) => selector.bytes(),
                Selection::Agents => 0,
                Selection::Filter { text: filter, .. } => text_bytes(filter) + NUMBER,
            };
            4 + selection + 6 * NUMBER + bulk.progress.unhealthy.len() * UID
        }
    }
}

fn dispatch_move_bytes(to: &DispatchMove) -> usize {
    let (agents, unhealthy) = to.agent_lists();
    1 + 4 * NUMBER + (agents.len() + unhealthy.len()) * UID
}

fn action_bytes(action: &Action) -> usize {
    match action {
        Action::Restart | Action::PushConfig => 0,
        Action::CustomMessage {
            capability,
            message_type,
            data,
        } => text_bytes(capability) + text_bytes(message_type) + slice_bytes(data),
    }
}

fn mark_bytes(mark: &Mark) -> usize {
    let to = match &mark.to {
        MarkTo::Sent { .. } => NUMBER + 1 + HASH,
        MarkTo::Failed(DeliveryError::AgentFailed(error)) => 1 + text_bytes(error),
        MarkTo::Succeeded | MarkTo::Failed(_) => 1,
    };
    NUMBER + UID + 1 + to
}

fn update_bytes(update: &AgentUpdate) -> usize {
    let config = update.config.as_ref();
    let custom = update.custom_capabilities.as_deref();
    10 + update.description.as_deref().map_or(0, description_bytes)
        + NUMBER
        + update.health.as_ref().map_or(0, health_bytes)
        + config.map_or(0, |report| {
            slice_bytes(&report.hash) + 1 + text_bytes(&report.error)
        })
        + 3 * HASH
        + update.components_hash.as_deref().map_or(0, slice_bytes)
        + update.packages.as_ref().map_or(0, packages_bytes)
        + custom.map_or(0, text_list_bytes)
}

fn health_bytes(health: &Health) -> usize {
    1 + text_bytes(&health.status) + text_bytes(&health.last_error) + NUMBER + HASH
}

fn packages_bytes(packages: &PackageAggregate) -> usize {
    slice_bytes(&packages.offered_hash) + 3 * NUMBER
}

fn text_list_bytes(values: &[std::sync::Arc<str>]) -> usize {
    NUMBER + values.iter().map(|value| text_bytes(value)).sum::<usize>()
}

fn text_bytes(value: &str) -> usize {
    slice_bytes(value.as_bytes())
}

fn slice_bytes(value: &[u8]) -> usize {
    let prefix = if value.len() <= SHORT_STRING_MAX {
        1
    } else {
        NUMBER
    };
    prefix + value.len()
}
