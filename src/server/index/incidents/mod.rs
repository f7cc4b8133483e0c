//! Finds what needs a person, once for each cause. Every view of incidents and every notification of one starts here.
//!
//! Each node turns its index, its board and its [`Watches`] into [`Symptoms`]. One node lets a [`Recorder`] compare them
//! with the incidents in the fleet. See `docs/adr/2026-12-29-incidents.md`.

mod agents;
mod census;
mod cluster;
mod data;
mod drift;
mod recorder;
mod rollouts;
mod watches;
mod words;

use ampora_api_types::incidents::IncidentKind;
use ampora_api_types::summary::ConcernCode;
use ampora_fleet::records::{Incident, Symptom};
use ampora_time::WallTime;

use self::census::Census;
pub use self::recorder::Recorder;
pub use self::watches::Watches;
use crate::flow::{Board, Figures};
use crate::index::AgentIndex;
use crate::state::StateContext;

/// All that is wrong at one moment, as one node sees it.
#[derive(Clone, Debug, Default)]
pub struct Symptoms {
    /// The symptoms. No two have the same team and first cause.
    pub all: Vec<Observed>,
    /// Whether the figures of some node are missing, so that the absence of a symptom proves nothing.
    pub is_partial: bool,
}

/// A symptom, and whether it has lasted long enough to open an incident.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The symptom.
    pub symptom: Symptom,
    /// A single failed export, or a collector that is starting, never gets ripe.
    pub is_ripe: bool,
}

/// The inputs from which symptoms are found.
struct Scene<'a> {
    index: &'a AgentIndex,
    board: &'a Board,
    /// The figures of the board, without those of a group whose name another team has taken since.
    figures: Figures,
    census: &'a Census<'a>,
    watches: &'a Watches,
    now: WallTime,
    /// How long an agent's trouble must last: as long as it must before it counts toward a gate.
    hold_ms: u64,
}

impl Scene<'_> {
    /// Returns a symptom that is ripe once it has lasted for `hold_ms`.
    fn held(&self, symptom: Symptom, hold_ms: u64) -> Observed {
        Observed { is_ripe: self.now.ms_since(symptom.since) >= hold_ms, symptom }
    }
}

impl Symptoms {
    /// Finds the symptoms, and lets `watches` observe the sources. Visits every agent of the index, which must be whole.
    pub fn find(index: &AgentIndex, board: &Board, watches: &mut Watches, context: StateContext) -> Self {
        let (census, now) = (Census::of(index, context), context.wall_time);
        watches.observe(&index.fleet, board, &census, now);
        let hold_ms = index.fleet.rollout_rules().unhealthy_limit_ms();
        let scene =
            Scene { index, board, figures: board.figures.within(&index.fleet), census: &census, watches, now, hold_ms };
        let mut all = cluster::nodes_down(&scene, context.fleet_time);
        all.extend(rollouts::stopped(&scene));
        all.extend(data::losses(&scene));
        all.extend(data::silences(&scene));
        all.extend(agents::lost(&scene));
        all.extend(agents::ailing(&scene));
        all.extend(cluster::refusals(&scene));
        all.extend(drift::drifted(&scene));
        Self { all, is_partial: !board.missing.is_empty() }
    }

    /// Returns the present symptom of an open incident.
    pub fn of(&self, incident: &Incident) -> Option<&Symptom> {
        let own = &incident.symptom;
        let related = || self.all.iter().map(|it| &it.symptom).filter(|it| it.shares_cause_with(own));
        related().find(|it| it.causes.first() == own.causes.first()).or_else(|| related().next())
    }
}

/// Returns a symptom that has only its names.
fn symptom(kind: &IncidentKind, code: &ConcernCode) -> Symptom {
    Symptom { kind: kind.as_str().into(), code: code.as_str().into(), ..Symptom::default() }
}
