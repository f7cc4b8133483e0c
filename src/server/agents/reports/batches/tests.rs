//! Tests of batch size and ordering.

use ampora_fleet::records::Health;
use ampora_time::BootTime;

use super::*;

fn token(id: &str) -> QuotaKey {
    QuotaKey::account(id)
}

fn claim(batcher: &Batcher, agent: u128, token_id: &str) {
    drop(batcher.claim(InstanceUid::from_u128(agent), token(token_id), None, Transport::WebSocket, None));
}

fn add_report(batcher: &Batcher, agent: u128, token_id: &str, ms: u64) {
    let update = AgentUpdate { capabilities: Some(1), ..AgentUpdate::default() };
    batcher.queue.lock().reports.add(
        InstanceUid::from_u128(agent),
        token(token_id),
        update,
        None,
        BootTime::from_ms(ms),
    );
}

fn next_ops(batcher: &Batcher) -> Vec<QueuedOp> {
    batcher.next_batch(BootTime::from_ms(10), false).ops
}

#[test]
fn the_backlog_of_one_token_does_not_delay_another() {
    for has_claims in [false, true] {
        let batcher = Batcher::default();
        for agent in 10..5_000 {
            add_report(&batcher, agent, "greedy", 1);
            if has_claims {
                claim(&batcher, agent + 10_000, "greedy");
            }
        }
        claim(&batcher, 1, "other");
        add_report(&batcher, 2, "other", 2);
        let first_ops = next_ops(&batcher).into_iter().take(10);
        assert_eq!(first_ops.filter(|queued| queued.quota_key == token("other")).count(), 2);
    }
}

#[test]
fn an_agent_that_changes_its_token_does_not_overtake_its_own_operations() {
    let batcher = Batcher::default();
    (10..20).for_each(|agent| claim(&batcher, agent, "old"));
    batcher.release(InstanceUid::from_u128(1), &token("old"), Fence(1), ReleaseReason::Lost, None);
    batcher.release(InstanceUid::from_u128(2), &token("old"), Fence(2), ReleaseReason::Lost, None);
    claim(&batcher, 1, "new");
    add_report(&batcher, 2, "new", 1);
    let quota_keys = Vec::from_iter(next_ops(&batcher).into_iter().map(|queued| queued.quota_key));
    assert_eq!(quota_keys, [vec![token("old"); 12], vec![token("new"); 2]].concat());
    assert!(!batcher.queue.lock().session_ops.has_agent(InstanceUid::from_u128(1)));
}

#[test]
fn a_rename_that_does_not_fit_into_its_entry_is_reported() {
    let batcher = Batcher::default();
    let [old, new] = [1, 2].map(InstanceUid::from_u128);
    drop(batcher.rename(old, new, token("a")));
    let batch = batcher.next_batch(BootTime::from_ms(10), false);
    assert_eq!(super::drive::refused_renames(&batch, &[OpOutcome::TooLarge]), [(old, new)]);
    // Another connection has made the same rename first.
    assert!(super::drive::refused_renames(&batch, &[OpOutcome::NotOwner]).is_empty());
}

#[test]
fn batches_stay_within_the_entry_limits() {
    let batcher = Batcher::default();
    let uid = |n: u16| InstanceUid::from_u128(u128::from(n) + 1);
    for n in 0..2_000 {
        if n % 3 == 0 {
            drop(batcher.rename(uid(n), uid(n + 10_000), token("a")));
        } else {
            drop(batcher.claim(uid(n), token("a"), None, Transport::WebSocket, None));
        }
    }
    let large = || AgentUpdate { components_hash: Some(vec![1; 3_000]), ..AgentUpdate::default() };
    for n in 0..300 {
        let op = report(uid(n), large());
        let mut queue = batcher.queue.lock();
        queue.session_ops.push_back(QueuedOp { op, quota_key: token("a"), outcome_sender: None });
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
        let health = Health::new(true, status, "");
        let update = AgentUpdate { health: Some(health), ..AgentUpdate::default() };
        let mut queue = batcher.queue.lock();
        queue.reports.add(uid, token("a"), update, None, BootTime::from_ms(1_000));
    };
    let next_ops = || batcher.next_batch(BootTime::from_ms(20_000), false).ops;
    add_report(claimed, "before");
    drop(batcher.claim(claimed, token("a"), None, Transport::WebSocket, None));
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
    drop(batcher.claim(claimed, token("a"), None, Transport::WebSocket, None));
    add_report(claimed, "gone");
    assert!(batcher.discard_pending_report(claimed));
    batcher.finish_claim(claimed, || None);
    assert_eq!(next_ops().len(), 1, "the batch should contain only the claim");
    assert_eq!(next_ops().len(), 0);
}

/// Returns how many claims are queued when the next batch may be taken, while one arrives in each of some milliseconds.
async fn gathered(batcher: &Batcher, arrivals: u128) -> usize {
    let arriving = async {
        for agent in 1..=arrivals {
            tokio::time::sleep(Duration::from_millis(1)).await;
            claim(batcher, agent, "a");
        }
        std::future::pending().await
    };
    tokio::select! { biased; () = batcher.gather(&ampora_base::clock::SystemClock) => {}, () = arriving => {} }
    batcher.backlog_len()
}

#[tokio::test(start_paused = true)]
async fn a_batch_waits_for_a_while_if_operations_keep_arriving_and_no_gateway_waits() {
    let with_claim = || {
        let batcher = Batcher::default();
        claim(&batcher, 0, "a");
        batcher
    };
    assert_eq!(gathered(&Batcher::default(), 300).await, 0);
    assert_eq!(gathered(&with_claim(), 10).await, 11);
    assert!((40..70).contains(&gathered(&with_claim(), 300).await));
    let busy = with_claim();
    busy.last_batch_len.store(20, std::sync::atomic::Ordering::Relaxed);
    assert!((110..140).contains(&gathered(&busy, 300).await));
    let of_gateway = with_claim();
    of_gateway.skip_gathering();
    assert_eq!(gathered(&of_gateway, 300).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_busy_node_gathers_reports_for_longer_unless_a_claim_arrives() {
    for (claims_after, expected) in [(None, 46..50), (Some(15), 22..26)] {
        let batcher = Batcher::default();
        batcher.last_batch_len.store(20, std::sync::atomic::Ordering::Relaxed);
        let mut reports = 0;
        let arriving = async {
            loop {
                tokio::time::sleep(Duration::from_millis(10)).await;
                reports += 1;
                let uid = InstanceUid::from_u128(reports);
                batcher.queue.lock().reports.add(uid, token("a"), AgentUpdate::default(), None, BootTime::ZERO);
                if claims_after == Some(reports) {
                    claim(&batcher, 0, "a");
                }
            }
        };
        tokio::select! { biased; () = batcher.gather(&ampora_base::clock::SystemClock) => {}, () = arriving => {} }
        assert!(expected.contains(&reports), "{reports} reports");
    }
}
