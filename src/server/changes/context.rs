//! The inputs of a change apart from the fleet, and the dry run of a proposal on a copy of the fleet.

use std::io;
use std::sync::Arc;

use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{Entry, Origin, Proposal};
use ampora_ids::{BodyHash, ConfigHash, NodeId};
use ampora_index::flow::ClusterFlow;
use ampora_proto::config::{File, Files};
use ampora_raft::{Consensus, View};
use ampora_secrets::DecryptedSecrets;
use ampora_time::{FleetTime, WallTime};
use futures_util::future::BoxFuture;
use serde_json::Value;

use crate::ChangeError;
use crate::versions::staging_proposals;

/// Reads *bodies*: large contents, such as files and agents' reports, of which the fleet holds only the hashes.
pub trait Bodies: Sync {
    /// Reads the canonical bytes of a version's files. Returns `None` if parts are missing.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    fn version(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>>;

    /// Reads a list of components that an agent reported. Returns `None` if neither this node nor `body_node` provides
    /// it.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    fn components(&self, hash: BodyHash, body_node: NodeId) -> BoxFuture<'_, io::Result<Option<Value>>>;

    /// Reads the files of an effective configuration that an agent reported. Returns `None` if neither this node nor
    /// `body_node` provides them.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    fn effective(&self, hash: BodyHash, body_node: NodeId) -> BoxFuture<'_, io::Result<Option<Vec<File>>>>;
}

/// The replicated state has the files of every version, but no reports.
impl Bodies for Consensus {
    fn version(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>> {
        self.read_body(hash)
    }

    fn components(&self, _: BodyHash, _: NodeId) -> BoxFuture<'_, io::Result<Option<Value>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn effective(&self, _: BodyHash, _: NodeId) -> BoxFuture<'_, io::Result<Option<Vec<File>>>> {
        Box::pin(std::future::ready(Ok(None)))
    }
}

/// The inputs of a change, apart from the fleet and the request.
#[derive(Clone)]
pub struct ChangeContext<'a> {
    pub bodies: &'a dyn Bodies,
    /// The actor and request of the Raft log entries that a dry run applies.
    pub origin: Origin,
    /// The fleet time of those entries.
    pub fleet_time: FleetTime,
    /// The wall time of those entries.
    pub wall_time: WallTime,
    /// Whether the caller may not know secrets. The result then depends on none, and must not be proposed.
    pub hides_secrets: bool,
    /// Whether the caller may be the author of any stored version, as an invited cluster may be. The real hash of a
    /// rendered version could then confirm a guessed variable.
    pub may_have_written_versions: bool,
    /// Whether agents need an enrollment token.
    pub agents_enroll: bool,
    /// Whether the port for agents accepts only clients with a certificate.
    pub requires_client_certificates: bool,
    /// Whether this node lacks the secrets key, and so cannot offer files that have a secret.
    pub lacks_secrets_key: bool,
    /// The decrypted secrets and their keys, as of a committed state of the fleet.
    pub secrets: Arc<DecryptedSecrets>,
    /// The present flow of data.
    pub flow: Arc<ClusterFlow>,
}

impl ChangeContext<'_> {
    /// Applies a proposal to a copy of `view`, and returns the copy and the outcome.
    ///
    /// # Errors
    /// Fails if the proposal would be rejected.
    pub fn apply_to_copy(&self, view: &View, proposal: &Proposal) -> Result<(View, Outcome), ChangeError> {
        view.fleet.check_level(proposal).map_err(|_| ChangeError::NeedsUpgrade)?;
        let entry = Entry {
            fleet_time: self.fleet_time,
            wall_time: self.wall_time,
            origin: self.origin.clone(),
            proposal: proposal.clone(),
        };
        let (fleet, outcome) = view.fleet.dry_run(view.applied_index.saturating_add(1), &entry);
        outcome.check()?;
        Ok((View { fleet, applied_index: view.applied_index }, outcome))
    }

    /// Stages files in `copy`, so that a version can be created from them.
    pub(crate) fn stage(&self, copy: &mut View, hash: ConfigHash, files: &Files) -> Result<(), ChangeError> {
        for proposal in staging_proposals(hash, files)? {
            (*copy, _) = self.apply_to_copy(copy, &proposal)?;
        }
        Ok(())
    }
}
