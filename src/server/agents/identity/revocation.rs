//! Disconnects the agents whose token or credential is no longer valid, or that an operator has revoked.

use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::records::{Principal, ReleaseReason};
use tokio_util::sync::CancellationToken;

use super::Identities;
use crate::ownership::barred::barred_in;
use crate::ownership::{Owner, transitions};
use crate::sessions::agent::Agent;
use crate::sessions::source::MessageSource;

/// The number of agents processed before yielding to other tasks.
const AGENTS_PER_YIELD: usize = 256;

/// The interval between two checks if nothing announces a change.
const CHECK_PERIOD: Duration = Duration::from_secs(60);

/// The minimum time between two checks. Each check visits all agents, and many agents may replace their credentials in
/// quick succession.
const PAUSE: Duration = Duration::from_millis(250);

/// Makes sure that the source's socket closes when `principal` is no longer valid.
pub fn watch_socket(identities: &Identities, source: &MessageSource, principal: &Principal) {
    let Some(wake) = source.socket() else {
        return;
    };
    identities.sockets.add(source.connection().0, wake, principal.clone());
    // The revocation may have come since the request was authenticated.
    if identities.node.consensus.view().fleet.check_still_valid(principal).is_err() {
        wake.revoke();
    }
}

/// Disconnects agents after each revocation, until `stop` is cancelled.
pub async fn drive(identities: Arc<Identities>, stop: CancellationToken) {
    let mut tick = tokio::time::interval(CHECK_PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = identities.node.changes.next_tokens() => {}
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        if identities.node.settings.needs_token {
            disconnect_revoked(&identities).await;
            stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await;
        }
    }
}

async fn disconnect_revoked(identities: &Identities) {
    identities.sockets.close_revoked(|| identities.node.consensus.view().fleet.clone()).await;
    for chunk in identities.sessions.registry.uids().chunks(AGENTS_PER_YIELD) {
        for agent in chunk.iter().filter_map(|uid| identities.sessions.registry.get(*uid)) {
            drop_if_barred(&identities.owner, &agent);
        }
        tokio::task::yield_now().await;
    }
}

/// Ends the session of an agent that may no longer use its uid. A socket closes once it has lost its last agent.
fn drop_if_barred(owner: &Owner, agent: &Agent) {
    let connection = agent.with(|state| {
        barred_in(&owner.node.consensus.view().fleet, state.principal.as_ref()?, agent.uid)?;
        if let Some(socket) = &state.socket {
            socket.detach(agent.uid);
        }
        state.ownership.connection()
    });
    if let Some(connection) = connection {
        transitions::leave(owner, agent, connection, ReleaseReason::Lost);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestAgent, TestNodes, run, until};

    #[test]
    fn the_fleet_records_that_a_session_has_ended_with_its_token() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let server = nodes.node(1);
            let mut client = TestAgent::new(server, 7, 1);
            client.connect().await;
            server.sessions.registry.get(client.uid).unwrap().with(|state| state.principal = Some("revoked".into()));
            disconnect_revoked(&server.identities).await;
            let reason = || Some(server.node.consensus.view().fleet.agent_record(client.uid)?.released()?.reason);
            until(|| reason().is_some()).await;
            assert_eq!(reason(), Some(ReleaseReason::Revoked));
        });
    }
}
