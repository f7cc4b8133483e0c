//! The rollout engine, without I/O: a census of the agents, the planner that turns it into the next step, and the effect
//! of a change. See `docs/adr/2026-12-26-changes.md`.

pub mod census;
pub mod coverage;
pub mod data_gate;
mod departures;
mod gates;
mod illnesses;
pub mod impact;
pub mod kinds;
pub mod overlays;
pub mod phase;
pub mod planner;
mod reverts;
pub mod schedule;
mod standing;
mod takers;
#[cfg(test)]
mod tests;
pub mod watch;
