//! The invariant `reads_linearizable`: consistent reads and compare-and-set writes behave as if there were only one
//! copy of the data.
//!
//! Agent groups serve as registers, with the priority as the value. The resource version of a group is the index of the
//! entry that changed it, so every response contains its position in the total order. A general checker would have to
//! search for such an order. Here, a history is linearizable exactly if all responses match the given order:
//! 1. A resource version has only one value.
//! 2. A successful write directly follows the resource version that it expected.
//! 3. If call B starts after call A ends, B's resource version is at least A's. If B is a successful write, it is
//!    greater.
//!
//! A write without a response counts only if another call observes its value. It does not constrain the order.

use std::collections::BTreeMap;

use crate::trace::Trace;

/// An operation on a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// Reads the value.
    Read,
    /// Sets a new value if the register is still at the expected resource version.
    Write {
        /// The expected resource version.
        expected: u64,
    },
    /// A rejected write. It returns the current resource version like a read, but no value.
    Refused,
}

/// A call that has received a response.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The register.
    pub register: u64,
    /// The operation.
    pub op: Op,
    /// When the call began, on the simulator's global clock.
    pub began_us: u64,
    /// When the call ended, on the simulator's global clock.
    pub ended_us: u64,
    /// The resource version that was read or written, or 0 if there was none.
    pub resource_version: u64,
    /// The value of that resource version, if the response contains it.
    pub value: Option<i32>,
}

/// All calls.
#[derive(Debug, Default)]
pub(super) struct Check {
    calls: Vec<Call>,
}

impl Check {
    pub(super) fn record_call(&mut self, call: Call) {
        self.calls.push(call);
    }

    pub(super) fn check_at_end(&self, trace: &Trace) {
        let mut registers: BTreeMap<u64, Vec<Call>> = BTreeMap::new();
        for call in &self.calls {
            registers.entry(call.register).or_default().push(*call);
        }
        for calls in registers.values_mut() {
            check_values(trace, calls);
            check_predecessors(trace, calls);
            check_real_time_order(trace, calls);
        }
    }
}

fn report_violation(trace: &Trace, reason: &str, call: &Call, other: &Call) {
    trace.violation("reads_linearizable", format_args!("{reason}: {call:?} and {other:?}"));
}

fn check_values(trace: &Trace, calls: &[Call]) {
    let mut values: BTreeMap<u64, &Call> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.value.is_some()) {
        let first = *values.entry(call.resource_version).or_insert(call);
        if first.value != call.value {
            report_violation(trace, "a resource version with two values", first, call);
        }
    }
}

/// Checks that no resource version exists between the one that a write expected and the one that it created.
fn check_predecessors(trace: &Trace, calls: &[Call]) {
    let by_resource_version: BTreeMap<u64, &Call> = calls.iter().map(|c| (c.resource_version, c)).collect();
    for call in calls {
        let Op::Write { expected } = call.op else {
            continue;
        };
        if let Some((_, other)) = by_resource_version.range(expected + 1..call.resource_version).next_back() {
            report_violation(trace, "a lost write", call, other);
        }
    }
}

fn check_real_time_order(trace: &Trace, calls: &mut [Call]) {
    calls.sort_by_key(|call| call.began_us);
    let mut ended: Vec<&Call> = calls.iter().collect();
    ended.sort_by_key(|call| call.ended_us);
    let mut ended = ended.into_iter().peekable();
    let mut newest: Option<&Call> = None;
    for call in calls.iter() {
        while let Some(before) = ended.next_if(|before| before.ended_us < call.began_us) {
            if newest.is_none_or(|newest| newest.resource_version < before.resource_version) {
                newest = Some(before);
            }
        }
        let Some(before) = newest else {
            continue;
        };
        let is_write = matches!(call.op, Op::Write { .. });
        if call.resource_version < before.resource_version
            || is_write && call.resource_version == before.resource_version
        {
            report_violation(trace, "an outdated result", call, before);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(op: Op, began_us: u64, ended_us: u64, resource_version: u64, value: i32) -> Call {
        Call { register: 1, op, began_us, ended_us, resource_version, value: Some(value) }
    }

    fn violations(calls: &[Call]) -> usize {
        let trace = Trace::new(None);
        let mut check = Check::default();
        calls.iter().for_each(|call| check.record_call(*call));
        check.check_at_end(&trace);
        trace.violations().len()
    }

    #[test]
    fn a_linearizable_history_is_accepted() {
        let write = Op::Write { expected: 0 };
        assert_eq!(
            violations(&[
                call(write, 0, 10, 5, 1),
                call(Op::Read, 5, 8, 5, 1),
                call(Op::Read, 2, 20, 0, 0),
                call(Op::Write { expected: 5 }, 11, 12, 9, 2),
                call(Op::Read, 13, 14, 9, 2),
            ]),
            0
        );
    }

    #[test]
    fn each_kind_of_violation_is_detected() {
        let write = Op::Write { expected: 0 };
        // a stale read
        assert_eq!(violations(&[call(write, 0, 10, 5, 1), call(Op::Read, 11, 12, 0, 0)]), 1);
        // a lost write
        let lost = [call(write, 0, 10, 5, 1), call(write, 1, 10, 7, 2)];
        assert_eq!(violations(&lost), 1);
        // a resource version with two values
        assert_eq!(violations(&[call(write, 0, 10, 5, 1), call(Op::Read, 1, 12, 5, 3)]), 1);
    }
}
