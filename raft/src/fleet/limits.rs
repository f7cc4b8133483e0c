//! The limits of the fleet, and how they are derived. Proposers use them to size their proposals.

/// Rows that one entry can change. The store writes them in one batch.
pub const ROWS_MAX: usize = 512;

/// Rows of [`ROWS_MAX`] that are reserved in every entry.
///
/// They are for the global data of the fleet, the outcome for an idempotency key, the removal of the oldest such
/// outcome, and the row of the node.
pub const ROWS_RESERVED: usize = 4;

/// Additional rows for proposals of operators: the head of the audit chain, the new record, and the removal of the
/// oldest.
pub const AUDIT_ROWS: usize = 3;

/// Operations in one batch of a node. Each changes the row of one agent.
pub const OPS_MAX: usize = ROWS_MAX - ROWS_RESERVED;

/// Size of one entry, as counted by [`super::sizes`]. It is far below the 4 MiB of a replication request.
pub const ENTRY_BYTES_MAX: usize = 256 * 1024;

/// Size of an entry without its proposal: times, origin and tags.
pub const ENTRY_HEAD_BYTES: usize = 2 * 1024;

/// Marks in one entry. Each may change a delivery and a dispatch. Marks for which no rows are left are not applied.
pub const MARKS_MAX: usize = 256;

/// Deliveries that one entry creates, cancels or expires. Half of the rows, so that the dispatches fit too.
pub const DELIVERIES_STEP: usize = 256;

/// Agents that one step of an expansion examines. With the slowest selector, this takes `apply` some milliseconds.
pub const EXPAND_LOOKED_AT_MAX: usize = 5_000;

/// Stored dispatches. Above the limit, the oldest finished one is removed.
pub const DISPATCHES_MAX: usize = 10_000;

/// Dispatches above [`DISPATCHES_MAX`] that are allowed while a large finished one is removed in steps.
pub const DISPATCHES_SLACK: usize = 1_000;

/// Stored deliveries of all dispatches: four instructions to a fleet of 250 000 agents, about 200 MB.
pub const DELIVERIES_MAX: usize = 1_000_000;

/// The longest time that a delivery can be queued: 7 days.
pub const EXPIRY_MAX_MS: u64 = 604_800_000;

/// The shortest time that a delivery can be queued.
pub const EXPIRY_MIN_MS: u64 = 1_000;

/// Data of one custom message. It is limited because dispatches are kept in memory.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of configurations.
pub const CONFIGURATIONS_MAX: usize = 10_000;

/// Versions of one configuration.
pub const VERSIONS_MAX: usize = 1_000;

/// Size of the version list of one configuration. It is stored as one row.
pub const VERSION_LIST_BYTES_MAX: usize = 512 * 1024;

/// Files of one version.
pub const FILES_MAX: usize = 256;

/// Total size of the file names and content types of one version.
pub const FILE_NAMES_BYTES_MAX: usize = 32 * 1024;

/// Parts of one body. Each is one bit of `BodyMeta::present`.
pub const BODY_PARTS_MAX: u16 = 64;

/// Size of one part.
pub const BODY_PART_BYTES_MAX: usize = 256 * 1024;

/// Size of one stored body: 1 MiB of content, and for each of 256 files a name and content type of 1 KiB each and 64
/// bytes of overhead.
pub const BODY_BYTES_MAX: usize = 1024 * 1024 + FILES_MAX * (2 * 1024 + 64);

/// Uploaded bodies that no version uses. Above the limit, the oldest upload is removed.
pub const STAGED_MAX: usize = 1_024;

/// Size of one selector, as counted by [`crate::selector::Selector::bytes`].
///
/// It covers 4 KiB of text and the parsed tree. The texts in the tree are not longer than the source, and each of up
/// to 2 048 values needs 3 more bytes.
pub const SELECTOR_BYTES_MAX: usize = 15 * 1024;

/// The maximum number of groups. Finding the group of an agent evaluates all selectors without an equality.
pub const GROUPS_MAX: usize = 1_000;

/// Variables of one group.
pub const VARIABLES_MAX: usize = 64;

/// Total size of the names and values of a group's variables. A group stores up to four such sets in one row.
pub const VARIABLES_BYTES_MAX: usize = 8 * 1024;

/// Failed agents that are stored for one rollout. It is also the highest value for `rollout.quarantine_failures`.
pub const FAILURES_MAX: usize = 1_000;

/// After a version has settled, this fraction of the connected agents must fail to quarantine it: one in 20, or 5 %.
pub const SETTLED_FAILURES_SHARE: u32 = 20;

/// Quarantined versions of one group. Above the limit, the oldest is removed.
pub const QUARANTINED_MAX: usize = 16;

/// Stored rollouts. Above the limit, the oldest one that has ended is removed.
pub const ROLLOUT_RECORDS_MAX: usize = 10_000;

/// How long a rollout is kept after its end, in fleet time: 90 days.
pub const ROLLOUT_KEPT_MS: u64 = 7_776_000_000;

/// Agents in the first batch of a rollout. The batch exceeds ten agents only while none of them has polled.
pub const FIRST_BATCH_MAX: usize = 80;

/// Stages in the plan of a rollout.
pub const STAGES_MAX: usize = 10;

/// Agents that a stage covers by name instead of by its threshold.
pub const STAGE_NAMED_MAX: usize = 16;

/// Size of the name of a stage or a time zone.
pub const PLAN_NAME_BYTES_MAX: usize = 64;

/// Size of all selectors of a plan together; see [`SELECTOR_BYTES_MAX`].
pub const PLAN_SELECTORS_BYTES_MAX: usize = 8 * 1024;

/// The soak time of a stage: 30 days.
pub const SOAK_SECONDS_MAX: u32 = 2_592_000;

/// Different error messages that one rollout stores. Further messages are counted together in the last item.
pub const FAILURE_MESSAGES_MAX: usize = 8;

/// Agents that are stored as examples for each message.
pub const FAILURE_EXAMPLES_MAX: usize = 3;

/// Rollouts whose progress one entry can record.
pub const ROLLOUT_NOTES_MAX: usize = 64;

/// Agents whose failures one entry can clear.
pub const FORGET_MAX: usize = 256;

/// Operations that a node puts into one batch.
///
/// It is lower than [`OPS_MAX`], because a reported failure may also change a group and its rollout. Failures for
/// which no rows are left are not counted.
pub const OPS_PROPOSED_MAX: usize = 400;

/// The maximum number of API tokens.
pub const TOKENS_MAX: usize = 10_000;

/// The maximum number of enrollment tokens.
pub const ENROLLMENT_TOKENS_MAX: usize = 10_000;

/// The highest number of uses of an enrollment token.
pub const TOKEN_USES_MAX: u32 = 1_000_000;

/// Enrollments: four fleets of 250 000 agents, because removed agents keep their enrollments.
pub const ENROLLMENTS_MAX: usize = 1_000_000;

/// Enrollments of removed agents, for tokens without a limit of uses: one fleet of 250 000 agents.
pub const VACANT_MAX: usize = 250_000;

/// Tokens and enrollments that one sweep removes.
pub const SWEEP_STEP: usize = 128;

/// The maximum number of registered nodes.
pub const NODES_MAX: usize = 1_000;

/// Members whose confirmed index is recorded: all voters and some learners. They are stored as one row.
pub const CONFIRMED_MAX: usize = 200;

/// Renewals in one tick. Each changes one row. The other half of the rows is for nodes that are marked dead.
pub const RENEWALS_MAX: usize = 256;

/// The maximum number of named leases. The program defines one for each duty.
pub const LEASES_MAX: usize = 64;

/// Removed nodes that are stored individually.
pub const REMOVED_MAX: usize = 256;

/// The highest id of a joining node. All JSON parsers can represent it exactly.
pub const NODE_ID_MAX: u64 = 1 << 53;

/// The maximum number of join tokens. Above the limit, the expired token with the oldest deadline is removed.
pub const JOIN_TOKENS_MAX: usize = 64;

/// Nodes that can join with one token, so that its row stays small.
pub const JOIN_USES_MAX: u32 = 64;

/// Stored idempotency keys. Above the limit, the oldest is removed.
pub const IDEMPOTENCY_MAX: usize = 65_536;

/// Stored audit records: 2 700 changes a day for one year, at most 4 GiB. Above the limit, the oldest is removed.
pub const AUDIT_RECORDS_MAX: u64 = 1_000_000;

/// Audit records that one entry can remove.
pub const AUDIT_TRIM_MAX: u16 = 256;

/// The longest time without a leader that is added to deadline time at once: 30 days.
pub const DOWNTIME_MAX_MS: u64 = 2_592_000_000;

/// Size of an object in an audit record. Larger ones are replaced with their hash.
pub const AUDIT_VALUE_BYTES_MAX: usize = 1_200;

/// Size of a text within an object in an audit record. Longer ones are replaced with their hash.
pub const AUDIT_TEXT_BYTES_MAX: usize = 512;

/// Labels that operators and the enrollment token give to one agent.
pub const SERVER_LABELS_MAX: usize = 32;

/// Total size of the keys and values of an agent's server labels. Reported data always leaves this much space in
/// the record.
pub const SERVER_LABELS_BYTES_MAX: usize = 512;

/// Size of one key. Together with [`SERVER_LABEL_VALUE_BYTES_MAX`], it ensures that each length fits into one byte.
pub const SERVER_LABEL_KEY_BYTES_MAX: usize = 64;

/// Size of one value; see [`SERVER_LABEL_KEY_BYTES_MAX`].
pub const SERVER_LABEL_VALUE_BYTES_MAX: usize = 128;

/// Agents that one entry can remove. Each changes one row, and two more for each queued delivery.
pub const AGENTS_STEP: usize = 256;

/// Dispatches that one entry can remove.
pub const DISPATCHES_STEP: usize = 256;

/// The newest versions of a configuration, which are kept even if nothing refers to them.
pub const VERSIONS_KEPT: usize = 50;

/// How long a finished dispatch is kept, in fleet time: 7 days.
pub const DISPATCH_KEPT_MS: u64 = 604_800_000;

/// How long the outcome for an idempotency key is kept, in fleet time: 24 hours.
pub const KEY_KEPT_MS: u64 = 86_400_000;

/// Size of an idempotency key, and of a name that is part of a row key.
pub const KEY_BYTES_MAX: usize = 128;

/// Size of other short texts: names, addresses, actors and request ids.
pub const TEXT_BYTES_MAX: usize = 256;

/// Size of a status, an error text or a comment.
pub const DETAIL_BYTES_MAX: usize = 512;

/// Size of an error that an agent reports. The limit leaves room for a prefix within [`DETAIL_BYTES_MAX`], so that the
/// end of the error, which usually names the cause, is not truncated.
pub const REPORTED_ERROR_BYTES_MAX: usize = DETAIL_BYTES_MAX - 64;

/// Size of a hash chosen by an agent.
pub const OPAQUE_HASH_BYTES_MAX: usize = 64;
