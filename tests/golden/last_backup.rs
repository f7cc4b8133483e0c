//! A sample record and proposal for the most recent scheduled backup.

use ampora_fleet::proposal::{NoteBackup, Proposal};
use ampora_fleet::records::LastBackup;
use ampora_time::DeadlineTime;

pub(crate) const RECORD: LastBackup = LastBackup { index: 300, taken_at: DeadlineTime::from_ms(5_000) };

pub(crate) fn proposal() -> Proposal {
    Proposal::NoteBackup(NoteBackup { name: "a.backup".into(), backup: RECORD })
}
