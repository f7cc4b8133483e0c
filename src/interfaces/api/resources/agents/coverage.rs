//! Presents what an answer from history may lack.

use ampora_api_types::agents::{Coverage, GapReason, HistoryGap};
use ampora_fleet::records::{self, GapCause};
use ampora_history::gaps::{self, MissingSource};
use ampora_time::timestamp::rfc3339;

use crate::Api;

/// Returns the coverage as the caller may see it.
pub(crate) fn present(api: &Api, coverage: &gaps::Coverage) -> Coverage {
    // The numbers concern the agents of all teams.
    let as_visible = |gap: &records::HistoryGap| match api.team() {
        Some(_) => records::HistoryGap { events: None, ..*gap },
        None => *gap,
    };
    let lost = coverage.gaps.iter().map(as_visible).map(lost);
    let unavailable = coverage.missing_sources.iter().copied().map(unavailable);
    Coverage { complete_since: coverage.complete_since.map(rfc3339), gaps: unavailable.chain(lost).collect() }
}

fn unavailable(source: MissingSource) -> HistoryGap {
    let why = match source {
        MissingSource::Node(node) => format!("node {node} has not answered"),
        MissingSource::Postgres => "Postgres has not answered".to_owned(),
        MissingSource::Primary => "only a replica of Postgres has answered, which may be behind".to_owned(),
        MissingSource::UnfinishedRestore => "Postgres is being restored".to_owned(),
    };
    let text = format!("events of agents may be missing, because {why}");
    HistoryGap { since: None, until: None, reason: GapReason::Unavailable, events: None, text }
}

fn lost(gap: records::HistoryGap) -> HistoryGap {
    let (reason, why) = match gap.cause {
        GapCause::Overload => (GapReason::Overload, "a node could not write them in time"),
        GapCause::NoSpace => (GapReason::NoSpace, "a node had no space for them"),
        GapCause::Damage => (GapReason::Damage, "the files of a node were unwritable, damaged or missing"),
        GapCause::DatabaseWentBack => (GapReason::DatabaseWentBack, "Postgres went back to an earlier state"),
        GapCause::NodeRemoved => (GapReason::NodeRemoved, "the node that stored them was removed"),
    };
    let since = (!gap.since.is_zero()).then(|| rfc3339(gap.since));
    let until = rfc3339(gap.until);
    let period =
        since.as_ref().map_or_else(|| format!("before {until}"), |since| format!("between {since} and {until}"));
    let number = gap.events.map(|events| format!(" ({events} in all)")).unwrap_or_default();
    let text = format!("some events of agents {period} are lost{number}, because {why}");
    HistoryGap { since, until: Some(until), reason, events: gap.events, text }
}
