//! A sample record and proposal for agents that have stopped sending messages.

use ampora_fleet::proposal::{NoteSilence, Proposal, SilenceNote};
use ampora_fleet::records::Silence;
use ampora_ids::Fence;
use ampora_time::WallTime;

use super::proposals::uid;

pub(crate) const SILENCE: Silence =
    Silence { fence: Fence(300), since: WallTime::from_ms(1_700_000_000_000), is_long: true };

pub(crate) fn proposal() -> Proposal {
    Proposal::NoteSilence(NoteSilence {
        notes: vec![(uid(1), SilenceNote::Silent(SILENCE)), (uid(2), SilenceNote::Ended(Fence(301)))],
    })
}
