//! Errors as RFC 9457 problem details, with stable codes.

use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::policies::Violation;

/// Media type of every error.
pub const MEDIA_TYPE: &str = "application/problem+json";

/// The JSON pointer to a whole document, for an error that concerns no single field.
pub const ROOT_POINTER: &str = "";

macro_rules! codes {
    ($($(#[doc = $doc:literal])* $name:ident = $text:literal, $status:ident, $retry:literal, $title:literal;)*) => {
        /// Stable codes of REST errors, in alphabetical order. `docs/reference/errors.md` lists them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $($(#[doc = $doc])* $name,)*
        }

        impl Code {
            /// Every code.
            pub const ALL: &'static [Code] = &[$(Code::$name,)*];

            /// Returns the stable value of the `code` field.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Code::$name => $text,)* }
            }

            /// Returns the HTTP status.
            #[must_use]
            pub fn status(self) -> StatusCode {
                match self { $(Code::$name => StatusCode::$status,)* }
            }

            /// Returns whether the same request may succeed if it is retried.
            #[must_use]
            pub fn is_retryable(self) -> bool {
                match self { $(Code::$name => $retry,)* }
            }

            /// Returns a description of when the error occurs.
            fn meaning(self) -> &'static str {
                match self { $(Code::$name => concat!($($doc),*).trim_ascii(),)* }
            }

            /// Returns a short summary that is the same for every occurrence.
            #[must_use]
            pub fn title(self) -> &'static str {
                match self { $(Code::$name => $title,)* }
            }
        }
    };
}

/// Renders the table of error codes for `docs/reference/errors.md`.
#[must_use]
pub fn reference() -> String {
    let mut table = "\n| code | status | retryable | meaning |\n|---|---|---|---|\n".to_owned();
    for code in Code::ALL {
        let retry = if code.is_retryable() { "yes" } else { "no" };
        let name = code.as_str();
        let status = code.status().as_u16();
        let meaning = code.meaning();
        table.push_str(&format!("| `{name}` | {status} | {retry} | {meaning} |\n"));
    }
    table.push('\n');
    table
}

codes! {
    /// Only a disconnected agent can be forgotten.
    AgentConnected = "agent_connected", CONFLICT, false, "the agent is not disconnected";
    /// No agent has this UID.
    AgentNotFound = "agent_not_found", NOT_FOUND, false, "no such agent";
    /// `opamp.auth` is `open`, so the node could not keep a revoked agent out.
    AgentsOpen = "agents_open", CONFLICT, false, "agents do not authenticate";
    /// The node already belongs to a cluster with other members.
    AlreadyMember = "already_member", CONFLICT, false, "the node is already a member";
    /// A group demands approval of what the request would do. Only a change can be requested.
    ApprovalRequired = "approval_required", CONFLICT, false, "a group demands approval";
    /// The backup was not created on this node, or has expired.
    BackupNotFound = "backup_not_found", NOT_FOUND, false, "no such backup";
    /// Parts of an uploaded configuration were removed before its version was created.
    BodyIncomplete = "body_incomplete", CONFLICT, true, "the uploaded body is incomplete";
    /// The node that stores the agent's report is unreachable, or the report was deleted.
    BodyUnavailable = "body_unavailable", SERVICE_UNAVAILABLE, true, "the reported body is unavailable";
    /// The change request has been decided, has expired, or is outdated.
    ChangeRequestClosed = "change_request_closed", CONFLICT, false, "the change request is not open";
    /// No change request has this ID.
    ChangeRequestNotFound = "change_request_not_found", NOT_FOUND, false, "no such change request";
    /// A source owns the group or configuration, so an edit by hand needs a `comment`.
    CommentRequired = "comment_required", UNPROCESSABLE_ENTITY, false, "the change needs a comment";
    /// Connected agents in the group lack components that the version uses; `errors` lists them. Or the components that
    /// they reported cannot be read. Set `allow_missing` to assign it anyway.
    ComponentsMissing = "components_missing", CONFLICT, false, "agents lack components of the configuration";
    /// The configuration is assigned to a group, or is being rolled out to one.
    ConfigurationInUse = "configuration_in_use", CONFLICT, false, "a group uses the configuration";
    /// No configuration has this name.
    ConfigurationNotFound = "configuration_not_found", NOT_FOUND, false, "no such configuration";
    /// The `continue` token is malformed or belongs to another query.
    ContinueInvalid = "continue_invalid", BAD_REQUEST, false, "the continue token is not valid here";
    /// No restart, push or message has this ID.
    DispatchNotFound = "dispatch_not_found", NOT_FOUND, false, "no such dispatch";
    /// An empty configuration leaves collectors without pipelines, so it must be allowed
    /// with `allow_empty`.
    EmptyConfiguration = "empty_configuration", UNPROCESSABLE_ENTITY, false, "the configuration is empty";
    /// No enrollment rule has this name.
    EnrollmentRuleNotFound = "enrollment_rule_not_found", NOT_FOUND, false, "no such enrollment rule";
    /// The caller's role or team does not allow this.
    Forbidden = "forbidden", FORBIDDEN, false, "the token's role is insufficient";
    /// The rollout was paused because too many agents failed, became unhealthy or disconnected. Resume it or roll it
    /// back.
    GateExceeded = "gate_exceeded", CONFLICT, false, "a gate has stopped the rollout";
    /// No group has this name.
    GroupNotFound = "group_not_found", NOT_FOUND, false, "no such group";
    /// The history store is unreachable or timed out.
    HistoryUnavailable = "history_unavailable", SERVICE_UNAVAILABLE, true, "history is temporarily unavailable";
    /// The history query combines `at` with a filter, or needs Postgres while `postgres.url` is not set.
    HistoryUnsupported = "history_unsupported", CONFLICT, false, "the history query is not supported";
    /// The node has data that it would lose by joining another cluster.
    HoldsData = "holds_data", CONFLICT, false, "the node is not empty";
    /// The requested host is not an IP address, `localhost` or listed in `admin.hosts`.
    HostNotAllowed = "host_not_allowed", MISDIRECTED_REQUEST, false, "the host name is not allowed";
    /// The idempotency key is empty, too long, or not printable ASCII.
    IdempotencyKeyInvalid = "idempotency_key_invalid", BAD_REQUEST, false, "the idempotency key is not valid";
    /// The idempotency key was used for another request.
    IdempotencyKeyReused = "idempotency_key_reused", CONFLICT, false, "the idempotency key was used for another request";
    /// An internal error occurred.
    Internal = "internal", INTERNAL_SERVER_ERROR, false, "internal server error";
    /// The body is not JSON.
    InvalidJson = "invalid_json", BAD_REQUEST, false, "the body is not valid JSON";
    /// A path parameter, query parameter or header is malformed.
    InvalidParameter = "invalid_parameter", BAD_REQUEST, false, "a parameter is not valid";
    /// The selector cannot be parsed.
    InvalidSelector = "invalid_selector", UNPROCESSABLE_ENTITY, false, "the selector is not valid";
    /// A YAML file has a syntax error or a duplicate key, or is not a map.
    InvalidYaml = "invalid_yaml", UNPROCESSABLE_ENTITY, false, "the file is not valid YAML";
    /// The invitation has expired, was used or removed, or is from this cluster.
    InvitationRefused = "invitation_refused", CONFLICT, false, "the invitation cannot be accepted";
    /// The identity provider, or the issuer of a JWT, does not answer as it should. The node's log states the reason.
    IssuerUnavailable = "issuer_unavailable", BAD_GATEWAY, true, "the issuer cannot be reached";
    /// The other cluster rejected this node; `detail` gives the reason.
    JoinRefused = "join_refused", CONFLICT, false, "the cluster rejected this node";
    /// The agent does not announce the capability that the dispatch requires.
    LacksCapability = "lacks_capability", CONFLICT, false, "the agent lacks a required capability";
    /// Revoking this token would leave no admin token with which to create new tokens.
    LastAdminToken = "last_admin_token", CONFLICT, false, "the last admin token cannot be revoked";
    /// The feature level is not supported by every node, or is lower than the current level.
    LevelRefused = "level_refused", CONFLICT, false, "the feature level cannot be set";
    /// The maximum number of objects of this kind has been reached.
    LimitReached = "limit_reached", CONFLICT, false, "a limit of the fleet is reached";
    /// The path does not support this method.
    MethodNotAllowed = "method_not_allowed", METHOD_NOT_ALLOWED, false, "the method is not allowed here";
    /// A group, a configuration or a notification has this name, but not the team of the caller or the request.
    NameTaken = "name_taken", CONFLICT, false, "the name is in use outside the team";
    /// The revision has already been rolled out to the group.
    NoChange = "no_change", CONFLICT, false, "no agent would change";
    /// No node with this id belongs to the cluster.
    NodeNotFound = "node_not_found", NOT_FOUND, false, "no such node";
    /// The node is shutting down.
    NodeStopping = "node_stopping", SERVICE_UNAVAILABLE, true, "the node is stopping";
    /// The path does not exist.
    NotFound = "not_found", NOT_FOUND, false, "no such path";
    /// No leader with a quorum is reachable; `detail` explains why.
    NotLeader = "not_leader", SERVICE_UNAVAILABLE, true, "no leader accepts changes";
    /// The agent has never reported the requested data.
    NotReported = "not_reported", NOT_FOUND, false, "the agent has not reported this data";
    /// No revision is blocked in the group.
    NothingBlocked = "nothing_blocked", CONFLICT, false, "nothing is blocked";
    /// The group has no previous revision.
    NothingToRollBack = "nothing_to_roll_back", CONFLICT, false, "there is no revision to roll back to";
    /// No notification has this name.
    NotificationNotFound = "notification_not_found", NOT_FOUND, false, "no such notification";
    /// The change timed out after it was submitted, and may have taken effect.
    OutcomeUnknown = "outcome_unknown", GATEWAY_TIMEOUT, true, "the outcome is not known";
    /// Too many requests or changes are pending.
    Overloaded = "overloaded", SERVICE_UNAVAILABLE, true, "the node is overloaded";
    /// The person who has requested a change cannot approve it, with whichever token or session.
    OwnChange = "own_change", FORBIDDEN, false, "another person has to approve";
    /// Only the node that owns an agent has its flow and its log. Retry when the agent has moved to another node.
    OwnerUnavailable = "owner_unavailable", SERVICE_UNAVAILABLE, true, "the agent's node does not answer";
    /// The package has another file for this platform.
    PackageDiffers = "package_differs", CONFLICT, false, "the package has another file";
    /// A group runs the package, or can go back to it.
    PackageInUse = "package_in_use", CONFLICT, false, "the package is in use";
    /// The file is incomplete, is not the one that was signed, is for another platform, or is no collector.
    PackageInvalid = "package_invalid", UNPROCESSABLE_ENTITY, false, "the file cannot be a package";
    /// No package has this name and version.
    PackageNotFound = "package_not_found", NOT_FOUND, false, "no such package";
    /// A disk is too full for the file, or no majority of the nodes could store it. Nothing is kept of it.
    PackageNotStored = "package_not_stored", INSUFFICIENT_STORAGE, false, "the file could not be stored";
    /// A group's configuration and parts give different values to one setting. `detail` names both files and lines.
    PartsConflict = "parts_conflict", UNPROCESSABLE_ENTITY, false, "the parts conflict";
    /// The body exceeds the size limit.
    PayloadTooLarge = "payload_too_large", PAYLOAD_TOO_LARGE, false, "the body is too large";
    /// The peer listener cannot be opened, or has no address to advertise to other nodes.
    PeerListenerClosed = "peer_listener_closed", CONFLICT, false, "other nodes cannot reach this one";
    /// No member of the other cluster is reachable.
    PeerUnreachable = "peer_unreachable", BAD_GATEWAY, true, "the other cluster cannot be reached";
    /// No person has this ID.
    PersonNotFound = "person_not_found", NOT_FOUND, false, "no such person";
    /// Only a person can approve. The caller is a CI job, or has a token without an owner.
    PersonRequired = "person_required", FORBIDDEN, false, "only a person can approve";
    /// The change breaks a policy. `policies` names each policy with its message, group, file and line.
    PolicyDenied = "policy_denied", UNPROCESSABLE_ENTITY, false, "a policy denies the change";
    /// The policy does not exist.
    PolicyNotFound = "policy_not_found", NOT_FOUND, false, "no such policy";
    /// The resource changed since it was read.
    PreconditionFailed = "precondition_failed", PRECONDITION_FAILED, false, "the precondition failed";
    /// Too few voters would be live; `detail` gives the numbers.
    QuorumWouldBeLost = "quorum_would_be_lost", CONFLICT, false, "the change would lose the quorum";
    /// The invitation issued to the calling cluster does not allow this request; `detail` names the restriction.
    RegionForbidden = "region_forbidden", FORBIDDEN, false, "the invitation does not allow this";
    /// A region name is already in use, or differs from the name that the invitation or this cluster has.
    RegionNameClash = "region_name_clash", CONFLICT, false, "the names of the clusters clash";
    /// No region or invitation has this name.
    RegionNotFound = "region_not_found", NOT_FOUND, false, "no such region";
    /// The region has given this cluster only the grant `read`.
    RegionReadOnly = "region_read_only", FORBIDDEN, false, "the region allows no changes";
    /// The region gave no valid answer in time; `detail` gives the cause and the start of the outage.
    RegionUnreachable = "region_unreachable", BAD_GATEWAY, true, "the region cannot be reached";
    /// The collector refuses the files of a replay, or has exceeded its time or memory.
    ReplayFailed = "replay_failed", UNPROCESSABLE_ENTITY, false, "the replay has failed";
    /// The node has no collector in its `PATH` or in `replay.collectors`, or no sandbox for it. The command line can
    /// replay instead.
    ReplayUnavailable = "replay_unavailable", CONFLICT, false, "this node cannot replay";
    /// The body did not arrive in time.
    RequestTimeout = "request_timeout", REQUEST_TIMEOUT, true, "the request did not arrive in time";
    /// The selector of a group uses a key that is reserved for filters, such as `state`. Write `reported.KEY` or
    /// `server.KEY` for a label of that name.
    ReservedKey = "reserved_key", UNPROCESSABLE_ENTITY, false, "the key is reserved for filters";
    /// The sample needs temporary taps, and the request lacks `allow_restarts`. The detail names the cost.
    RestartsNeeded = "restarts_needed", CONFLICT, false, "the sample would restart collectors";
    /// The revision is blocked in the group. `ampora rollouts retry` unblocks it.
    RevisionBlocked = "revision_blocked", CONFLICT, false, "the revision is blocked";
    /// The group has no revision with this number. The detail names the nearest.
    RevisionNotFound = "revision_not_found", NOT_FOUND, false, "no such revision";
    /// No role binding has this name.
    RoleBindingNotFound = "role_binding_not_found", NOT_FOUND, false, "no such role binding";
    /// No rollout has this ID, or it is no longer retained.
    RolloutNotFound = "rollout_not_found", NOT_FOUND, false, "no such rollout";
    /// The group has an open rollout. Wait for it, roll it back, or name it in `replaces`.
    RolloutOpen = "rollout_open", CONFLICT, false, "the group has an open rollout";
    /// The rollout has ended or is being rolled back.
    RolloutOver = "rollout_over", CONFLICT, false, "the rollout has ended";
    /// A paused rollout cannot be promoted.
    RolloutPaused = "rollout_paused", CONFLICT, false, "the rollout is paused";
    /// All agents in the group may already have the revision. The rollout can be rolled back, but
    /// not paused.
    RolloutSettled = "rollout_settled", CONFLICT, false, "the rollout has reached every agent";
    /// The rollout may already have offered the revision to agents. It can be rolled back, but not cancelled.
    RolloutStarted = "rollout_started", CONFLICT, false, "the rollout has started";
    /// The node that had the records of the sample has restarted, or does not answer.
    SampleLost = "sample_lost", CONFLICT, false, "the records of the sample are lost";
    /// No sample has this ID. A group keeps its last four samples for an hour.
    SampleNotFound = "sample_not_found", NOT_FOUND, false, "no such sample";
    /// Samples are off in the group, or none of its members can have a tap for the signal.
    SampleUnavailable = "sample_unavailable", CONFLICT, false, "no sample can be taken";
    /// A component holds a secret, and could send it to a host that the secret does not allow, or without verified TLS.
    SecretHost = "secret_host", UNPROCESSABLE_ENTITY, false, "a secret could reach another host";
    /// A group uses the secret, or its open rollout may return to it.
    SecretInUse = "secret_in_use", CONFLICT, false, "the secret is in use";
    /// The files refer to a secret that does not exist, or whose value was lost with the secrets key.
    SecretMissing = "secret_missing", UNPROCESSABLE_ENTITY, false, "a secret is missing";
    /// No secret has this name.
    SecretNotFound = "secret_not_found", NOT_FOUND, false, "no such secret";
    /// The earlier revision has a value that was revoked, or that allows a lost host. Name its version to get the current value.
    SecretRevoked = "secret_revoked", CONFLICT, false, "a secret of the revision was revoked";
    /// The node's key file cannot be used or has no new key, or the key is in `secrets.key_file` and is not exported.
    SecretsKeyFile = "secrets_key_file", CONFLICT, false, "the key file does not allow this";
    /// A node does not have the secrets key.
    SecretsKeyMissing = "secrets_key_missing", SERVICE_UNAVAILABLE, true, "the secrets key is missing";
    /// Another source owns an object of the directory.
    SourceConflict = "source_conflict", CONFLICT, false, "another source owns the object";
    /// The source does not exist.
    SourceNotFound = "source_not_found", NOT_FOUND, false, "no such source";
    /// The source is suspended, so its directory is not applied.
    SourceSuspended = "source_suspended", CONFLICT, false, "the source is suspended";
    /// The selector of a stage matches no member of the group that accepts remote configuration.
    StageEmpty = "stage_empty", UNPROCESSABLE_ENTITY, false, "a stage matches no agent";
    /// The team still has agents, groups, configurations, secrets or tokens, or a group lists it.
    TeamInUse = "team_in_use", CONFLICT, false, "the team is in use";
    /// No team has this name, or the caller belongs to another one.
    TeamNotFound = "team_not_found", NOT_FOUND, false, "no such team";
    /// No token has this ID.
    TokenNotFound = "token_not_found", NOT_FOUND, false, "no such token";
    /// More agents would change than the caller allows.
    TooManyAffected = "too_many_affected", CONFLICT, false, "more agents would change than allowed";
    /// The client has sent too many invalid tokens.
    TooManyAttempts = "too_many_attempts", TOO_MANY_REQUESTS, true, "too many failed attempts";
    /// The token is missing, unknown, revoked or expired.
    Unauthenticated = "unauthenticated", UNAUTHORIZED, false, "a valid token is needed";
    /// The cluster has no quorum, or the node does not accept writes.
    Unavailable = "unavailable", SERVICE_UNAVAILABLE, true, "changes cannot be made at this time";
    /// The operation does not support the content type or encoding.
    UnsupportedMediaType = "unsupported_media_type", UNSUPPORTED_MEDIA_TYPE, false, "the content type is not supported";
    /// The path and query exceed the length limit.
    UriTooLong = "uri_too_long", URI_TOO_LONG, false, "the URI is too long";
    /// The request is well-formed, but contains an invalid value.
    ValidationFailed = "validation_failed", UNPROCESSABLE_ENTITY, false, "the request is not valid";
    /// The version uses variables that the group does not have. `errors` names them.
    VariablesMissing = "variables_missing", CONFLICT, false, "the group lacks variables of the configuration";
    /// The configuration has no such version.
    VersionNotFound = "version_not_found", NOT_FOUND, false, "no such version";
    /// The number of voters would exceed the limit or be even.
    VotersLimit = "voters_limit", CONFLICT, false, "the number of voters is not allowed";
}

impl Code {
    /// Returns whether the failed request may have taken effect: `no` or `unknown`.
    #[must_use]
    pub fn may_have_taken_effect(self) -> &'static str {
        if self == Code::OutcomeUnknown || self == Code::Internal { "unknown" } else { "no" }
    }
}

/// An error at a specific location in the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProblemDetail {
    /// The column number, starting at 1.
    #[schema(required)]
    pub column: Option<u64>,
    /// A description of the error.
    pub detail: String,
    /// The line number, starting at 1.
    #[schema(required)]
    pub line: Option<u64>,
    /// A JSON pointer into the body, or `/query/NAME`, `/path/NAME`, `/headers/NAME`.
    #[schema(required)]
    pub pointer: Option<String>,
}

/// The body of every error (RFC 9457).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[schema(as = Problem)]
pub struct ProblemBody {
    /// A stable, machine-readable error code.
    #[schema(required)]
    pub code: String,
    /// A description of this occurrence.
    #[schema(required)]
    pub detail: String,
    /// Up to 32 errors at specific locations in the request.
    #[schema(required)]
    pub errors: Vec<ProblemDetail>,
    /// Whether the request may have taken effect. If `unknown`, check before retrying.
    #[schema(pattern = "^(no|yes|unknown)$")]
    #[schema(required)]
    pub may_have_taken_effect: String,
    /// With `policy_denied`: up to 32 violations that refuse the change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Violation>,
    /// The request ID, which also appears in the node's log output.
    #[schema(required)]
    pub request_id: String,
    /// Whether the same request may succeed later.
    #[schema(required)]
    pub retryable: bool,
    /// The HTTP status.
    #[schema(required)]
    pub status: u16,
    /// A summary that is the same for every occurrence of the code.
    #[schema(required)]
    pub title: String,
    /// A URN that ends with the code.
    #[schema(required)]
    pub r#type: String,
}

impl ProblemBody {
    /// Returns the code, unless this version does not know it.
    pub fn known_code(&self) -> Option<Code> {
        Code::ALL.iter().copied().find(|code| self.is(*code))
    }

    /// Returns whether the problem has this code.
    pub fn is(&self, code: Code) -> bool {
        self.code == code.as_str()
    }

    /// Returns whether the request may be retried automatically. If its outcome is unknown, the idempotency key
    /// prevents the request from taking effect twice.
    pub fn may_retry(&self) -> bool {
        self.retryable && self.may_have_taken_effect != "yes"
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn codes_are_unique_and_in_alphabetical_order() {
        let texts: Vec<&str> = Code::ALL.iter().map(|code| code.as_str()).collect();
        let mut sorted = texts.clone();
        sorted.sort_unstable();
        assert_eq!(texts, sorted);
        let unique: BTreeSet<&str> = texts.iter().copied().collect();
        assert_eq!(unique.len(), texts.len());
    }

    #[test]
    fn every_code_has_an_error_status_and_503_is_safe_to_retry() {
        for code in Code::ALL {
            assert!(code.status().is_client_error() || code.status().is_server_error());
            if code.status() == StatusCode::SERVICE_UNAVAILABLE {
                assert!(code.is_retryable(), "{}", code.as_str());
                assert_eq!(code.may_have_taken_effect(), "no", "{}", code.as_str());
            }
        }
    }
}
