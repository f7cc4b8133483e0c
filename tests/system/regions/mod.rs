//! Tests of regions: independent clusters that are connected, so that one can query another and start rollouts there.
//!
//! Each cluster is one real process, held in a variable named after its region (`eu`, `us`, `ap`). Network failures are
//! tested in `chaos/field`.

mod flow;
mod grants;
mod hostile;
mod nightly;
mod rollouts;

use std::fmt::Debug;

use ampora_api_types::audit::AuditQuery;
use ampora_api_types::client::{CallError, Reply};
use ampora_api_types::endpoint::Call;
use ampora_api_types::problem::Code;
use ampora_api_types::regions::{ADD_REGION, INVITE_REGION, NewInvitation, NewRegion, Region};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_test_kit::{Agent, Cluster, eventually, is_transient, refusal};
use serde::de::DeserializeOwned;

/// Creates an invitation and returns its token.
fn invite(host: &Cluster, invitation: &NewInvitation) -> String {
    let created = host[1].call(&INVITE_REGION.call().body(invitation));
    assert_eq!(created.cluster_name.is_none(), created.command.unwrap().contains(" NAME "));
    created.token.unwrap()
}

fn add_region(name: &str, token: &str) -> Call<Region, (), NewRegion> {
    ADD_REGION.call().body(&NewRegion { name: name.into(), token: token.to_owned() })
}

/// Creates an invitation on `host`, and uses it to add `host` to `invited` as the region `name`.
pub(crate) fn connect(host: &Cluster, name: &str, invited: &Cluster, invitation: &NewInvitation) {
    invited[1].call(&add_region(name, &invite(host, invitation)));
}

/// Repeats a read until every region has answered in time, which may take several attempts on a busy machine.
fn try_read<R: DeserializeOwned + Send, Q>(cluster: &Cluster, call: &Call<R, Q>) -> Result<Reply<R>, CallError> {
    eventually(&call.request.target(), || {
        Some(cluster[1].attempt(call, None)).filter(|result| match result {
            Ok(reply) => reply.json["incomplete"][0].is_null(),
            Err(error) => !is_transient(error),
        })
    })
}

/// Like [`try_read`], for a read that must succeed.
#[track_caller]
fn read<R: DeserializeOwned + Send, Q>(cluster: &Cluster, call: &Call<R, Q>) -> R {
    try_read(cluster, call).unwrap().body
}

/// Repeats a command until no region is unreachable, then checks that its output contains `expected`.
fn assert_prints(cluster: &Cluster, command: &str, expected: &str) {
    let args: Vec<_> = command.split(' ').collect();
    let printed = eventually(command, || {
        Some(cluster[1].try_run(&args).printed()).filter(|printed| !printed.contains("unreachable"))
    });
    assert!(printed.contains(expected), "{command}: {printed}");
}

#[track_caller]
fn assert_refused<R: Debug>(result: Result<R, CallError>, code: Code, reason: &str) {
    let problem = refusal(result, code);
    assert!(problem.detail.contains(reason), "{problem:?}");
}

/// Returns the actions of an actor in the audit log, newest first, separated by spaces.
fn actions_of(cluster: &Cluster, actor: &str) -> String {
    let records = cluster[1].audit(&AuditQuery { actor: Some(actor.to_owned()), ..AuditQuery::default() });
    Vec::from_iter(records.iter().map(|record| &*record.action)).join(" ")
}

/// Connects one agent for each value of the label `conf`, and waits until all are listed.
fn agents(cluster: &Cluster, labels: &[&str]) -> Vec<Agent> {
    let agents: Vec<_> = labels.iter().map(|label| Agent::connected(label, cluster[1].opamp_addr)).collect();
    cluster[1].call_until(&SHOW_SUMMARY.call(), "all agents", |summary| summary.agents.healthy == labels.len());
    agents
}
