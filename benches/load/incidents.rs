//! Counts the incidents of a quiet fleet and of an outage of all agents, and measures the lists that show them.

use std::time::Duration;

use ampora_api_types::endpoint::Request;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::incidents::{IncidentQuery, LIST_INCIDENTS};
use ampora_api_types::timeline::{LIST_TIMELINE, TimelineQuery};
use ampora_test_kit::requests;
use clap::Args;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::process::Server;
use super::shares::{Quiet, SLOTS, add_team};
use super::teams::team_name;

/// The time for which each state of the fleet lasts. It exceeds the time after which lost agents are an incident.
const PHASE: Duration = Duration::from_secs(70);

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Incidents {
    /// Number of agents of each team
    #[arg(long, default_value_t = 1000)]
    agents: u16,
    /// Number of teams, each with ten groups
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=100))]
    teams: u16,
}

impl Incidents {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let server = Server::ampora(None, &["opamp.auth=token"]).await?;
        let mut joining = Vec::new();
        for number in 0..self.teams {
            let team = team_name(number.into());
            let token = add_team(&server, &team, 1).await?.concat();
            for slot in 0..SLOTS {
                let (team, name) = (Some(team.as_str().into()), format!("{team}-{slot}"));
                let group =
                    PutGroup { team, silence_after_seconds: Some(30), ..requests::selecting(&format!("slot={slot}")) };
                server.call(requests::put_group(&name, &group)).await?;
            }
            let uids = (1..=self.agents).map(|agent| u128::from(number) << 32 | u128::from(agent)).collect();
            joining.push(Quiet::join(server.agents_address()?, token, uids));
        }
        let mut fleet = try_join_all(joining).await?;
        try_join_all(fleet.iter_mut().map(|socket| socket.beat(Duration::from_secs(30), 0.0, PHASE))).await?;
        let quiet = measure(&server).await?;
        drop(fleet);
        tokio::time::sleep(PHASE).await;
        let (agents, groups) = (u32::from(self.agents) * u32::from(self.teams), SLOTS * u128::from(self.teams));
        Ok(json!({"agents": agents, "groups": groups, "quiet": quiet, "outage": measure(&server).await?}))
    }
}

async fn measure(server: &Server) -> anyhow::Result<Value> {
    let all = IncidentQuery { state: Some("all".into()), limit: Some("1000".into()), ..IncidentQuery::default() };
    let of_group = TimelineQuery { group: Some(format!("{}-0", team_name(0))), ..TimelineQuery::default() };
    let p95_us = async |request: Request| anyhow::Ok(server.time_request(200, |_| request.clone()).await?[1]);
    Ok(json!({
        "incidents": server.call(LIST_INCIDENTS.call().query(&all)).await?.items.len(),
        "incidents_p95_us": p95_us(LIST_INCIDENTS.call().request).await?,
        "timeline_p95_us": p95_us(LIST_TIMELINE.call().request).await?,
        "timeline_of_group_p95_us": p95_us(LIST_TIMELINE.call().query(&of_group).request).await?,
    }))
}
