//! The names of the states of an agent and of its configuration.

closed_enum! {
    /// Whether an agent can be reached.
    AgentState {
        /// The agent has a valid session.
        Connected = "connected",
        /// The agent has stopped sending messages, or has lost its node and is expected to reconnect.
        Stale = "stale",
        /// The agent has left, or has been stale for too long.
        Disconnected = "disconnected",
    }
}

closed_enum! {
    /// The combined state and health of an agent, ordered from worst to best. These are the values of the filter key
    /// `state`.
    Condition {
        Unhealthy = "unhealthy",
        Stale = "stale",
        Disconnected = "disconnected",
        /// The agent has announced its shutdown with `AgentDisconnect`. The filter `state=disconnected` matches it too.
        Left = "left",
        /// The agent is connected and reports no health.
        Unknown = "unknown",
        Healthy = "healthy",
    }
}

closed_enum! {
    /// Whether an agent runs the configuration of its group, or why it does not. The worst comes first.
    ConfigCondition {
        /// The revision of the group failed or lost data on the agent, which is then offered its rollback target. Or the
        /// rollback failed, or the agent has failed to store the collector.
        Failed = "failed",
        /// The agent is not offered the revision of its group, because that failed on too many agents.
        RevisionBlocked = "revision_blocked",
        /// The agent keeps what it runs, because it lacks a label or a component that its files need, its parts conflict,
        /// or the collector has no file for its platform.
        CannotRender = "cannot_render",
        /// The agent has confirmed the desired revision, but its effective configuration lacks some of its pipelines.
        Diverged = "diverged",
        /// The agent has not confirmed the desired revision yet.
        Applying = "applying",
        /// The agent gets the desired revision once it has stored its collector.
        Downloading = "downloading",
        /// The rollout has not reached the agent yet.
        Waiting = "waiting",
        /// The agent keeps what it runs until an operator starts a rollout, as after a restore.
        Held = "held",
        /// The agent is not connected. It is offered the desired revision when it reconnects.
        Offline = "offline",
        /// The agent does not accept remote configuration.
        RemoteConfigUnsupported = "remote_config_unsupported",
        /// The version of the group is made for another kind of agent, and is not offered to this one.
        WrongKind = "wrong_kind",
        /// The agent was sent the desired revision, but cannot report whether it runs it.
        Unknown = "unknown",
        /// The agent runs the revision of its group.
        Current = "current",
        /// No configuration is assigned to the agent.
        Unmanaged = "unmanaged",
    }
}

closed_enum! {
    /// The state of an agent's configuration. `reason` explains it. These are the values of the filter key
    /// `config_state`.
    ConfigState {
        /// The configuration has failed on the agent, or the agent runs something else.
        Failed = "failed",
        /// Ampora withholds the revision until someone acts.
        Blocked = "blocked",
        /// The agent will get its revision without further action.
        Updating = "updating",
        /// The agent runs its revision.
        UpToDate = "up_to_date",
        /// Ampora does not configure the agent.
        Unmanaged = "unmanaged",
    }
}

impl ConfigCondition {
    /// Returns the state for which this is the reason. An agent that still runs withdrawn files has failed, whatever
    /// its reason is.
    pub fn state(self, keeps_withdrawn_files: bool) -> ConfigState {
        match self {
            _ if keeps_withdrawn_files => ConfigState::Failed,
            Self::Failed | Self::Diverged => ConfigState::Failed,
            Self::RevisionBlocked | Self::CannotRender | Self::Held | Self::WrongKind => ConfigState::Blocked,
            Self::Applying | Self::Downloading | Self::Waiting | Self::Offline => ConfigState::Updating,
            Self::Unknown | Self::Current => ConfigState::UpToDate,
            Self::RemoteConfigUnsupported | Self::Unmanaged => ConfigState::Unmanaged,
        }
    }

    /// Returns `true` if the agent accepts configuration and has not confirmed the desired revision, or has diverged
    /// from it.
    pub fn is_outdated(self) -> bool {
        matches!(self, Self::Failed | Self::Diverged | Self::Applying | Self::Downloading | Self::Offline)
    }
}

named_enum! {
    /// The kind of error that keeps an agent from running its configuration.
    ConfigErrorCode {
        /// The agent lacks a label that its files need.
        MissingLabel = "missing_label",
        /// The group's collector has no file for the platform of the agent.
        NoFile = "no_file",
        /// The agent keeps its own collector, which lacks a component.
        MissingComponent = "missing_component",
        /// The agent's parts conflict, or one of its values is refused.
        InvalidFiles = "invalid_files",
        /// The collector has exited or was not healthy in time, and only its log on the host says why.
        SeeCollectorLog = "see_collector_log",
        /// The agent was reverted because it lost data on the revision of its group. The error says where.
        Reverted = "reverted",
    }
}

closed_enum! {
    /// The status of a configuration that an agent reports.
    ConfigStatus {
        Unset = "unset",
        Applying = "applying",
        Applied = "applied",
        Failed = "failed",
    }
}

closed_enum! {
    /// How an agent is connected.
    Transport {
        WebSocket = "websocket",
        Http = "http",
    }
}
