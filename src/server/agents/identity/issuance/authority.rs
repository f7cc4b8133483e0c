//! Creates the cluster's authority for the first certificate, and the secrets key if there is none.

use std::error::Error;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_cluster::origin;
use ampora_credentials::Signer;
use ampora_fleet::proposal::Proposal;
use ampora_fleet::records::Authority;

use super::Failure;
use crate::server::AgentServer;

type AnyError = Box<dyn Error + Send + Sync>;

/// Returns the authority that signs.
pub(super) async fn current(server: &AgentServer) -> Result<Arc<Authority>, Failure> {
    let find = || server.consensus.view().fleet.authorities().next().cloned();
    if let Some(authority) = find() {
        return Ok(authority);
    }
    let _only_founder = server.issuance.founding.lock().await;
    let created = if find().is_none() { create(server).await } else { Ok(()) };
    // Another node may have been first.
    find().ok_or_else(|| {
        tracing::warn!(error = created.err().map(|error| error.to_string()), "cannot create the authority for agents");
        Failure::Unavailable("the cluster cannot create its authority: see the node's log".into())
    })
}

async fn create(server: &AgentServer) -> Result<(), AnyError> {
    let (fleet, vault) = (server.consensus.view().fleet.clone(), Arc::clone(&server.vault));
    if fleet.keyring().key.is_none() {
        let keyring = heavy(move || vault.new_keyring(&fleet)).await??;
        let keys = server.issuance.keys.get().ok_or("the node is starting")?;
        keys.spread(keyring.key).await.map_err(|nodes| format!("the secrets key has not reached {nodes:?}"))?;
        propose_audited(server, keyring.into()).await?;
    }
    let signer = Signer::generate(server.clock.wall_time())?;
    let proposal = signer.to_proposal(false, &server.consensus.view().fleet, &server.vault)?;
    propose_audited(server, proposal.into()).await
}

async fn propose_audited(server: &AgentServer, proposal: Proposal) -> Result<(), AnyError> {
    let origin = origin::of_node(server.proposer.node);
    Ok(server.consensus.submit(origin, proposal.by_operator("".into())).await?.outcome.check()?)
}
