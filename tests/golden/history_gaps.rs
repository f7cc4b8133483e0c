//! Samples of the gaps of history, with every cause.

use ampora_fleet::proposal::{NoteHistoryGap, Proposal};
use ampora_fleet::records::{GapCause, HistoryGap, HistoryGaps};
use ampora_time::WallTime;

const GAP: HistoryGap = HistoryGap {
    cause: GapCause::Overload,
    since: WallTime::from_ms(5_000),
    until: WallTime::from_ms(6_000),
    events: Some(300),
};

pub(crate) fn record() -> HistoryGaps {
    let mut gaps = HistoryGaps::default();
    gaps.add(GAP);
    for cause in [GapCause::NoSpace, GapCause::Damage, GapCause::DatabaseWentBack, GapCause::NodeRemoved] {
        gaps.add(HistoryGap { cause, events: None, ..GAP });
    }
    gaps
}

pub(crate) fn proposal() -> Proposal {
    Proposal::NoteHistoryGap(NoteHistoryGap { gap: GAP })
}
