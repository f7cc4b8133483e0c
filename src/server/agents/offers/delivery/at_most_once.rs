//! Sends restarts and custom messages, which must reach an agent at most once.

use ampora_fleet::records::DeliveryError;
use ampora_ids::{DispatchId, Fence};
use ampora_proto::session::DeliveryId;
use ampora_proto::wire;

use super::{acquire_right_to_write, fail, record_dispatch_age, to_delivery_error};
use crate::offers::Offers;
use crate::sessions::agent::Agent;

/// An action that is never repeated.
#[derive(Debug)]
pub(super) enum OneTimeAction {
    Restart,
    CustomMessage(wire::CustomMessage),
}

/// Marks the delivery as sent, and then queues it in the session that has `fence`.
pub(super) async fn send(offers: &Offers, agent: &Agent, dispatch: DispatchId, fence: Fence, action: OneTimeAction) {
    if !acquire_right_to_write(offers, dispatch, agent.uid, fence).await {
        return;
    }
    record_dispatch_age(&offers.node, dispatch);
    if let Err(error) = queue(agent, dispatch, fence, action) {
        fail(offers, dispatch, agent.uid, error);
    }
}

/// Queues a delivery in the session that has `fence`. Fails if that session has ended or refuses it.
pub(super) fn queue(
    agent: &Agent,
    dispatch: DispatchId,
    fence: Fence,
    action: OneTimeAction,
) -> Result<(), DeliveryError> {
    let mut state = agent.lock();
    // The session may have ended while the mark was being committed. The delivery would then be sent in a later
    // epoch, or never be finished because the registry has dropped the agent.
    if state.ownership.fence() != Some(fence) {
        return Err(DeliveryError::OutcomeUnknown);
    }
    let id = DeliveryId(dispatch.0);
    let queued = match action {
        OneTimeAction::Restart => state.session.restart(id),
        OneTimeAction::CustomMessage(message) => state.session.custom_message(id, message),
    };
    drop(state);
    queued.map_err(|error| to_delivery_error(&error))?;
    agent.wake();
    Ok(())
}

#[cfg(test)]
mod tests {
    use ampora_fleet::outcome::Outcome;
    use ampora_fleet::proposal::{CreateDispatch, Proposal};
    use ampora_fleet::records::{DeliveryState, DispatchAction, ReleaseReason, Target};

    use super::*;
    use crate::testing::{TestAgent, TestNodes, run, until};

    #[test]
    fn restart_fails_if_its_session_ends_during_the_mark() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let server = nodes.node(1);
            let mut client = TestAgent::new(server, 1, 10);
            client.connect().await;
            let agent = server.sessions.registry.get(client.uid).unwrap();
            let fence = agent.fence().unwrap();
            // The session ends on the node, but its release is delayed, so the fleet still accepts the mark.
            server.reports.batches.set_paused(true);
            client.leave(ReleaseReason::Lost);
            let restart = Proposal::CreateDispatch(CreateDispatch {
                action: DispatchAction::Restart,
                target: Target::Agent(client.uid),
                requires: 0,
                expires_in_ms: 600_000,
            });
            let outcome = nodes.propose(restart.by_operator("".into())).await;
            let Outcome::Dispatch(dispatch) = outcome else {
                panic!("{outcome:?}");
            };
            send(&server.offers, &agent, dispatch.id, fence, OneTimeAction::Restart).await;
            assert!(agent.with(|state| state.session.is_idle()));
            let unknown = DeliveryState::Failed(DeliveryError::OutcomeUnknown);
            until(|| {
                let view = nodes.consensus.view();
                let delivery = view.fleet.delivery(dispatch.id, client.uid);
                delivery.is_some_and(|delivery| delivery.state == unknown)
            })
            .await;
        });
    }
}
