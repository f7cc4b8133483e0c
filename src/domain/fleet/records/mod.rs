//! The records of the fleet, stored as rows.
//!
//! A released layout must stay readable. A record gains a field at its end, with
//! `#[serde(default, skip_serializing_if = …)]`, and the field keeps its default until the feature level allows it.
//! See `docs/adr/2026-11-24-codec-and-versioning.md`.

mod agent;
mod alert;
mod apply_source;
mod audit;
mod audit_action;
mod authority;
mod browser_session;
mod bulk;
mod change_request;
mod classify;
mod clock_record;
mod cluster_head;
mod configuration;
mod credential;
mod data_check;
mod description;
mod dispatch;
mod enrollment;
mod enrollment_rule;
mod file_rules;
mod forgotten;
mod group;
mod hash_key;
mod health;
mod history_gaps;
mod idempotency;
mod incident;
mod join_token;
mod kind;
mod last_backup;
mod lease;
mod liveness;
mod log_progress;
mod member_note;
mod node;
mod notice;
mod notification;
mod one_way;
mod package;
mod peer;
mod person;
mod policy;
mod recipe;
mod region;
mod rejected_input;
mod revert;
mod revision;
mod revision_spec;
mod role_binding;
mod rollout;
mod rollout_history;
mod rollout_plan;
mod sample;
mod secret;
mod silence;
mod synopsis;
mod team;
mod telemetry;
mod token;

pub use agent::{
    AgentRecord, AgentUpdate, CapabilityNames, ConfigReport, ConfigState, ConfigStatus, Offer, PackedFleetTime,
    Profile, ReleaseReason, Released, SessionRecord, Transport,
};
pub use alert::{Alert, AlertCode, AlertKind, Cause, WatchedSource};
pub use apply_source::{
    ApplySource, AttemptReport, DeletedGrants, Listing, Object, ObjectKind, SourceAttempt, Suspension,
};
pub use audit::{AuditComment, AuditHead, AuditRecord, AuditSubject};
pub use audit_action::AuditAction;
pub use authority::Authority;
pub use browser_session::{BrowserChange, BrowserSession, BrowserSessions, LoginLink};
pub use bulk::{Bulk, BulkProgress, Selection, StopReason};
pub use change_request::{
    Approval, ApprovalCause, ApprovalReason, ChangeRequest, ChangeSummary, Ending, GroupsByTeam, Preconditions,
    RequestDecision, Requester,
};
pub use classify::{
    ClassifiedError, ErrorClass, ErrorFact, HealthClass, SHUTDOWN_ERROR, is_error_status, is_restart_status,
    parse_pod_counts,
};
pub use clock_record::{ClockJump, ClockRecord};
pub use cluster_head::ClusterHead;
pub use configuration::{BodyMeta, Configuration, FileMeta, Version};
pub use credential::{AgentIdentity, Credential, CredentialSource, Principal, Proof, RuleGrant};
pub use data_check::{DataCheck, ExpectedDrop};
pub use description::{Description, DescriptionFields, Label, LabelFields};
pub use dispatch::{Counts, Delivery, DeliveryError, DeliveryState, Dispatch, DispatchAction, DispatchState, Target};
pub use enrollment::{Enrollment, EnrollmentToken, FORGET_AFTER_LABEL, FORGET_AFTER_SECONDS, forget_after_seconds};
pub use enrollment_rule::{Attestation, EnrollmentRule};
pub use file_rules::{FileRules, ReaderRules};
pub use forgotten::ForgottenAgent;
pub use group::{Admission, Group, PlanPreset};
pub use hash_key::HashKey;
pub use health::{Condition, ErrorFingerprint, Health, normalized_words};
pub use history_gaps::{GapCause, HistoryGap, HistoryGaps};
pub use idempotency::IdempotencyRow;
pub use incident::{Incident, IncidentEvent, LateGroup, Transition};
pub use join_token::JoinToken;
pub(crate) use kind::KIND_KEYS;
pub use kind::{AgentKind, ConfigKind};
pub use last_backup::LastBackup;
pub use lease::Lease;
pub use liveness::Liveness;
pub use log_progress::LogProgress;
pub use member_note::{MemberNote, NodeRole};
pub use node::{FleetMeta, Node};
pub use notice::{Notice, NoticeKind, Outbox, Subject};
pub use notification::{MessageFormat, Notification, NotificationFailure, NotificationSettings};
pub use one_way::{RefusalCause, RefusedTarget};
pub use package::{AgentPackages, Collector, CollectorFile, Package, PackageFile, PackageState};
pub use peer::Peer;
pub use person::{Person, PersonName};
pub use policy::{Policy, PolicyMode};
pub use recipe::{
    LabelUse, LayerSource, Overlay, Part, Recipe, Renewal, TemporaryPart, Unrenderable, UnrenderableCause,
};
pub use region::{Grant, Invitation, Region, Regions, Roster};
pub use rejected_input::{FilesDigest, RejectedInput};
pub use revert::{LatestRevert, RemainingWatch, Revert, RevertCounts, RevertOutcome, RevertSummary};
pub use revision::{Explanation, Revision, RevisionName};
pub use revision_spec::{
    BlockedRevision, BlockedRevisions, NO_REASON, RevisionSpec, RevisionSpecRef, UsedVersion, Variables,
    revision_spec_id,
};
pub use role_binding::{Claim, RoleBinding};
pub use rollout::{
    AcceptedLoss, LeftBehind, Obstacle, OpenedStage, PauseCause, Progress, Rollout, RolloutCounts, RolloutFailure,
    RolloutPlan, RolloutRules, RolloutState, StageProgress, StageState, StoppedTeam,
};
pub use rollout_history::{Attempt, BadHealth, Failure, RolloutHistory};
pub use rollout_plan::{ChangeWindow, Gate, GateAction, Gates, PerGate, Stage, StageScope, StagedPlan};
pub use sample::{GroupTaps, RevisionVolume, Sample, Tap, TapShape, VolumeFigure};
pub use secret::{EncryptedValue, Keyring, Sealed, Secret, SecretValue, UsedSecrets};
pub use silence::Silence;
pub use synopsis::{PipelineSet, Synopsis};
pub use team::{ALL_TEAMS, DEBUG_PART, Membership, TEAM_LABEL, Team, debug_part};
pub(crate) use team::{Labels, team_in, value_in};
pub use telemetry::{HostReaders, LogStream, TelemetryOffer};
pub use token::{Role, Token};
