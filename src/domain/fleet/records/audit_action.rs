//! The actions of audit records, each with its stored name and its sentence.

/// Declares [`AuditAction`] from two lists of `Variant = "name": "sentence"`.
macro_rules! actions {
    (
        changes { $($change:ident = $change_name:literal: $change_text:literal,)+ }
        events { $($event:ident = $event_name:literal: $event_text:literal,)+ }
    ) => {
        /// The operation that an audit record describes. A record stores its name, which is hashed and must not change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum AuditAction {
            $(#[doc = concat!("`", $change_name, "`")] $change,)+
            $(#[doc = concat!("`", $event_name, "`")] $event,)+
        }

        impl AuditAction {
            /// Returns the action with this name, or `None` if only another Ampora version knows it.
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $($change_name => Some(Self::$change),)+
                    $($event_name => Some(Self::$event),)+
                    _ => None,
                }
            }

            /// Returns the name in a record.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$change => $change_name,)+
                    $(Self::$event => $event_name,)+
                }
            }

            /// Returns `true` for an event of the fleet, which no operator caused.
            pub fn is_event(self) -> bool {
                matches!(self, $(Self::$event)|+)
            }

            /// Returns the sentence that describes the action to people. It is never stored. Unless the action is an
            /// event, the actor precedes it.
            ///
            /// It may have one placeholder: `{target}`, or `{name}` for the field `name` of the object.
            pub fn sentence(self) -> &'static str {
                match self {
                    $(Self::$change => $change_text,)+
                    $(Self::$event => $event_text,)+
                }
            }
        }
    };
}

actions! {
    changes {
        AgentForget = "agent.forget": "removed agent {target}",
        AgentLabel = "agent.label": "changed the labels of {target}",
        AgentReadRaw = "agent.read_raw": "read agent {target} unredacted",
        AgentResetCredential = "agent.reset_credential": "reset the credential of {target}",
        AgentRevoke = "agent.revoke": "revoked {target}",
        AgentStreamLogs = "agent.stream_logs": "switched the log stream of {target}",
        AuthorityCreate = "authority.create": "created the authority for agents",
        AuthorityRotate = "authority.rotate": "replaced the authority for agents",
        BackupCreate = "backup.create": "created a backup",
        BackupDownload = "backup.download": "downloaded a backup",
        ChangeComment = "change.comment": "commented on a change of {target}",
        ChangeExpectedDrop = "change.expected_drop": "declared that {target} drops data on purpose",
        ChangeOneWay = "change.one_way": "declared the change of {target} one-way",
        ChangePolicies = "change.policies": "changed {target} although that breaks policies",
        ChangeRequestApprove = "change_request.approve": "approved change request {target}",
        ChangeRequestOpen = "change_request.open": "opened change request {target}",
        ChangeRequestReject = "change_request.reject": "rejected change request {target}",
        ChangeRequestWithdraw = "change_request.withdraw": "withdrew change request {target}",
        ChangeSkipApproval = "change.skip_approval": "skipped the approval of {target}",
        ChangeSkipPlan = "change.skip_plan": "skipped the plan of {target}",
        ClusterRecover = "cluster.recover": "rebuilt the cluster from {target}",
        ClusterRestore = "cluster.restore": "restored the cluster from {target}",
        ConfigurationDelete = "configuration.delete": "deleted configuration {target}",
        ConfigurationReadRaw = "configuration.read_raw": "read {target} unredacted",
        DispatchCancel = "dispatch.cancel": "cancelled dispatch {target}",
        DispatchCreate = "dispatch.create": "sent a message",
        EnrollmentRuleDelete = "enrollment_rule.delete": "deleted enrollment rule {target}",
        EnrollmentRulePut = "enrollment_rule.put": "saved enrollment rule {target}",
        EnrollmentTokenCreate = "enrollment_token.create": "created enrollment token {name}",
        EnrollmentTokenRevoke = "enrollment_token.revoke": "revoked enrollment token {name}",
        FeatureLevelSet = "feature_level.set": "raised the feature level",
        GroupDelete = "group.delete": "deleted group {target}",
        GroupPut = "group.put": "changed group {target}",
        GroupRetry = "group.retry": "retried the blocked revision of {target}",
        GroupRollback = "group.rollback": "rolled back {target}",
        JoinTokenCreate = "join_token.create": "created a join token",
        JoinTokenRevoke = "join_token.revoke": "revoked a join token",
        LeaderTransfer = "leader.transfer": "transferred the leadership",
        NodeDemote = "node.demote": "made node {target} a learner",
        NodeJoin = "node.join": "let node {name} join",
        NodePromote = "node.promote": "made node {target} a voter",
        NodeRemove = "node.remove": "removed node {target}",
        NotificationDelete = "notification.delete": "deleted notification {target}",
        NotificationPut = "notification.put": "saved notification {target}",
        PackageDelete = "package.delete": "deleted package {target}",
        PackagePut = "package.put": "uploaded package {target}",
        PersonDelete = "person.delete": "removed a person",
        PolicyDelete = "policy.delete": "deleted policy {target}",
        PolicyPut = "policy.put": "saved policy {target}",
        RegionAccept = "region.accept": "accepted the invitation for {target}",
        RegionAdd = "region.add": "added region {target}",
        RegionInvite = "region.invite": "invited cluster {target}",
        RegionRemove = "region.remove": "removed region {target}",
        RegionRevoke = "region.revoke": "ended the access of cluster {target}",
        RegionSendVersion = "region.send_version": "sent a configuration to {target}",
        RoleBindingDelete = "role_binding.delete": "deleted role binding {target}",
        RoleBindingPut = "role_binding.put": "set role binding {target}",
        RolloutCancel = "rollout.cancel": "cancelled the rollout of {target}",
        RolloutPause = "rollout.pause": "paused the rollout of {target}",
        RolloutPromote = "rollout.promote": "promoted the rollout of {target}",
        RolloutReplace = "rollout.replace": "replaced the open rollout of {target}",
        RolloutResume = "rollout.resume": "resumed the rollout of {target}",
        RolloutRollback = "rollout.rollback": "rolled back {target}",
        RolloutStart = "rollout.start": "started the rollout of a revision to {target}",
        RolloutTakeOver = "rollout.take_over": "took over rollout {target} from another cluster",
        SampleDelete = "sample.delete": "deleted a sample of {target}",
        SampleRead = "sample.read": "read a sample of {target}",
        SampleSave = "sample.save": "downloaded a sample of {target}",
        SampleSaveRaw = "sample.save_raw": "downloaded a sample of {target} unmasked",
        SampleTake = "sample.take": "took a sample of {target}",
        SecretDelete = "secret.delete": "deleted secret {target}",
        SecretPut = "secret.put": "set secret {target}",
        SecretsKeyCreate = "secrets_key.create": "created the secrets key",
        SecretsKeyExport = "secrets_key.export": "exported the secrets key",
        SecretsKeyRotate = "secrets_key.rotate": "rotated the secrets key",
        SessionCreate = "session.create": "signed in",
        SessionDelete = "session.delete": "signed out",
        SessionLink = "session.link": "created a login link",
        SessionRefuse = "session.refuse": "lost access at the identity provider",
        SourceApply = "source.apply": "applied source {target}",
        SourceDelete = "source.delete": "deleted source {target}",
        SourceResume = "source.resume": "resumed source {target}",
        SourceSuspend = "source.suspend": "suspended source {target}",
        TeamDelete = "team.delete": "deleted team {target}",
        TeamPut = "team.put": "saved team {target}",
        TokenCreate = "token.create": "created API token {name}",
        TokenPut = "token.put": "set API token {name}",
        TokenRevoke = "token.revoke": "revoked API token {name}",
        VersionCreate = "version.create": "saved {target}",
    }
    events {
        BackupSave = "backup.save": "A scheduled backup was stored",
        GroupBlock = "group.block": "The new revision of {target} was blocked",
        NodeDown = "node.down": "Node {target} stopped answering",
        NodeUp = "node.up": "Node {target} is back",
        PartExpired = "part.expired": "The temporary part {target} ended",
        PartFailed = "part.failed": "The temporary part {target} failed and was removed",
        RolloutAgentsReverted = "rollout.agents_reverted": "The rollout of {target} reverted agents that lost data",
        RolloutContinued = "rollout.continued": "The rollout of {target} went on, because no queue is stuck any more",
        RolloutFailed = "rollout.failed": "The rollout of {target} was rolled back, but left agents stranded",
        RolloutGatePaused = "rollout.gate_paused": "A gate paused the rollout of {target}",
        RolloutRolledBack = "rollout.rolled_back": "The rollout of {target} was rolled back",
        RolloutStageOpened = "rollout.stage_opened": "The rollout of {target} began a stage",
        RolloutSucceeded = "rollout.succeeded": "The rollout of {target} succeeded",
        RolloutTargetRefused = "rollout.target_refused": "The rollout of {target} will not roll back by itself",
        RolloutTeamStopped = "rollout.team_stopped": "The rollout of {target} was stopped for a team",
    }
}
