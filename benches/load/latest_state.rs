//! Measures how long the table `agent_latest` is wrong after Postgres has gone back.
//!
//! First a standby takes over that has missed a change of every agent's configuration, and then an empty database.

use ampora_base::clock::SystemClock;
use ampora_base::observability::names;
use ampora_test_kit::Output;
use ampora_test_kit::postgres::{self, Listen, MovingAddress, Version};
use anyhow::ensure;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::{assign_to_all, start_idle_agents};
use super::process::Server;
use super::scale::{LONG_WAIT, LargeFleet, wait_for_count};

/// Selects the number of agents, and a checksum of their connections, descriptions, health and configurations. A condition follows.
const CHECKSUM: &str = "\
SELECT count(*), sum(hashtext(concat_ws(' ', instance_uid, kind = 'disconnected', state #> '{description,body}',
    state #> '{health,body,healthy}', state #> '{config_status,body,hash}', state #> '{config_status,body,status}',
    state #> '{effective_config,body,hash}')))
FROM agent_latest WHERE ";

/// Selects the rows that are corrected last. Polling the whole table would take half of the machine from the correction.
const LAST_ROWS: &str = "instance_uid IN (SELECT instance_uid FROM agent_latest ORDER BY 1 DESC LIMIT 10)";
const ALL_ROWS: &str = "true";

/// The checksums of a correct table.
struct Checksums {
    last_rows: String,
    all_rows: String,
}

impl Checksums {
    fn of(server: &postgres::Server) -> Self {
        Self { last_rows: checksum(server, LAST_ROWS), all_rows: checksum(server, ALL_ROWS) }
    }

    fn agree_with(&self, server: &postgres::Server) -> bool {
        checksum(server, LAST_ROWS) == self.last_rows && checksum(server, ALL_ROWS) == self.all_rows
    }
}

fn checksum(server: &postgres::Server, condition: &str) -> String {
    server.sql(MovingAddress::DATABASE, &format!("{CHECKSUM}{condition}"))
}

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct LatestState {
    #[command(flatten)]
    fleet: LargeFleet,
}

impl LatestState {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let agents = self.fleet.agents;
        let primary = postgres::Server::start(Version::Distribution, Listen::Socket, &[]);
        let address = MovingAddress::of(&primary);
        let mut settings = self.fleet.settings();
        settings.push(format!("postgres.url={}", address.url));
        let settings = Vec::from_iter(settings.iter().map(String::as_str));
        let node = Server::with_program(&self.fleet.program()?, tempfile::tempdir()?, None, &settings).await?;
        let fleet = start_idle_agents(vec![node.agents.clone()], agents, self.fleet.per_socket()).await?;
        wait_for_count(&node, "/agents/healthy", agents).await?;
        wait_for_empty_spool(&node).await?;
        let standby = primary.replica(Listen::Socket);
        standby.stop();

        assign_to_all(&node).await?;
        wait_for_count(&node, "/config_reasons/current", agents).await?;
        wait_for_empty_spool(&node).await?;
        let expected = Checksums::of(&primary);
        primary.kill();
        standby.start_again();
        standby.promote();
        let after_failover = measure_correction(&node, &address, &standby, &expected).await?;

        standby.kill();
        let empty = postgres::Server::start(Version::Distribution, Listen::Socket, &[]);
        let mut migrate = node.node()?.command();
        migrate.args(["cluster", "migrate"]).env("AMPORA_POSTGRES__URL", empty.url(MovingAddress::DATABASE));
        Output::of(&mut migrate).succeeded();
        let in_empty_database = measure_correction(&node, &address, &empty, &expected).await?;
        fleet.stop().await;
        Ok(json!({"agents": agents, "after_failover": after_failover, "in_empty_database": in_empty_database}))
    }
}

/// Waits until only Postgres has the node's events.
async fn wait_for_empty_spool(node: &Server) -> anyhow::Result<()> {
    node.wait_until_quiet().await?;
    let is_empty = async || node.metric(names::HISTORY_SPOOL_BYTES).await.is_ok_and(|bytes| bytes < 1.0);
    Ok(LONG_WAIT.until_async("an empty spool", is_empty).await?)
}

/// Moves the address to `server`, and waits until its table has the expected checksum.
async fn measure_correction(
    node: &Server,
    address: &MovingAddress,
    server: &postgres::Server,
    expected: &Checksums,
) -> anyhow::Result<Value> {
    ensure!(!expected.agree_with(server), "the table needs no correction");
    let cpu_before = node.cpu_seconds()?;
    let began_us = SystemClock.micros();
    address.move_to(server);
    LONG_WAIT.until_async("a correct table", async || expected.agree_with(server)).await?;
    Ok(json!({
        "corrected_ms": SystemClock.elapsed(began_us).as_millis(),
        "processor_seconds": node.cpu_seconds()? - cpu_before,
    }))
}
