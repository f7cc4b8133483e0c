//! Maps each mutant (a deliberately injected bug) to the invariants that must detect it.
//!
//! Any violation shows that something is wrong. Only a violation of the expected invariant proves that this invariant's
//! check works.

use ampora_fleet::mutants::Mutant;

/// Returns the invariant that must detect the bug, or two invariants if either may detect it first.
///
/// The list is empty for a bug that needs previews of changes, or groups with different plans. The simulation skips
/// those, because the model in `src/domain/rollouts` detects them.
pub fn expected(mutant: Mutant) -> &'static [&'static str] {
    match mutant {
        Mutant::WallClock | Mutant::FullTtl | Mutant::MonotonicTime => &["no_early_expiry"],
        Mutant::AckBeforeFlush | Mutant::PurgeBeyondRows => &["acked_survives"],
        Mutant::FenceIgnored => &["one_owner", "one_holder"],
        Mutant::RestartBeforeMark => &["terminal_once"],
        Mutant::ReportsOutOfOrder => &["reports_in_order"],
        Mutant::LocalReads | Mutant::ResourceVersionIgnored => &["reads_linearizable"],
        Mutant::NoSlowStart => &["bad_change_contained"],
        Mutant::ReplaySkips => &["replicas_agree"],
        Mutant::ActsPastLease | Mutant::FenceSurvivesEpoch => &["one_owner"],
        Mutant::HolderSure => &["one_holder"],
        Mutant::DeadUnfinished | Mutant::AgentForgotten | Mutant::ClaimUnsettled => &["liveness"],
        Mutant::LogKept => &["bounded"],
        Mutant::OldDiskAccepted => &["confirmed_kept"],
        Mutant::CopyAccepted => &["one_process"],
        Mutant::JoinAddressIgnored => &["members_reconnect"],
        Mutant::OwnClockTrusted => &["one_time"],
        Mutant::StageLeaks => &["stage_contained"],
        Mutant::PauseIgnored => &["paused_means_paused"],
        Mutant::RollbackKeepsSent | Mutant::RollbackEndsEarly => &["rollback_reaches_all"],
        Mutant::EvidenceIgnored => &["stage_needs_evidence"],
        Mutant::BlockLeftBehind => &["block_holds"],
        Mutant::CanariesNotReplaced => &["good_revision_completes"],
        Mutant::UsedPackageDeleted => &["package_kept"],
        Mutant::IncidentRepeated => &["incident_once"],
        Mutant::RevisionRenumbered => &["one_number"],
        Mutant::UnreachableLeaderStays | Mutant::LeaseTakenForAnswer => &["majority_works"],
        Mutant::LeaseWithoutLog => &["minority_yields"],
        Mutant::MovesNotAnnounced | Mutant::NewcomersAdmitted => &[],
    }
}

/// Returns the first violation that detects the bug as expected. `violations` contains one violation per line.
pub fn detection(mutant: Mutant, violations: &str) -> Option<&str> {
    violations.lines().find(|line| line.split(": ").nth(1).is_some_and(|name| expected(mutant).contains(&name)))
}

#[cfg(test)]
mod tests {
    use strum::VariantArray;

    use super::*;

    /// Each invariant has a mutant that no other invariant is expected to detect.
    #[test]
    fn each_invariant_has_a_dedicated_mutant() {
        for name in [
            "replicas_agree",
            "acked_survives",
            "one_owner",
            "one_holder",
            "terminal_once",
            "no_early_expiry",
            "reads_linearizable",
            "bounded",
            "liveness",
            "reports_in_order",
            "bad_change_contained",
            "confirmed_kept",
            "one_process",
            "members_reconnect",
            "one_time",
            "stage_contained",
            "paused_means_paused",
            "rollback_reaches_all",
            "stage_needs_evidence",
            "block_holds",
            "good_revision_completes",
            "package_kept",
            "incident_once",
            "one_number",
            "majority_works",
            "minority_yields",
        ] {
            let mut mutants = Mutant::VARIANTS.iter();
            assert!(mutants.any(|mutant| expected(*mutant) == [name]), "{name}");
        }
    }

    #[test]
    fn an_unexpected_violation_does_not_count() {
        let mutant = Mutant::AckBeforeFlush;
        let expected = "seed 3: acked_survives: entry 7";
        assert_eq!(detection(mutant, expected), Some(expected));
        assert_eq!(detection(mutant, &format!("seed 3: starts: x\n{expected}\n")), Some(expected));
        assert_eq!(detection(mutant, "seed 3: log: acked_survives: no\n"), None);
    }
}
