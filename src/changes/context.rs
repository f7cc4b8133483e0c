//! Tries a proposal on a copy of the fleet, which implements `dry_run` and `max_affected`.

use std::io;

use ampora_proto::config::File;
use ampora_raft::consensus::View;
use ampora_raft::ids::{BodyHash, ConfigHash, NodeId};
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{Entry, Origin, Proposal};
use ampora_rest::changes::{ChangeQuery, WouldChange};
use ampora_time::{FleetTime, WallTime};
use futures_util::future::BoxFuture;
use serde_json::Value;

use crate::members::GroupCounts;
use crate::render::PreparedChange;
use crate::{ChangeError, impact};

/// The bodies that a change needs, and that the fleet knows only by their hashes.
pub trait Bodies: Sync {
    /// Reads the canonical bytes of a version's files. Returns `None` if parts are missing.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    fn version(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>>;

    /// Reads a list of components that an agent reported. Returns `None` if neither this node nor `home` provides it.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    fn components(&self, hash: BodyHash, home: NodeId) -> BoxFuture<'_, io::Result<Option<Value>>>;

    /// Reads the files of an effective configuration that an agent reported. Returns `None` if neither this node nor
    /// `home` provides them.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    fn effective(&self, hash: BodyHash, home: NodeId) -> BoxFuture<'_, io::Result<Option<Vec<File>>>>;
}

/// The inputs of a change, apart from the fleet and the request.
pub struct ChangeContext<'a> {
    /// The stored bodies.
    pub bodies: &'a dyn Bodies,
    /// The origin of the entries that are tried.
    pub origin: Origin,
    /// The fleet time of those entries.
    pub fleet_time: FleetTime,
    /// Their wall time.
    pub wall_time: WallTime,
}

/// The checks that a request asks for or waives.
#[derive(Clone, Copy, Debug)]
pub struct Safeguards {
    /// Whether to make a dry run, and how many agents may change.
    pub query: ChangeQuery,
    /// Whether to go ahead even if connected agents lack some components of the version.
    pub allow_missing: bool,
}

/// The result of applying a proposal to a copy of the fleet.
pub struct DryRun {
    /// The fleet after the proposal.
    pub view: View,
    /// The outcome of applying the proposal.
    pub outcome: Outcome,
    /// The affected agents.
    pub affected: WouldChange,
    /// The counts of the group in `outcome`; empty if the outcome is not a group.
    pub counts: GroupCounts,
}

impl ChangeContext<'_> {
    /// Checks a proposal that makes the `prepared` change. Returns the result of [`Self::dry_run_if_requested`].
    ///
    /// # Errors
    /// Also fails if members of the group lack components, unless the safeguards allow that.
    pub async fn check(
        &self,
        view: &View,
        prepared: &PreparedChange,
        proposal: &Proposal,
        safeguards: Safeguards,
    ) -> Result<Option<DryRun>, ChangeError> {
        // Ignore a rejection by the local copy, which may be outdated. Only the committed outcome counts.
        if !safeguards.allow_missing
            && let Ok((after, _)) = self.apply_to_copy(view, proposal)
        {
            prepared.check_components(self.bodies, &after.fleet).await?;
        }
        self.dry_run_if_requested(view, safeguards.query, proposal).await
    }

    /// Performs a dry run if `dry_run` or `max_affected` is set. `view` is the state from which the proposal was
    /// prepared.
    ///
    /// The limit is checked before the proposal is submitted, so it does not count agents that connect in between.
    ///
    /// # Errors
    /// Fails if the proposal would be rejected, or would affect too many agents.
    pub async fn dry_run_if_requested(
        &self,
        view: &View,
        query: ChangeQuery,
        proposal: &Proposal,
    ) -> Result<Option<DryRun>, ChangeError> {
        if !query.is_dry_run() && query.max_affected.is_none() {
            return Ok(None);
        }
        let (after, outcome) = self.apply_to_copy(view, proposal)?;
        let group = if let Outcome::Group { group, .. } = &outcome { Some(&**group) } else { None };
        let (affected, counts) = impact::of_change(&view.fleet, &after.fleet, group).await;
        impact::check_limit(affected.count, query.max_affected)?;
        Ok(Some(DryRun { view: after, outcome, affected, counts }))
    }

    /// Applies a proposal to a copy of `view`, and returns the copy and the outcome.
    ///
    /// # Errors
    /// Fails if the proposal would be rejected.
    pub fn apply_to_copy(&self, view: &View, proposal: &Proposal) -> Result<(View, Outcome), ChangeError> {
        let mut copy = view.clone();
        let entry = Entry {
            fleet_time: self.fleet_time,
            wall_time: self.wall_time,
            origin: self.origin.clone(),
            proposal: proposal.clone(),
        };
        let outcome = copy.fleet.apply(view.applied_index.saturating_add(1), &entry).outcome;
        outcome.check()?;
        Ok((copy, outcome))
    }
}
