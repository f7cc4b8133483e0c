//! The list of the fleet's tables. A table holds records of one type, and each record is stored as one row.
//!
//! To add a table, define its record in [`crate::records`] and append a line to the list; `declare` explains the
//! syntax. The fleet then has a field of that name, whose rows are written, loaded, sent in snapshots, saved in backups
//! and included in the state hash that nodes compare. A table with keys also needs a line in `audiences`, which says
//! which teams see its records.

mod agents;
mod audiences;
mod containers;
mod declare;
mod key;
pub(super) mod postings;

use std::sync::Arc;

use ampora_ids::{ChangeRequestId, ConfigHash, DispatchId, InstanceUid, NodeId, RevisionSpecId, RolloutId, ValueId};
use bytes::Bytes;

pub(super) use self::agents::Agents;
use self::containers::{ExternalKeyTable, OnDisk, Required, Single, Table};
use crate::proposal::StageEdits;
use crate::records::*;

declare::tables! {
    /// The identity, counters and time of the fleet.
    0 meta: Required<FleetMeta> as Meta, parts: 1;
    /// A registered node.
    1 nodes: Table<Node> as Node(id: NodeId), parts: 1;
    /// An agent's reported state, server labels, session and rollout history.
    2 agents: Agents<AgentRecord> as Agent(uid: InstanceUid), parts: 3, user_data: "agents";
    /// A configuration with the list of its versions.
    3 configurations: Table<Configuration> as Configuration(name: Arc<str>), parts: 130, user_data: "configurations";
    /// The metadata of a *body*: the uploaded files of a configuration version.
    4 bodies: ExternalKeyTable<BodyMeta> as BodyMeta(hash: ConfigHash), parts: 1;
    /// One uploaded chunk of a body.
    5 body_parts: OnDisk<Bytes> as BodyPart(hash: ConfigHash, part: u16), parts: 65;
    /// A group with its variables.
    6 groups: Table<Group> as Group(name: Arc<str>), parts: 31, user_data: "groups";
    /// An operator's command to agents: a restart, a push of the configuration, or a custom message.
    7 dispatches: Table<Dispatch> as Dispatch(id: DispatchId), parts: 9, user_data: "dispatches";
    /// The delivery of a dispatch to one agent.
    8 deliveries: Table<Delivery> as Delivery(dispatch: DispatchId, agent: InstanceUid), parts: 1;
    /// A bearer token for the REST API.
    9 tokens: Table<Token> as Token(id: Arc<str>), parts: 1;
    /// The outcome of a request with an idempotency key.
    10 idempotency_keys: ExternalKeyTable<IdempotencyRow> as Idempotency(key: Arc<str>), parts: 22;
    /// The head of the audit chain.
    11 audit_head: Single<AuditHead> as AuditHead, parts: 1;
    /// One entry of the audit log.
    12 audit_records: OnDisk<AuditRecord> as Audit(seq: u64), parts: 2;
    /// A token with which agents are admitted.
    13 enrollment_tokens: Table<EnrollmentToken> as EnrollmentToken(id: Arc<str>), parts: 2, user_data: "enrollment tokens";
    /// The enrollment token that an agent has used, and the labels that it got from it.
    14 enrollments: Table<Enrollment> as Enrollment(agent: InstanceUid), parts: 2;
    /// The blocked revisions of a group.
    15 blocked_revisions: Table<BlockedRevisions> as BlockedRevisions(group: Arc<str>), parts: 68;
    /// The settings for rollouts.
    16 rollout_rules: Single<RolloutRules> as RolloutRules, parts: 1;
    /// The liveness lease of a node.
    17 liveness: ExternalKeyTable<Liveness> as Liveness(node: NodeId), parts: 1, on_restore: clear;
    /// A named lease.
    18 leases: Table<Lease> as Lease(name: Arc<str>), parts: 1, on_restore: clear;
    /// The last recorded reading of cluster time.
    19 clock: Single<ClockRecord> as Downtime, parts: 1;
    /// The address and key of a node.
    20 peers: Table<Peer> as Peer(id: NodeId), parts: 1, on_restore: clear;
    /// A token with which new nodes join the cluster.
    21 join_tokens: Table<JoinToken> as JoinToken(id: Arc<str>), parts: 1, on_restore: clear;
    /// The node ids that have been used, and the grace period after an election.
    22 cluster_head: Single<ClusterHead> as ClusterHead, parts: 1;
    /// The fact that a node was demoted or removed.
    23 member_notes: ExternalKeyTable<MemberNote> as MemberNote(node: NodeId), parts: 1, on_restore: clear;
    /// The Raft log entries that members have confirmed.
    24 log_progress: Single<LogProgress> as LogProgress, parts: 1, on_restore: clear;
    /// One group's move to a revision.
    25 rollouts: Table<Rollout> as Rollout(id: RolloutId), parts: 20;
    /// The browser sessions of an API token or a person. Their users may have signed out since a backup was taken.
    26 browser_sessions: ExternalKeyTable<BrowserSessions> as BrowserSessions(holder: Arc<str>),
        parts: 1, on_restore: clear;
    /// A connected agent that has missed its heartbeats.
    27 silences: ExternalKeyTable<Silence> as Silence(agent: InstanceUid), parts: 1;
    /// The links to other clusters.
    28 regions: Single<Regions> as Regions, parts: 40, user_data: "regions";
    /// The last scheduled backup.
    29 last_backup: Single<LastBackup> as LastBackup, parts: 1, on_restore: clear;
    /// What a group runs: a version with its parts and variables. Groups can share it.
    30 revision_specs: ExternalKeyTable<RevisionSpec> as RevisionSpec(id: RevisionSpecId), parts: 7;
    /// Some edits of a change that is too large for one entry, and has not taken effect yet.
    31 staged_edits: Table<StageEdits> as StagedEdits(change: u128, part: u16), parts: 65, on_restore: clear;
    /// The stream of an agent's own log. It may have ended.
    32 log_streams: Table<LogStream> as LogStream(agent: InstanceUid), parts: 1, on_restore: clear;
    /// A secret, under [`Secret::key`].
    33 secrets: ExternalKeyTable<Secret> as Secret(key: Arc<str>), parts: 1, user_data: "secrets";
    /// An encrypted value of a secret.
    34 secret_values: Table<SecretValue> as SecretValue(id: ValueId), parts: 6;
    /// The encrypted keys of the values.
    35 keyring: Single<Keyring> as Keyring, parts: 7;
    /// A team, which owns a share of the fleet.
    36 teams: Table<Team> as Team(name: Arc<str>), parts: 1, user_data: "teams";
    /// A rule that gives a role to callers with certain OIDC claims.
    37 role_bindings: Table<RoleBinding> as RoleBinding(name: Arc<str>), parts: 2, user_data: "role bindings";
    /// A person who has signed in at the identity provider.
    38 people: Table<Person> as Person(id: Arc<str>), parts: 5;
    /// A URL that receives events.
    39 notifications: Table<Notification> as Notification(name: Arc<str>), parts: 2, user_data: "notifications";
    /// An event that waits to be sent to notifications.
    40 notices: Table<Notice> as Notice(seq: u64), parts: 96;
    /// The counters of the notices.
    41 outbox: Single<Outbox> as Outbox, parts: 5;
    /// A change that needs the approval of a second person.
    43 change_requests: Table<ChangeRequest> as ChangeRequest(id: ChangeRequestId), parts: 240;
    /// The credential of an agent, or its revocation.
    60 credentials: Table<Credential> as Credential(agent: InstanceUid), parts: 1, user_data: "credentials of agents";
    /// A rule that admits agents by their certificate or JWT.
    61 enrollment_rules: Table<EnrollmentRule> as EnrollmentRule(name: Arc<str>), parts: 9, user_data: "enrollment rules";
    /// A certificate authority that signs the certificates of agents.
    62 authorities: Table<Authority> as Authority(number: u64), parts: 5, user_data: "certificate authorities";
    /// What is kept of a removed agent: its server labels, and whether changes to it needed approval.
    63 forgotten: Table<ForgottenAgent> as Forgotten(agent: InstanceUid), parts: 2;
    /// A revision spec as numbered by one group, under [`Revision::key`].
    64 revisions: ExternalKeyTable<Revision> as Revision(key: Arc<str>), parts: 8;
    /// A problem that needs a person, such as data loss.
    65 incidents: Table<Incident> as Incident(id: u64), parts: 162;
    /// A rule that warns about a change, or refuses it.
    66 policies: Table<Policy> as Policy(name: Arc<str>), parts: 3, user_data: "policies";
    /// A directory managed by `ampora apply`, and the objects that it owns, under [`ApplySource::key`].
    67 sources: ExternalKeyTable<ApplySource> as Source(key: Arc<str>), parts: 61;
    /// The sampling components that stay installed on some agents of a group.
    68 taps: Table<GroupTaps> as Taps(group: Arc<str>), parts: 1;
    /// The metadata of a telemetry capture. The captured data stays in one node's memory.
    69 samples: Table<Sample> as Sample(id: Arc<str>), parts: 1, on_restore: clear;
    /// The metadata of a collector package. Its files are stored outside the replicated state.
    70 packages: Table<Package> as Package(id: Arc<str>), parts: 5, user_data: "packages";
    /// The periods from which events of agents are missing.
    71 history_gaps: Single<HistoryGaps> as HistoryGaps, parts: 1;
    /// The role bindings and enrollment rules that `apply` must not create again.
    72 deleted_grants: Single<DeletedGrants> as DeletedGrants, parts: 1;
}

/// Describes the rows of one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowKind {
    /// The first byte of the encoded keys.
    pub number: u8,
    /// The name of the table.
    pub name: &'static str,
    /// Whether the rows are only on disk. They are then read through the store.
    pub is_disk_only: bool,
    /// The number of parts, of 4 KiB each, in which the store writes the largest record that the fleet allows. The
    /// store plans its batches with it, so an estimate is enough.
    pub parts_max: usize,
}

impl RowKind {
    /// Returns the kind with this number. Used only in constants, so the compiler checks that the numbers ascend.
    const fn numbered(number: u8) -> &'static Self {
        let mut position = 0;
        while Self::ALL[position].number != number {
            assert!(Self::ALL[position].number < Self::ALL[position + 1].number, "the numbers of tables ascend");
            position += 1;
        }
        &Self::ALL[position]
    }
}
