//! Narrows the API to a team. See `docs/adr/2026-12-27-teams.md`.
//!
//! The router passes each handler an [`Api`] that is *narrowed* to the caller's team: it shows only what that team may
//! see. Only the module `http` can get the unfiltered API back, so a handler cannot forget to filter by team.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_time::WallTime;
use http::Extensions;
use parking_lot::Mutex;

use super::team_backend::TeamBackend;
use crate::Api;

/// The team of a narrowed [`Api`].
pub(super) struct TeamScope {
    team: Arc<str>,
    whole: Api,
}

/// The values of [`Api::state`], by team.
#[derive(Default)]
struct TeamStates(Mutex<BTreeMap<Arc<str>, Arc<Mutex<Extensions>>>>);

impl Api {
    /// Returns the API as a team sees it. An API that is narrowed already keeps its team.
    pub(crate) fn narrowed(&self, team: &Arc<str>) -> Api {
        if self.scope.is_some() {
            return self.clone();
        }
        let resource_states = Arc::clone(self.state::<TeamStates>().0.lock().entry(Arc::clone(team)).or_default());
        Api {
            backend: Arc::new(TeamBackend::new(Arc::clone(&self.backend), Arc::clone(team))),
            journal: Arc::default(),
            resource_states,
            scope: Some(Arc::new(TeamScope { team: Arc::clone(team), whole: self.clone() })),
            ..self.clone()
        }
    }

    /// Returns the API of each team, and forgets what this node holds for deleted teams.
    pub(crate) fn of_all_teams(&self) -> Vec<Api> {
        let fleet = self.backend.view().fleet;
        self.state::<TeamStates>().0.lock().retain(|team, _| fleet.team(team).is_some());
        fleet.teams(None).map(|team| self.narrowed(&team.name)).collect()
    }

    /// Returns the team to which the API is narrowed.
    pub(crate) fn team(&self) -> Option<&Arc<str>> {
        self.scope.as_ref().map(|scope| &scope.team)
    }

    /// Returns the time of an audit record, whichever team it belongs to, so that a team can search by time.
    pub(crate) async fn audit_time(&self, seq: u64) -> Option<WallTime> {
        Some(self.unfiltered().backend.read_audit(seq..=seq).await.pop()?.ok()??.at)
    }

    /// Returns the API that is not narrowed.
    pub(in crate::http) fn unfiltered(&self) -> &Api {
        self.scope.as_ref().map_or(self, |scope| &scope.whole)
    }
}
