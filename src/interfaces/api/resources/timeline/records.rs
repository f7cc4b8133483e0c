//! Reads the audit records for the timeline, newest first.

use std::sync::Arc;

use ampora_fleet::records::AuditRecord;
use ampora_fleet::state::Fleet;
use ampora_time::WallTime;

use super::SKEW_MS;
use crate::Api;
use crate::resources::audit::{RECORDS_PER_READ, SCANNED_MAX, read_rows};

/// Returns the sequence number of the last audit record before `time`, by binary search. The search covers the records
/// of all teams, even if the caller has a team.
pub(super) async fn last_before(api: &Api, fleet: &Fleet, time: WallTime) -> u64 {
    let mut low = fleet.audit().first.saturating_sub(1);
    let mut high = fleet.audit().last;
    if time >= api.backend.now().wall_time {
        return high;
    }
    while low < high {
        let middle = high - (high - low) / 2;
        if api.audit_time(middle).await.is_some_and(|at| at >= time) {
            high = middle - 1;
        } else {
            low = middle;
        }
    }
    high
}

/// Returns `true` if a record that the caller may read mentions the group `name`, or if the scan limit is reached
/// before that can be ruled out.
pub(super) async fn may_name_group(api: &Api, fleet: &Fleet, name: &str) -> bool {
    let mut reader = AuditReader::new(api, fleet, WallTime::ZERO);
    let mut seq = fleet.audit().last;
    loop {
        match reader.peek(&mut seq).await {
            Next::Record(record) if record.subject.groups.iter().any(|group| **group == *name) => return true,
            Next::Record(record) => seq = record.seq - 1,
            Next::End => return false,
            Next::ScanLimitReached => return true,
        }
    }
}

/// The result of [`AuditReader::peek`].
pub(super) enum Next {
    Record(Arc<AuditRecord>),
    /// No older record is in the range of time.
    End,
    /// The request has reached its limit of scanned records.
    ScanLimitReached,
}

/// Reads the audit records backwards, in batches.
pub(super) struct AuditReader<'a> {
    api: &'a Api,
    /// The sequence number of the oldest stored record.
    first: u64,
    since: WallTime,
    /// The readable records of the last batch, oldest first.
    batch: Vec<Arc<AuditRecord>>,
    /// The lowest number that the last batch covers.
    batch_start: u64,
    scanned_count: u64,
}

impl<'a> AuditReader<'a> {
    pub(super) fn new(api: &'a Api, fleet: &Fleet, since: WallTime) -> Self {
        Self {
            api,
            first: fleet.audit().first.max(1),
            since,
            batch: Vec::new(),
            batch_start: u64::MAX,
            scanned_count: 0,
        }
    }

    /// Returns the newest readable record up to `seq`, and lowers `seq` to its number. At the end, `seq` becomes 0.
    pub(super) async fn peek(&mut self, seq: &mut u64) -> Next {
        loop {
            while self.batch.pop_if(|record| record.seq > *seq).is_some() {}
            if let Some(record) = self.batch.last() {
                if record.at + SKEW_MS < self.since {
                    *seq = 0;
                    return Next::End;
                }
                *seq = record.seq;
                return Next::Record(Arc::clone(record));
            }
            *seq = (*seq).min(self.batch_start.saturating_sub(1));
            if *seq < self.first {
                *seq = 0;
                return Next::End;
            }
            if self.scanned_count >= SCANNED_MAX {
                return Next::ScanLimitReached;
            }
            self.batch_start = seq.saturating_sub(RECORDS_PER_READ - 1).max(self.first);
            let rows = read_rows(self.api, self.batch_start, *seq).await;
            self.batch = rows.into_iter().filter_map(|read| read.row.ok().flatten()).collect();
            self.scanned_count += RECORDS_PER_READ;
        }
    }
}
