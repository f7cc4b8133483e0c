//! Creates the cluster's certificate authority when the first certificate is requested, and the secrets key if there is
//! none.

use std::error::Error;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_cluster::origin;
use ampora_credentials::Signer;
use ampora_fleet::proposal::Proposal;
use ampora_fleet::records::Authority;

use super::Failure;
use crate::identity::Identities;
use crate::node::LocalNode;

type AnyError = Box<dyn Error + Send + Sync>;

/// Returns the certificate authority that signs new certificates, and creates one if there is none.
pub(super) async fn current(identities: &Identities) -> Result<Arc<Authority>, Failure> {
    let find = || identities.node.consensus.view().fleet.authorities().next().cloned();
    if let Some(authority) = find() {
        return Ok(authority);
    }
    let _only_founder = identities.issuance.founding.lock().await;
    let created = if find().is_none() { create(identities).await } else { Ok(()) };
    // Another node may have been first.
    find().ok_or_else(|| {
        tracing::warn!(error = created.err().map(|error| error.to_string()), "cannot create the authority for agents");
        Failure::Unavailable("the cluster cannot create its authority: see the node's log".into())
    })
}

async fn create(identities: &Identities) -> Result<(), AnyError> {
    let fleet = identities.node.consensus.view().fleet.clone();
    let vault = Arc::clone(&identities.node.vault);
    if fleet.keyring().key.is_none() {
        let keyring = heavy(move || vault.new_keyring(&fleet)).await??;
        let keys = identities.issuance.keys.get().ok_or("the node is starting")?;
        keys.spread(keyring.key).await.map_err(|nodes| format!("the secrets key has not reached {nodes:?}"))?;
        propose_audited(&identities.node, keyring.into()).await?;
    }
    let signer = Signer::generate(identities.node.clock.wall_time())?;
    let proposal = signer.to_proposal(false, &identities.node.consensus.view().fleet, &identities.node.vault)?;
    propose_audited(&identities.node, proposal.into()).await
}

async fn propose_audited(node: &LocalNode, proposal: Proposal) -> Result<(), AnyError> {
    let origin = origin::of_node(node.id);
    Ok(node.consensus.submit(origin, proposal.by_operator("".into())).await?.outcome.check()?)
}
