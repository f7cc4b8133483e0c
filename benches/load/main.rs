//! Load programs: each subcommand runs one measurement against real server processes.
//!
//! Every result is a ratio or a difference within one run on one machine. The results are printed as JSON.

mod assign;
mod callers;
mod churn;
mod cluster;
mod collector;
mod commits;
mod credentials;
mod downloads;
mod events;
mod failover;
mod fleet;
mod flood;
mod flow;
mod full_sample;
mod heartbeats;
mod idle;
mod incidents;
mod latest_state;
mod nodes;
mod old_api;
mod operator;
mod parts;
mod policies;
mod probe;
mod process;
mod replay;
mod returning;
mod rolling;
mod scale;
mod shares;
mod storm;
mod supervisors;
mod taps;
mod teams;
mod throughput;

use std::io::Write;
use std::path::PathBuf;

use clap::{Parser, Subcommand};

/// Load programs for Ampora. Build with `--release`.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    benchmark: Benchmark,
    /// Use the REST API of version 0.4.0, to measure that version with `nodes`, `commits` or `scale`
    #[arg(long, global = true)]
    old_api: bool,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Measures the memory, processor time and time to connect of idle agents.
    Idle(idle::Idle),
    /// How many messages are answered per second of processor time, compared with a plain echo server and a server
    /// based on opamp-go?
    Throughput(throughput::Throughput),
    /// What do a cold start and one new configuration for all agents cost, and how long do they take?
    Assign(assign::Assign),
    /// Measures one node with very many agents: a cold start, a rollout, queries, and a restart after a crash.
    Scale(scale::Scale),
    /// Kills the leader of three nodes during a rollout, adds a node, and restores a backup. Fails if the leader
    /// changes at another time, or if the API stops answering.
    Failover(failover::Failover),
    /// Measures a single change in a cluster of three, and the time without changes after the leader is killed.
    Commits(commits::Commits),
    /// Measures how soon the table `agent_latest` is correct again after Postgres has lost commits.
    LatestState(latest_state::LatestState),
    /// Compares the cost of a rollout of parts and labels with that of one plain file.
    Parts(parts::Parts),
    /// Measures what policies add to a change, and the cost of applying an unchanged directory.
    Policies(policies::Policies),
    /// How long does it take to request the full state of all agents after the server was killed?
    Returning(returning::Returning),
    /// Measures the cost of misbehaving clients and their effect on other agents.
    Storm(storm::Storm),
    /// Measures pages, dry runs and writes in a large fleet, and the size of an agent record.
    Fleet(fleet::FleetSizes),
    /// How many events are delivered per second of processor time, and how soon on another node?
    Events(events::EventLoad),
    /// Compares the cost of a team's list, summary and event stream with that of an administrator's without teams.
    Teams(teams::Teams),
    /// Measures the heartbeats of quiet teams and the memory of the node, while one team floods every intake.
    Shares(shares::Shares),
    /// Measures one team's changes and the memory of the node, while another sends costly policies, dry runs and replays.
    Callers(callers::Callers),
    /// Compares a fleet whose agents keep being replaced with one whose agents stay.
    Churn(churn::Churn),
    /// Counts the incidents of a quiet fleet and of an outage, and measures `/incidents` and `/timeline`.
    Incidents(incidents::Incidents),
    /// Compares the cost of agents with a secret or certificate of their own with that of agents that share a token.
    Credentials(credentials::Credentials),
    /// Measures the cost of agents that export their own metrics, and the time that `GET /flow` takes.
    Flow(flow::Flow),
    /// Compares a replay through two revisions with one start and run of the collector.
    Replay(replay::Replay),
    /// Measures the processor time that standing taps and counters cost a collector.
    Taps(taps::Taps),
    /// Measures heartbeats and memory while a node serves 200 downloads.
    Downloads(downloads::Downloads),
    /// Compares the memory, the processor time and the restarts of `ampora-supervisor` with those of the stock one.
    Supervisors(supervisors::Supervisors),
    /// Measures clusters of different sizes under the same load.
    Nodes(nodes::ClusterSizes),
    /// Upgrades three nodes one by one under load. Fails if operators or agents notice.
    Upgrade(rolling::Upgrade),
    /// Replaces three nodes one by one with empty ones under load. Fails if operators or agents notice.
    Replace(rolling::Replace),
    /// Write agents into the data directory of a stopped node. Used by `fleet` and `teams`.
    #[command(hide = true)]
    Fill(fleet::Fill),
}

fn main() -> anyhow::Result<()> {
    // A replay starts this program again, to become its collector.
    let failed_launch = ampora_replay::sandbox::launch_if_asked(&Vec::from_iter(std::env::args_os()));
    failed_launch.map_or_else(measure, |error| Err(error.into()))
}

#[tokio::main]
async fn measure() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    if arguments.old_api {
        old_api::enable();
    }
    let results = match arguments.benchmark {
        Benchmark::Idle(idle) => idle.run().await?,
        Benchmark::Throughput(throughput) => throughput.run().await?,
        Benchmark::Assign(assign) => assign.run().await?,
        Benchmark::Scale(scale) => scale.run().await?,
        Benchmark::Failover(failover) => failover.run().await?,
        Benchmark::Commits(commits) => commits.run().await?,
        Benchmark::LatestState(latest_state) => latest_state.run().await?,
        Benchmark::Parts(parts) => parts.run().await?,
        Benchmark::Policies(policies) => policies.run().await?,
        Benchmark::Returning(returning) => returning.run().await?,
        Benchmark::Storm(storm) => storm.run().await?,
        Benchmark::Fleet(fleet) => fleet.run().await?,
        Benchmark::Events(events) => events.run().await?,
        Benchmark::Teams(teams) => teams.run().await?,
        Benchmark::Shares(shares) => shares.run().await?,
        Benchmark::Callers(callers) => callers.run().await?,
        Benchmark::Churn(churn) => churn.run().await?,
        Benchmark::Incidents(incidents) => incidents.run().await?,
        Benchmark::Credentials(credentials) => credentials.run().await?,
        Benchmark::Flow(flow) => flow.run().await?,
        Benchmark::Replay(replay) => replay.run().await?,
        Benchmark::Taps(taps) => taps.run().await?,
        Benchmark::Downloads(downloads) => downloads.run().await?,
        Benchmark::Supervisors(supervisors) => supervisors.run().await?,
        Benchmark::Nodes(sizes) => sizes.run().await?,
        Benchmark::Upgrade(upgrade) => upgrade.run().await?,
        Benchmark::Replace(replace) => replace.run().await?,
        Benchmark::Fill(fill) => fill.run()?,
    };
    let text = serde_json::to_string_pretty(&results)?;
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}

/// Returns the path of a program in the same directory, where cargo puts all of them.
fn sibling_program(name: &str) -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe()?;
    Ok(own.with_file_name(name))
}
