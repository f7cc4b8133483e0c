//! Measures how many agent reports one core can apply to the fleet (the replicated state) while a snapshot of the
//! previous state is still in use.
//!
//! The budget is 5 µs per report. A node may propose 2 000 reports per second, which then take 1 % of a core.

use ampora_hotpath::apply::Reports;
use criterion::{BatchSize, Criterion, Throughput};

const BATCHES: u64 = 200;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let mut group = criterion.benchmark_group("apply");
    group.throughput(Throughput::Elements(BATCHES * Reports::PER_BATCH));
    group.bench_function("report", |bencher| {
        bencher.iter_batched_ref(|| Reports::new(BATCHES), |reports| reports.run(BATCHES), BatchSize::PerIteration);
    });
    group.finish();
    criterion.final_summary();
}
