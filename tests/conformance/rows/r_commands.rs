//! R. The restart command is sent only to agents that accept it, in a message of its own, and at most once.

use ampora_proto::wire::{RemoteConfigStatuses, ServerToAgent};

use crate::agent::{Agent, BOTH, Via};
use crate::deadline::until;
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(239, "MUST", "A restart is sent only to agents that accept it.", c_239_restart_requires_the_capability),
    row!(240, "must", "A message with a command has no other parts.", c_240_command_has_no_other_parts),
    row!(
        241,
        "derived",
        "Over plain HTTP, the command is sent first, and the offer with the next poll.",
        c_241_command_before_offer
    ),
    row!(242, "derived", "A restart is delivered at most once, regardless of later failures.", c_242_at_most_once),
    row!(243, "derived", "Later reports show the result of a restart.", c_243_result_is_observed),
    row!(
        244,
        "MUST",
        "A command is never sent to an agent that has withdrawn the capability.",
        c_244_withdrawn_capability
    ),
];

/// Requests a restart of the agent. Returns the path of the dispatch.
fn restart(server: &Server, agent: &Agent<'_>) -> String {
    let dispatch = server.dispatch("restart", agent.uid).expect_status(202);
    format!("/dispatches/{}", dispatch["id"].as_str().unwrap())
}

fn expect_restart(agent: &mut Agent<'_>) {
    let message = agent.next_matching("the command", |message| message.command.is_some());
    assert_eq!(message.command.expect("a command").r#type, 0, "restart");
}

/// Reports the health of a collector that restarts. Returns the reply to the last report.
fn act_out_restart(agent: &mut Agent<'_>) -> ServerToAgent {
    agent.send_part(|message| message.health = Some(messages::health(false, "StatusStarting")));
    agent.send_part(|message| message.health = Some(messages::health(true, "StatusOK")))
}

fn c_239_restart_requires_the_capability() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities &= !0x400;
        agent.hello();
        agent.wait_for_session();
        server.dispatch("restart", agent.uid).expect_status(409);
        assert!(agent.send_heartbeats(5).iter().all(|message| message.command.is_none()));
        let mut agent = Agent::introduced(&server, via);
        restart(&server, &agent);
        expect_restart(&mut agent);
    }
}

fn c_240_command_has_no_other_parts() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        restart(&server, &agent);
        let (mut offers, mut commands) = (0, 0);
        let mut reply = None;
        while offers == 0 || commands == 0 {
            let message = reply.take().unwrap_or_else(|| agent.next());
            // the `invariants` module checks that a message with a command has no other parts
            if message.command.is_some() {
                commands += 1;
                reply = Some(act_out_restart(&mut agent));
            }
            if let Some(offer) = &message.remote_config {
                assert_eq!(offer.config_hash, hash);
                offers += 1;
                reply = Some(agent.report(&hash, RemoteConfigStatuses::Applied));
            }
        }
        assert_eq!((offers, commands), (1, 1), "{via:?}");
    }
}

fn c_241_command_before_offer() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    let hash = server.assign_yaml(&agent.label, "a: 1\n");
    agent.wait_for_desired(&hash);
    restart(&server, &agent);
    let reply = agent.send_heartbeat();
    assert!(reply.command.is_some() && reply.remote_config.is_none(), "{reply:?}");
    assert_eq!(agent.send_heartbeat().remote_config, None, "the restart is still under way");
    act_out_restart(&mut agent);
    assert_eq!(agent.offer().config_hash, hash);
}

fn c_242_at_most_once() {
    let server = Server::start(&[]);
    let mut saved_agents = Vec::new();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        restart(&server, &agent);
        expect_restart(&mut agent);
        let mut later = agent.send_heartbeats(3);
        agent.reconnect();
        later.extend(agent.send_heartbeats(3));
        agent.reconnect();
        agent.sequence = 0;
        later.push(agent.hello());
        later.extend(agent.send_heartbeats(3));
        assert!(later.iter().all(|message| message.command.is_none()), "{via:?}");
        // send another restart command just before the server is killed
        restart(&server, &agent);
        expect_restart(&mut agent);
        saved_agents.push((via, agent.uid, agent.sequence, agent.label.clone()));
    }
    let server = server.kill_and_restart();
    for (via, uid, sequence, label) in saved_agents {
        let mut agent = Agent::with_uid(&server, via, uid, label);
        agent.sequence = sequence;
        let mut later = agent.send_heartbeats(2);
        agent.wait_for_session();
        later.extend(agent.send_heartbeats(3));
        assert!(later.iter().all(|message| message.command.is_none()), "{via:?}: after a crash");
    }
}

fn c_243_result_is_observed() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let path = restart(&server, &agent);
        expect_restart(&mut agent);
        server.wait_for_delivery(&path, "sent");
        agent.send_part(|message| message.health = Some(messages::health(false, "StatusStarting")));
        server.wait_for_delivery(&path, "sent");
        agent.send_part(|message| message.health = Some(messages::health(true, "StatusOK")));
        let delivery = server.wait_for_delivery(&path, "succeeded");
        assert!(delivery["ended_at"].is_string(), "{via:?}: {delivery}");

        let path = restart(&server, &agent);
        expect_restart(&mut agent);
        server.wait_for_delivery(&path, "sent");
        agent.reconnect();
        agent.sequence = 0;
        agent.hello();
        server.wait_for_delivery(&path, "succeeded");
    }
}

fn c_244_withdrawn_capability() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.send_part(messages::goodbye);
        server.wait_for_agent("goodbye", agent.uid, |agent| agent["state"] == "disconnected");
        let path = restart(&server, &agent);
        server.wait_for_delivery(&path, "queued");
        agent.reconnect();
        agent.capabilities &= !0x400;
        let mut later = vec![agent.send_heartbeat()];
        until("the delivery has failed", || {
            later.extend(agent.send_heartbeats(3));
            server.get(&path)["deliveries"][0]["state"] == "failed"
        });
        assert!(later.iter().all(|message| message.command.is_none()), "{via:?}");
    }
}
