//! `TrimAudit`: removes the oldest audit records, in steps. The rest of the chain does not change.

use super::Fleet;
use super::context::Context;
use super::limits::AUDIT_TRIM_MAX;
use crate::outcome::Outcome;
use crate::rows::RowKey;

impl Fleet {
    /// Removes `count` records, starting with `first`. Does nothing if they have already been removed.
    pub(super) fn trim_audit(&mut self, cx: &mut Context<'_>, first: u64, count: u16) -> Outcome {
        let mut head = (*self.audit).clone();
        if head.last == 0 || head.first != first {
            return Outcome::Done;
        }
        let stored_count = (head.last + 1).saturating_sub(first);
        let count = u64::from(count.min(AUDIT_TRIM_MAX)).min(stored_count);
        if count == 0 {
            return Outcome::Done;
        }
        for seq in first..first + count {
            cx.put(RowKey::Audit(seq), None);
        }
        head.first += count;
        self.put_audit_head(cx, head);
        Outcome::Done
    }
}
