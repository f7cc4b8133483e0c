//! Compares two fleets of the same size and with the same number of groups: one that an administrator watches without
//! teams, and one that is divided into teams which watch their own parts. Each has a node of its own.

use ampora_api_types::agents::{PUT_LABELS, ServerLabels};
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::groups::PutGroup;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_api_types::teams::{PUT_TEAM, PutTeam};
use ampora_api_types::tokens::{CREATE_TOKEN, NewToken, Role};
use ampora_base::clock::SystemClock;
use ampora_test_kit::{client, requests};
use anyhow::{Context, ensure};
use clap::Args;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::fleet::{agent_record, fill_in_subprocess, sorted_page};
use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Teams {
    /// Number of agents
    #[arg(long, default_value_t = 100_000)]
    agents: usize,
    /// Number of teams, each with one group and one event stream; at most the 900 streams that a node serves
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..=900))]
    teams: u16,
    /// Number of requests of each kind, and of changes of agents
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u16).range(1..))]
    requests: u16,
}

/// The costs in one fleet.
struct Cost {
    first_page_us: f64,
    sorted_page_us: f64,
    summary_us: f64,
    /// The processor time for the changes of agents and their events.
    stream_seconds: f64,
}

pub(super) fn team_name(number: usize) -> String {
    format!("team-{number}")
}

impl Teams {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let (whole, divided) = (self.measure(false).await?, self.measure(true).await?);
        let compare = |cost: fn(&Cost) -> f64| {
            let (administrator, team) = (cost(&whole), cost(&divided));
            json!({"administrator": administrator, "team": team, "ratio": team / administrator})
        };
        Ok(json!({
            "agents": self.agents,
            "teams": self.teams,
            "first_page_median_us": compare(|cost| cost.first_page_us),
            "sorted_page_median_us": compare(|cost| cost.sorted_page_us),
            "summary_median_us": compare(|cost| cost.summary_us),
            "stream_processor_seconds": compare(|cost| cost.stream_seconds),
        }))
    }

    async fn measure(&self, has_teams: bool) -> anyhow::Result<Cost> {
        let server = Server::ampora(None, &[]).await?;
        let mut tokens = Vec::new();
        for number in 0..self.teams.into() {
            tokens.push(create_watcher(&server, number, has_teams).await?);
        }
        let home = server.stop().await?;
        fill_in_subprocess(&home.path().join("data"), self.agents, if has_teams { self.teams.into() } else { 0 })
            .await?;
        let server = Server::with_home(home, None, &[]).await?;
        // The first list request blocks until the node has built its index of agents.
        server.call(sorted_page()).await?;
        let token = tokens.first().context("there is no token")?;
        Ok(Cost {
            first_page_us: self.median_us(&server, token, requests::list_rows().request).await?,
            sorted_page_us: self.median_us(&server, token, sorted_page().request).await?,
            summary_us: self.median_us(&server, token, SHOW_SUMMARY.call().request).await?,
            stream_seconds: self.stream_seconds(&server, &tokens).await?,
        })
    }

    async fn median_us(&self, server: &Server, token: &str, request: Request) -> anyhow::Result<f64> {
        let (client, mut latencies_us) = (client(&server.node()?.admin_url(), token), Vec::new());
        for _ in 0..self.requests {
            let began = SystemClock.micros();
            client.call_once(Call::<IgnoredAny>::from(request.clone()), None).await?;
            latencies_us.push(SystemClock.micros().saturating_sub(began));
        }
        latencies_us.sort_unstable();
        Ok(*latencies_us.get(latencies_us.len() / 2).context("no request was made")? as f64)
    }

    /// Opens one stream for each token, and changes agents of all teams in turn.
    async fn stream_seconds(&self, server: &Server, tokens: &[String]) -> anyhow::Result<f64> {
        let mut streams = JoinSet::new();
        for token in tokens {
            let mut stream = server.subscribe_as(token, "agent.*,summary.*").await?;
            streams.spawn(async move { while let Ok(Some(_)) = stream.chunk().await {} });
        }
        server.wait_until_quiet().await?;
        let (before, labels) = (server.cpu_seconds()?, ServerLabels::from([("changed".to_owned(), "yes".to_owned())]));
        for number in (0..self.agents).take(self.requests.into()) {
            server.call(PUT_LABELS.at([&agent_record(number as u128).uid.to_string()]).body(&labels)).await?;
        }
        server.wait_until_quiet().await?;
        ensure!(streams.try_join_next().is_none(), "a stream has ended");
        Ok(server.cpu_seconds()? - before)
    }
}

/// Creates a group and the token of an administrator, with or without a team. Returns the secret of the token.
async fn create_watcher(server: &Server, number: usize, has_team: bool) -> anyhow::Result<String> {
    let name = team_name(number);
    let team = has_team.then(|| name.as_str().into());
    let selector = if has_team { "*".to_owned() } else { format!("team=t{number}") };
    if has_team {
        server.call(PUT_TEAM.at([&name]).body(&PutTeam::default())).await?;
    }
    server.call(requests::put_group(&name, &PutGroup { team: team.clone(), ..requests::selecting(&selector) })).await?;
    let token = NewToken { owner: None, name, role: Role::Admin, ttl_seconds: None, team };
    server.call(CREATE_TOKEN.call().body(&token)).await?.token.context("the token has no secret")
}
