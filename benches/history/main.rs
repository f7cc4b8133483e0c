//! Measures the cost of storing and querying the history of agent events in Postgres.
//!
//! Measures events per second written by the export, compared with plain COPY and with single inserts into the same
//! table. Also measures the size of events, and two kinds of queries on a large table: a page of one agent's history,
//! and a page of the fleet as it was at a past time.
//!
//! Requires an empty database: `history --url postgres:///bench?host=/run/postgresql`.
mod generator;
mod pages;
mod writes;

use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ampora_storage_history::postgres::{Observer, Options, Postgres, ServerRole};
use ampora_time::WallTime;
use clap::Parser;
use serde_json::json;

#[derive(Debug, Parser)]
struct Arguments {
    /// URL of an empty database
    #[arg(long)]
    url: String,
    /// Number of agents
    #[arg(long, default_value_t = 10_000)]
    agents: u64,
    /// Number of events in the table when pages are queried, spread over `--days`
    #[arg(long, default_value_t = 10_000_000)]
    events: u64,
    /// Number of days over which the events are spread
    #[arg(long, default_value_t = 8)]
    days: u64,
    /// Number of rounds for each way of writing
    #[arg(long, default_value_t = 5)]
    rounds: u64,
}

struct Clock(Instant);

impl Observer for Clock {
    fn now(&self) -> Duration {
        self.0.elapsed()
    }

    fn query(&self, _: &'static str, _: ServerRole, _: f64) {}
}

#[expect(clippy::disallowed_methods, reason = "a benchmark needs a clock")]
fn start() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "recent events get partitions of their own")]
fn now() -> anyhow::Result<WallTime> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(WallTime::from_ms(u64::try_from(now.as_millis())?))
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let postgres = Postgres::new(&Options {
        url: arguments.url.clone(),
        read_url: None,
        max_pool_size: 2,
        tls: None,
        observer: Arc::new(Clock(start())),
    })?;
    postgres.migrate().await?;
    let mut connection = postgres.primary().await?;
    let unpooled = writes::connect_unpooled(&arguments.url).await?;
    let write_rates = writes::compare(&mut connection, &unpooled, &arguments).await?;
    let fill_time = writes::fill(&unpooled, &arguments).await?;
    let sizes = writes::sizes(&unpooled).await?;
    let query_times = pages::query_pages(&mut connection, &arguments).await?;
    let results = json!({"written": write_rates, "filled": fill_time, "sizes": sizes, "asked": query_times});
    let text = serde_json::to_string_pretty(&results)?;
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}
