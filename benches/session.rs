//! Measures how many heartbeats one core can answer, from decoding to encoding, without socket I/O.
//!
//! The budget is 1 µs per heartbeat. 100 000 agents send 3 333 heartbeats per second. Within this budget, answering
//! them costs far less than the socket I/O.

use ampora_hotpath::session::Heartbeats;
use criterion::{BatchSize, Criterion, Throughput};

const HEARTBEATS: u64 = 10_000;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let mut group = criterion.benchmark_group("session");
    group.throughput(Throughput::Elements(HEARTBEATS));
    group.bench_function("heartbeat", |bencher| {
        bencher.iter_batched_ref(
            || Heartbeats::new(HEARTBEATS),
            |heartbeats| heartbeats.run(HEARTBEATS),
            BatchSize::PerIteration,
        );
    });
    group.finish();
    criterion.final_summary();
}
