//! Limits on the fleet (the replicated state) and on the Raft log entries that change it.
//!
//! A row is one key-value pair in the store. Code that proposes an entry uses these limits to keep the entry small
//! enough. All sizes are in bytes.

/// The maximum number of rows that one log entry can change. The store writes them in one batch.
///
/// Only a change of many groups may exceed this, because it must take effect at once; [`EDITS_MAX`] limits it. That
/// includes the numbering of those groups' revisions, and each step of a change request for it, which notifies the team
/// of every group.
pub const ROWS_MAX: usize = 512;

/// The number of rows, out of [`ROWS_MAX`], that every entry reserves for bookkeeping.
///
/// These rows are the fleet's metadata, the proposing node, a new idempotency key, and the oldest idempotency key,
/// which may have to be removed.
pub const ROWS_RESERVED: usize = 4;

/// The additional rows that an operator's proposal needs: the head of the audit chain, the new audit record, and the
/// removal of the oldest audit record.
pub const AUDIT_ROWS: usize = 3;

/// The maximum number of operations in one batch from a node. Each operation changes the row of one agent.
pub const OPS_MAX: usize = ROWS_MAX - ROWS_RESERVED;

/// The rows that a batch must have for the rename of an agent without queued deliveries.
///
/// These are its record and its enrollment under both uids, a `ForgottenAgent` row for the old uid, and the eviction of
/// an older such row.
pub const RENAME_ROWS: usize = 6;

/// The maximum size of one entry, as counted by [`super::sizes`]. It is far below the 4 MiB of a replication request.
pub const ENTRY_BYTES_MAX: usize = 256 * 1024;

/// The maximum size of the part of an entry that surrounds its proposal: times, origin and tags.
pub const ENTRY_HEAD_BYTES: usize = 2 * 1024;

/// The maximum number of marks (state changes of deliveries) in one entry.
///
/// Each mark may change two rows: a delivery and its dispatch. Once the entry reaches [`ROWS_MAX`], the remaining marks
/// are not applied.
pub const MARKS_MAX: usize = 256;

/// The maximum number of deliveries that one entry creates, cancels or expires.
///
/// This is half of [`ROWS_MAX`], which leaves room for the rows of their dispatches.
pub const DELIVERIES_PER_ENTRY_MAX: usize = 256;

/// The maximum number of agents that one entry examines while it creates the deliveries for a selector.
///
/// With the slowest selector, `apply` needs a few milliseconds for this many agents.
pub const EXPAND_SCAN_MAX: usize = 5_000;

/// The maximum number of stored dispatches. Above the limit, the oldest finished one is removed.
pub const DISPATCHES_MAX: usize = 10_000;

/// How far [`DISPATCHES_MAX`] may be exceeded while a large finished dispatch is being removed over several entries.
pub const DISPATCHES_SLACK: usize = 1_000;

/// The maximum number of stored deliveries. This allows one dispatch to a million agents, and takes about 200 MB.
pub const DELIVERIES_MAX: usize = 1_000_000;

/// The longest expiry time that a dispatch can have: 7 days.
pub const EXPIRY_MAX_MS: u64 = 604_800_000;

/// The shortest expiry time that a dispatch can have.
pub const EXPIRY_MIN_MS: u64 = 1_000;

/// The maximum size of the data in one custom message. It is limited because dispatches are kept in memory.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of configurations.
pub const CONFIGURATIONS_MAX: usize = 10_000;

/// The maximum number of versions of one configuration.
pub const VERSIONS_MAX: usize = 1_000;

/// The maximum size of a configuration's list of versions. The list is stored as one row.
pub const VERSION_LIST_BYTES_MAX: usize = 512 * 1024;

/// The maximum number of files in one version.
pub const FILES_MAX: usize = 256;

/// The maximum total size of the file names and content types of one version.
pub const FILE_NAMES_BYTES_MAX: usize = 32 * 1024;

/// The maximum number of parts in which a configuration body is uploaded. `BodyMeta::present` has one bit per part.
pub const BODY_PARTS_MAX: u16 = 64;

/// The maximum size of one part of a body.
pub const BODY_PART_BYTES_MAX: usize = 256 * 1024;

/// The maximum size of one stored body: 1 MiB of content, plus the metadata of 256 files.
///
/// Each file may have 1 KiB for its name, 1 KiB for its content type, and 64 bytes of overhead.
pub const BODY_BYTES_MAX: usize = 1024 * 1024 + FILES_MAX * (2 * 1024 + 64);

/// The maximum number of uploaded bodies that no version uses. Above the limit, the oldest upload is removed.
pub const STAGED_BODIES_MAX: usize = 1_024;

/// The maximum size of one selector, as counted by [`super::sizes`].
///
/// It covers 4 KiB of text and the parsed tree. The texts in the tree are not longer than the source, and each of up
/// to 2 048 values needs 3 more bytes.
pub const SELECTOR_BYTES_MAX: usize = 15 * 1024;

/// The maximum number of groups.
///
/// To find an agent's group, the fleet must evaluate every selector that has no equality comparison.
pub const GROUPS_MAX: usize = 1_000;

/// The maximum number of teams.
pub const TEAMS_MAX: usize = 1_000;

/// The maximum number of teams that a group without a team lists.
pub const GROUP_TEAMS_MAX: usize = 64;

/// The maximum number of variables in one group.
pub const VARIABLES_MAX: usize = 64;

/// The maximum total size of the names and values of a group's variables.
pub const VARIABLES_BYTES_MAX: usize = 8 * 1024;

/// The maximum number of parts of a group, including temporary ones.
pub const PARTS_MAX: usize = 32;

/// The maximum size of the recipe of a revision: the names and selectors of its parts, and the keys of its labels.
pub const RECIPE_BYTES_MAX: usize = 16 * 1024;

/// The maximum size of a temporary part, with its selector and its variables. Each agent that gets it stores a copy.
pub const TEMPORARY_PART_BYTES_MAX: usize = 1024;

/// The maximum number of different temporary parts in a group. The same part may be listed with several selectors.
pub const OVERLAY_PARTS_MAX: usize = 4;

/// The maximum number of rendering errors that are stored for one agent.
///
/// It exceeds the number of revisions between which an agent can fall back: that of a rollout, the settled one, and its
/// rollback target.
pub const UNRENDERABLE_MAX: usize = 4;

/// The maximum number of earlier disconnections that are stored for one agent.
pub const DEPARTURES_MAX: usize = 8;

/// The maximum number of exits of its collector that are stored for one agent.
pub const EXITS_MAX: usize = 3;

/// The highest limit of a gate, and the highest value for `rollout.block_after_failures`.
pub const FAILURES_MAX: usize = 1_000;

/// The maximum number of blocked versions per group. Above the limit, the oldest is removed.
pub const BLOCKED_REVISIONS_MAX: usize = 16;

/// The maximum number of stored rollouts. Above the limit, the oldest one that has ended is removed.
pub const ROLLOUTS_MAX: usize = 10_000;

/// How long a rollout is kept after its end, in fleet time: 90 days.
pub const ROLLOUT_KEPT_MS: u64 = 7_776_000_000;

/// The maximum number of edits in one change. It allows replacing all groups, each with a version of its own.
pub const EDITS_MAX: usize = 4 * GROUPS_MAX;

/// The maximum number of entries in which the edits of one change are staged, which is 8 MiB in total.
pub const CHANGE_PARTS_MAX: u16 = 32;

/// The maximum number of stored revision specs. A spec is kept while a group or an agent refers to it.
pub const REVISION_SPECS_MAX: usize = 20_000;

/// The number of unused revision specs that one change removes, in addition to as many as it adds.
pub const REVISION_SPECS_STEP: usize = 16;

/// The maximum number of distinct rollback targets that a rollout protects from deletion.
pub const ROLLBACK_TARGETS_MAX: usize = 64;

/// The maximum number of agents that a stage lists by UID, in addition to the agents that its threshold covers.
pub const STAGE_NAMED_MAX: usize = 32;

/// The maximum number of teams for which one revision is stopped. If one more team would be stopped, the revision is
/// stopped for all.
pub const STOPPED_TEAMS_MAX: usize = 8;

/// The maximum length of the reason why a revision is stopped for a team.
pub const STOP_REASON_BYTES_MAX: usize = 256;

/// The maximum number of rollouts that one `MoveRollouts` entry can update.
pub const ROLLOUT_MOVES_MAX: usize = 20;

/// The maximum size of the `Progress` of one rollout.
pub const PROGRESS_BYTES_MAX: usize = 9 * 1024;

/// The maximum number of agents that one step of a rollout marks as failed.
pub const FAILED_STEP: usize = 256;

/// The maximum number of agents that one step of a rollout reverts.
pub const REVERTS_STEP_MAX: usize = 32;

/// The maximum number of agents that a rollout lists in order to get their own metrics more often.
pub const FREQUENT_REPORTERS_MAX: usize = 64;

/// The maximum number of stages in a rollout plan.
pub const STAGES_MAX: usize = 10;

/// The maximum size of a stage name or a time zone name.
pub const PLAN_NAME_BYTES_MAX: usize = 64;

/// The maximum total size of the selectors in a rollout plan; see [`SELECTOR_BYTES_MAX`].
pub const PLAN_SELECTORS_BYTES_MAX: usize = 8 * 1024;

/// The longest soak time: 30 days. During its soak time, a stage is watched before the rollout continues.
pub const SOAK_SECONDS_MAX: u32 = 2_592_000;

/// The maximum number of distinct error messages that one rollout stores. Further messages are counted together in the
/// last item.
pub const FAILURE_MESSAGES_MAX: usize = 8;

/// The maximum number of agents that are stored as examples for each error message.
pub const FAILURE_EXAMPLES_MAX: usize = 3;

/// The maximum number of operations that a node actually puts into one batch.
///
/// It is lower than [`OPS_MAX`], because a report may also change the row of a rollout.
pub const OPS_PROPOSED_MAX: usize = 400;

/// The maximum number of API tokens.
pub const TOKENS_MAX: usize = 10_000;

/// The maximum number of role bindings. Every request of a person or with a JWT reads them all.
pub const ROLE_BINDINGS_MAX: usize = 1_000;

/// The maximum number of claims in a role binding.
pub const BINDING_CLAIMS_MAX: usize = 8;

/// The maximum number of people who have signed in at the identity provider.
pub const PEOPLE_MAX: usize = 10_000;

/// The maximum encoded size of a person. The claims take most of it.
pub const PERSON_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of enrollment tokens.
pub const ENROLLMENT_TOKENS_MAX: usize = 10_000;

/// The highest number of uses of an enrollment token.
pub const TOKEN_USES_MAX: u32 = 1_000_000;

/// The maximum number of enrollments, and of credentials. It allows four per agent in a fleet of a million, because
/// the enrollments of removed agents are retained.
pub const ENROLLMENTS_MAX: usize = 4_000_000;

/// The maximum number of enrollments that are retained for removed agents whose token has no use limit, of
/// credentials of removed agents, and of removed agents whose labels and protection are kept.
pub const VACANT_ENROLLMENTS_MAX: usize = 250_000;

/// The maximum number of agents that one `RevokeAgents` entry revokes. Each changes up to two rows.
pub const REVOCATIONS_STEP: usize = 128;

/// The maximum number of enrollment rules.
pub const ENROLLMENT_RULES_MAX: usize = 1_000;

/// The maximum size of an enrollment rule with its certificates or keys.
pub const ENROLLMENT_RULE_BYTES_MAX: usize = 32 * 1024;

/// The maximum number of certificate authorities that are trusted at once.
pub const AUTHORITIES_MAX: usize = 16;

/// The maximum size of an authority's certificate and key.
pub const AUTHORITY_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of tokens and enrollments that one `SweepTokens` entry removes.
pub const SWEEP_STEP: usize = 128;

/// The maximum number of registered nodes.
pub const NODES_MAX: usize = 1_000;

/// The maximum number of members whose confirmed log index is recorded.
///
/// This is enough for all voters and some learners. All indices are stored in one row.
pub const CONFIRMED_MAX: usize = 200;

/// The maximum number of liveness lease renewals in one `Tick` entry.
///
/// Each renewal changes one row. That leaves half of [`ROWS_MAX`] for marking nodes as dead.
pub const RENEWALS_MAX: usize = 256;

/// The maximum number of named leases. The program defines one for each singleton task (a task that runs on one node
/// at a time).
pub const LEASES_MAX: usize = 64;

/// The maximum number of removed nodes that are stored individually.
pub const REMOVED_MAX: usize = 256;

/// The highest id of a joining node. All JSON parsers can represent it exactly.
pub const NODE_ID_MAX: u64 = 1 << 53;

/// The maximum number of join tokens. Above the limit, the expired token with the oldest deadline is removed.
pub const JOIN_TOKENS_MAX: usize = 64;

/// The maximum number of nodes that can join with one token. The limit keeps the token's row small.
pub const JOIN_USES_MAX: u32 = 64;

/// The maximum number of stored idempotency keys. Above the limit, the oldest is removed.
pub const IDEMPOTENCY_MAX: usize = 65_536;

/// The maximum number of stored audit records. Above the limit, the oldest is removed.
///
/// This is enough for 2 700 changes a day for one year, and takes at most 6 GiB.
pub const AUDIT_RECORDS_MAX: u64 = 1_000_000;

/// The maximum number of audit records that one entry can remove.
pub const AUDIT_TRIM_MAX: u16 = 256;

/// The difference from the expected time above which cluster time has *jumped*. An outage of this length looks the same.
pub const CLOCK_JUMP_MS: u64 = 15 * 60_000;

/// How long a jump of cluster time is doubted, in fleet time.
pub const CLOCK_DOUBT_MS: u64 = 3_600_000;

/// The maximum size of an object in an audit record. Larger ones are replaced with their hash.
pub const AUDIT_VALUE_BYTES_MAX: usize = 1_200;

/// The maximum size of a string within an object in an audit record. Longer ones are replaced with their hash.
pub const AUDIT_TEXT_BYTES_MAX: usize = 512;

/// The maximum number of server labels, which an agent gets from operators and from its enrollment token.
pub const SERVER_LABELS_MAX: usize = 32;

/// The maximum total size of the keys and values of an agent's server labels.
///
/// This much space is reserved in the agent's record, so data that the agent reports cannot use it up.
pub const SERVER_LABELS_BYTES_MAX: usize = 512;

/// The maximum size of a label key. Together with [`SERVER_LABEL_VALUE_BYTES_MAX`], it ensures that each length fits
/// into one byte.
pub const SERVER_LABEL_KEY_BYTES_MAX: usize = 64;

/// The maximum size of a label value; see [`SERVER_LABEL_KEY_BYTES_MAX`].
pub const SERVER_LABEL_VALUE_BYTES_MAX: usize = 128;

/// The maximum number of agents that one entry can remove. Each removal changes one row, and two more for each queued
/// delivery.
pub const AGENTS_STEP: usize = 256;

/// The maximum number of dispatches that one entry can remove.
pub const DISPATCHES_STEP: usize = 256;

/// How many of a configuration's newest versions are retained even if nothing refers to them.
pub const VERSIONS_KEPT: usize = 50;

/// How long a finished dispatch is kept, in fleet time: 7 days.
pub const DISPATCH_KEPT_MS: u64 = 604_800_000;

/// How long the outcome for an idempotency key is kept, in fleet time: 24 hours.
pub const KEY_KEPT_MS: u64 = 86_400_000;

/// The maximum size of an idempotency key, and of a name that is part of a row key.
pub const KEY_BYTES_MAX: usize = 128;

/// The maximum size of other short texts: names, addresses, actors and request ids.
pub const TEXT_BYTES_MAX: usize = 256;

/// The maximum size of a status, an error text or a comment.
pub const DETAIL_BYTES_MAX: usize = 512;

/// The maximum size of an error that an agent reports.
///
/// The limit leaves room for a prefix within [`DETAIL_BYTES_MAX`], so that the end of the error, which usually names
/// the cause, is not truncated.
pub const REPORTED_ERROR_BYTES_MAX: usize = DETAIL_BYTES_MAX - 64;

/// The maximum size of a hash chosen by an agent.
pub const OPAQUE_HASH_BYTES_MAX: usize = 64;

/// The maximum number of addresses of one group.
pub const ADDRESSES_MAX: usize = 16;

/// The maximum length of an address: a host name, a colon and a port.
pub const ADDRESS_BYTES_MAX: usize = 259;

/// The maximum length of the URL to which an agent sends its own telemetry.
pub const TELEMETRY_URL_BYTES_MAX: usize = 512;

/// The maximum number of log streams that are open at the same time.
pub const LOG_STREAMS_MAX: usize = 64;

/// The longest time for which one request opens a log stream.
pub const LOG_STREAM_SECONDS_MAX: u32 = 3600;

/// The maximum number of secrets.
pub const SECRETS_MAX: usize = 1_000;

/// The maximum number of current and earlier values of all secrets. Every node keeps them in memory.
pub const SECRET_VALUES_MAX: usize = 4_000;

/// Values that no revision uses are kept while the total number of values is at most this, because a host may still
/// have them.
pub const SECRET_VALUES_KEPT: usize = SECRET_VALUES_MAX - SECRETS_MAX;

/// The maximum size of the value of a secret. A private key with its certificates fits.
pub const SECRET_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of data keys. Each rotation of the secrets key adds one, which stays while values need it.
pub const DATA_KEYS_MAX: usize = 256;

/// The maximum number of notifications. Every event is compared with each of them.
pub const NOTIFICATIONS_MAX: usize = 256;

/// The maximum size of the settings of a notification, as counted by [`super::sizes`].
pub const NOTIFICATION_BYTES_MAX: usize = 4 * 1024;

/// The maximum number of notices (events that wait to be sent to notifications). Above the limit, the oldest is
/// dropped.
pub const NOTICES_MAX: usize = 10_000;

/// How long a notice waits for its delivery, in fleet time: 24 hours.
pub const NOTICE_KEPT_MS: u64 = 86_400_000;

/// The rows that a notice needs: the outbox, the new notice, and the removal of the oldest one.
pub const NOTICE_ROWS: usize = 3;

/// The maximum number of notices that one entry can remove.
pub const NOTICES_STEP: usize = 256;

/// The maximum number of open change requests.
pub const OPEN_REQUESTS_MAX: usize = 200;

/// The maximum number of open change requests that the callers of one team have made.
pub const TEAM_REQUESTS_MAX: usize = 20;

/// The maximum number of stored change requests. Above the limit, the oldest one that has ended is removed.
pub const REQUESTS_MAX: usize = 1_000;

/// The maximum size of the edits of a change request. Every node keeps them in memory while the request is open.
pub const REQUEST_EDITS_BYTES_MAX: usize = 512 * 1024;

/// The maximum size of the description of a change request, which holds its diffs.
pub const DESCRIPTION_BYTES_MAX: usize = 128 * 1024;

/// How long a change request stays open, in deadline time: 7 days.
pub const REQUEST_OPEN_MS: u64 = 604_800_000;

/// How long a change request is kept beyond that time: 83 days, which makes 90 in all.
pub const REQUEST_KEPT_MS: u64 = 7_171_200_000;

/// The maximum number of groups that an event of an incident, or the notice of a change request, names. The notice also
/// names any further group for which a notification is set up.
pub const NOTICE_GROUPS_MAX: usize = 32;

/// The number of revisions that a group keeps, apart from older ones that it runs or can return to.
pub const REVISIONS_KEPT: usize = 50;

/// The highest `silence_after_seconds` of a group: the time without data after which a steady source counts as silent.
pub const SILENCE_AFTER_SECONDS_MAX: u32 = 86_400;

/// The maximum number of incidents. Above the limit, the oldest closed incident of the team with the most closed
/// incidents is removed.
pub const INCIDENTS_MAX: usize = 10_000;

/// How long a closed incident is kept: 30 days.
pub const INCIDENT_KEPT_MS: u64 = 2_592_000_000;

/// The maximum number of incidents that one entry opens or closes. Each may cause two notices.
pub const INCIDENTS_STEP: usize = 16;

/// The maximum size of the steps in one proposal of incidents. One alert that names every group fits.
pub const INCIDENT_STEPS_BYTES_MAX: usize = 248 * 1024;

/// How often the cause of an incident may return before it opens a new one.
pub const RELAPSES_MAX: u32 = 15;

/// The shortest time without a leader that is recorded as an incident.
pub const DOWNTIME_NOTED_MS: u64 = 60_000;

/// The maximum number of policies without a team.
pub const POLICIES_MAX: usize = 64;

/// The maximum number of policies of one team.
pub const TEAM_POLICIES_MAX: usize = 16;

/// The maximum size of each expression of a policy.
pub const EXPRESSION_BYTES_MAX: usize = 4096;

/// The maximum number of violations of policies that one edit names. A change has as many such edits as it needs.
pub const AUDITED_VIOLATIONS_MAX: usize = 8;

/// The maximum number of sources of one team, or without a team.
pub const SOURCES_MAX: usize = 32;

/// The maximum encoded size of a source. It fits at least 2 900 objects.
pub const SOURCE_BYTES_MAX: usize = 240 * 1024;

/// The withheld objects that the last attempt of a source names.
pub const WITHHELD_MAX: usize = 10;

/// The rejected inputs that a group remembers. A further one replaces the oldest of the same kind.
pub const REJECTED_INPUTS_MAX: usize = 64;

/// The deletions of role bindings and enrollment rules that are remembered. A further one replaces the oldest.
pub const DELETED_GRANTS_MAX: usize = 1_000;

/// The maximum number of standing taps of a group, and of the taps of one sample.
pub const TAPS_MAX: usize = 3;

/// The maximum number of samples. Each takes up to 4 MiB on one node.
pub const SAMPLES_MAX: usize = 64;

/// The maximum number of samples of one team.
pub const TEAM_SAMPLES_MAX: usize = 16;

/// The maximum number of samples of one group.
pub const GROUP_SAMPLES_MAX: usize = 4;

/// The maximum number of records in a sample.
pub const SAMPLE_RECORDS_MAX: u32 = 20_000;

/// The maximum time for which the taps of a sample are open.
pub const SAMPLE_SECONDS_MAX: u32 = 300;

/// The time after which a sample is deleted.
pub const SAMPLE_LIFETIME_MS: u64 = 3_600_000;

/// The maximum number of steps in one `MoveSamples`.
pub const SAMPLE_STEPS_MAX: usize = 16;

/// The maximum number of recorded gaps of history.
pub const HISTORY_GAPS_MAX: usize = 64;

/// Gaps of history with the same cause are joined if at most this time lies between them.
pub const HISTORY_GAP_DISTANCE_MS: u64 = 60_000;
