//! Mutants: deliberate bugs that the simulation must detect.
//!
//! They exist only with the feature `mutants`, which release builds never have. Without it, [`is_active`] is a constant
//! `false`.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString, strum::VariantArray)]
#[strum(serialize_all = "kebab-case")]
#[repr(u8)]
pub enum Mutant {
    /// Leases expire by the leader's wall clock.
    WallClock = 1,
    /// A node considers its lease valid for the whole TTL, without the margin for clock drift.
    FullTtl,
    /// An append is acknowledged before it is flushed.
    AckBeforeFlush,
    /// Sessions and leases are accepted under any fence.
    FenceIgnored,
    /// A restart is sent before the Raft log has recorded it as sent.
    RestartBeforeMark,
    /// A batch with an unknown outcome is skipped, and sent again after later batches.
    ReportsOutOfOrder,
    /// Log entries are purged before their changes have been stored on disk.
    PurgeBeyondRows,
    /// A clock that stops during suspend is used as boot time.
    MonotonicTime,
    /// A node serves reads from its local state, without contacting other nodes.
    LocalReads,
    /// A new configuration is offered to all agents at once.
    NoSlowStart,
    /// When the log is replayed at startup, changes to the state of deliveries are skipped.
    ReplaySkips,
    /// Writes take effect regardless of the resource version they expect.
    ResourceVersionIgnored,
    /// A node writes to sockets without checking its lease.
    ActsPastLease,
    /// The holder of a named lease assumes that the lease is valid until the holder is told otherwise.
    HolderSure,
    /// Deliveries that a dead node has sent never reach a final state.
    DeadUnfinished,
    /// When its epoch ends, a node treats its agents as having a pending claim, although it has proposed none.
    AgentForgotten,
    /// The log is never purged.
    LogKept,
    /// A member continues with a log that lacks entries which it has confirmed.
    OldDiskAccepted,
    /// A starting node does not look for another process with its identity.
    CopyAccepted,
    /// Members look for each other only at their last known addresses.
    JoinAddressIgnored,
    /// Every node takes its own clock for cluster time.
    OwnClockTrusted,
    /// The selector of a stage matches every agent.
    StageLeaks,
    /// A paused rollout still makes offers to the agents of its open stages.
    PauseIgnored,
    /// Agents that were sent a version keep it after a gate has rolled it back.
    RollbackKeepsSent,
    /// A node that was declared dead keeps the fences of its agents in its next epoch.
    FenceSurvivesEpoch,
    /// The reports that are held back during a claim are not released when the claim ends.
    ClaimUnsettled,
    /// Agents that an edit moves into a group get its settled revision without a rollout.
    NewcomersAdmitted,
    /// A group that takes the agents of another does not inherit its blocked revisions.
    BlockLeftBehind,
    /// A stage passes after its waiting time although none of its agents works.
    EvidenceIgnored,
    /// A rollback ends without waiting for its agents.
    RollbackEndsEarly,
    /// Canaries that have left are not replaced.
    CanariesNotReplaced,
    /// The preview of a change's effect omits agents that change groups.
    MovesNotAnnounced,
    /// A package is deleted although a group needs it.
    UsedPackageDeleted,
    /// A repeated proposal opens an incident a second time.
    IncidentRepeated,
    /// A group that returns to a revision gives it another number.
    RevisionRenumbered,
    /// A leader that no other node can call goes on leading.
    UnreachableLeaderStays,
    /// A node that does not receive the log still renews its liveness lease.
    LeaseWithoutLog,
    /// A change of the voters counts every node whose liveness lease has not expired yet.
    LeaseTakenForAnswer,
}

#[cfg(feature = "mutants")]
static ACTIVE: std::sync::atomic::AtomicU8 = std::sync::atomic::AtomicU8::new(0);

/// Activates a mutant in this process, in place of the previous one.
#[cfg(feature = "mutants")]
pub fn activate(mutant: Mutant) {
    ACTIVE.store(mutant as u8, std::sync::atomic::Ordering::Relaxed);
}

/// Returns `true` if this mutant is active.
#[cfg(feature = "mutants")]
pub fn is_active(mutant: Mutant) -> bool {
    ACTIVE.load(std::sync::atomic::Ordering::Relaxed) == mutant as u8
}

/// Returns `false`: the feature is off.
#[cfg(not(feature = "mutants"))]
pub const fn is_active(_mutant: Mutant) -> bool {
    false
}
