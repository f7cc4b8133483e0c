//! Tests of batch size and ordering.

use ampora_raft::records::Health;

use super::*;

#[test]
fn batches_stay_within_the_entry_limits() {
    let batches = Batcher::default();
    let uid = |n: u16| InstanceUid::from_u128(u128::from(n) + 1);
    for n in 0..2_000 {
        if n % 3 == 0 {
            drop(batches.rename(uid(n), uid(n + 10_000)));
        } else {
            drop(batches.claim(uid(n), None, (Transport::WebSocket, None)));
        }
    }
    let large = || AgentUpdate {
        components_hash: Some(vec![1; 3_000]),
        ..AgentUpdate::default()
    };
    for n in 0..300 {
        let op = report(uid(n), large());
        let mut queue = batches.queue.lock();
        queue.session_ops.push_back(QueuedOp { op, answer: None });
    }
    let (mut ops, mut batch_count) = (0, 0);
    loop {
        let batch = batches.next_batch(u64::MAX, false).ops;
        if batch.is_empty() {
            break;
        }
        assert!(
            batch
                .iter()
                .map(|queued| rows_of(&queued.op))
                .sum::<usize>()
                <= OPS_PROPOSED_MAX
        );
        let bytes: usize = batch.iter().map(|queued| op_bytes(&queued.op)).sum();
        assert!(bytes <= ENTRY_BYTES_MAX, "{bytes} bytes");
        ops += batch.len();
        batch_count += 1;
    }
    assert_eq!(ops, 2_300);
    assert!(batch_count > 4, "{batch_count} batches");
}

#[test]
fn reports_are_held_while_a_claim_is_pending() {
    let batches = Batcher::new(Epoch(1));
    let (claimed, owned) = (InstanceUid::from_u128(1), InstanceUid::from_u128(2));
    let add_report = |uid, status: &str| {
        let health = Health {
            healthy: true,
            precedes_offer: false,
            status: status.into(),
            last_error: "".into(),
            since_ms: 0,
            body: None,
        };
        let update = AgentUpdate {
            health: Some(health),
            ..AgentUpdate::default()
        };
        let mut queue = batches.queue.lock();
        queue.reports.add(uid, update, None, 1_000);
    };
    let next_ops = || batches.next_batch(20_000, false).ops;
    add_report(claimed, "before");
    drop(batches.claim(claimed, None, (Transport::WebSocket, None)));
    add_report(claimed, "after");
    add_report(owned, "healthy");
    let reports: Vec<_> = next_ops().iter().map(QueuedOp::reporting_agent).collect();
    assert_eq!(reports, [None, Some(owned)]);
    batches.claim_settled(claimed, || None);
    let ops = next_ops();
    let [
        QueuedOp {
            op: SessionOp::Report { update, .. },
            ..
        },
    ] = &ops[..]
    else {
        panic!("{ops:?}");
    };
    let health = update
        .health
        .as_ref()
        .expect("the report should contain health");
    assert_eq!(&*health.status, "after");
    assert!(!batches.discard_pending(claimed));
    drop(batches.claim(claimed, None, (Transport::WebSocket, None)));
    add_report(claimed, "gone");
    assert!(batches.discard_pending(claimed));
    batches.claim_settled(claimed, || None);
    assert_eq!(
        next_ops().len(),
        1,
        "the batch should contain only the claim"
    );
    assert_eq!(next_ops().len(), 0);
}
