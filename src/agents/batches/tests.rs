//! Tests of batch size and ordering.

use ampora_raft::records::Health;
use ampora_time::{BootTime, WallTime};

use super::*;

#[test]
fn batches_stay_within_the_entry_limits() {
    let batcher = Batcher::default();
    let uid = |n: u16| InstanceUid::from_u128(u128::from(n) + 1);
    for n in 0..2_000 {
        if n % 3 == 0 {
            drop(batcher.rename(uid(n), uid(n + 10_000)));
        } else {
            drop(batcher.claim(uid(n), None, (Transport::WebSocket, None)));
        }
    }
    let large = || AgentUpdate { components_hash: Some(vec![1; 3_000]), ..AgentUpdate::default() };
    for n in 0..300 {
        let op = report(uid(n), large());
        let mut queue = batcher.queue.lock();
        queue.session_ops.push_back(QueuedOp { op, outcome_sender: None });
    }
    let (mut op_count, mut batch_count) = (0, 0);
    loop {
        let batch = batcher.next_batch(BootTime::MAX, false).ops;
        if batch.is_empty() {
            break;
        }
        assert!(batch.iter().map(|queued| rows_of(&queued.op)).sum::<usize>() <= OPS_PROPOSED_MAX);
        let bytes: usize = batch.iter().map(|queued| encoded_bytes(&queued.op)).sum();
        assert!(bytes <= ENTRY_BYTES_MAX, "{bytes} bytes");
        op_count += batch.len();
        batch_count += 1;
    }
    assert_eq!(op_count, 2_300);
    assert!(batch_count > 4, "{batch_count} batches");
}

#[test]
fn reports_are_held_while_a_claim_is_pending() {
    let batcher = Batcher::new(Epoch(1));
    let (claimed, owned) = (InstanceUid::from_u128(1), InstanceUid::from_u128(2));
    let add_report = |uid, status: &str| {
        let health =
            Health { healthy: true, status: status.into(), last_error: "".into(), since: WallTime::ZERO, body: None };
        let update = AgentUpdate { health: Some(health), ..AgentUpdate::default() };
        let mut queue = batcher.queue.lock();
        queue.reports.add(uid, update, None, BootTime::from_ms(1_000));
    };
    let next_ops = || batcher.next_batch(BootTime::from_ms(20_000), false).ops;
    add_report(claimed, "before");
    drop(batcher.claim(claimed, None, (Transport::WebSocket, None)));
    add_report(claimed, "after");
    add_report(owned, "healthy");
    let reporters: Vec<_> = next_ops().iter().map(QueuedOp::reporting_agent).collect();
    assert_eq!(reporters, [None, Some(owned)]);
    batcher.finish_claim(claimed, || None);
    let ops = next_ops();
    let [QueuedOp { op: SessionOp::Report { update, .. }, .. }] = &ops[..] else {
        panic!("{ops:?}");
    };
    let health = update.health.as_ref().unwrap();
    assert_eq!(&*health.status, "after");
    assert!(!batcher.discard_pending_report(claimed));
    drop(batcher.claim(claimed, None, (Transport::WebSocket, None)));
    add_report(claimed, "gone");
    assert!(batcher.discard_pending_report(claimed));
    batcher.finish_claim(claimed, || None);
    assert_eq!(next_ops().len(), 1, "the batch should contain only the claim");
    assert_eq!(next_ops().len(), 0);
}
