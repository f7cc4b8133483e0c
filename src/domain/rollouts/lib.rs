//! The rollout engine, which decides how a new revision reaches the agents of a group, and when it is taken back.
//!
//! This crate performs no I/O and reads no clock. `docs/internals/vocabulary.md` defines its terms, and
//! `docs/reference/gates.md` states its rules for operators.
//!
//! # How it works
//!
//! The state of a rollout is in the replicated fleet: one record for the rollout, and an *attempt* in the record of each
//! agent that was offered the revision. The task `rollout` runs on one node, and repeats this round:
//!
//! 1. It takes a [`census`]: one pass over the agents gives each a status, such as *works* or *failed*, and counts them.
//! 2. It hands each census the latest reading of the [`data_gate`], which says whose data is lost. The census also draws
//!    the sample of agents for the next reading.
//! 3. The [`planner`] turns the census into at most one step, such as "open the next stage" or "revert these agents".
//! 4. The task proposes the step, and every node applies it (`state/rollouts` in the crate `fleet`).
//!
//! The engine sends nothing to agents. A step changes the fleet, and each node then offers its agents what
//! `Fleet::desired` says. Each round starts from the fleet again, so another node can take over at any time.
//!
//! A rollout passes through its stages one by one. Each stage opens, waits for its agents to answer, soaks, and passes.
//! After the last one, the revision *settles*, so that all members get it, and the rollout succeeds a little later. For
//! a day after that, the [`watch`] still looks for agents that lose data.
//!
//! An agent on which the revision fails, or that loses data, returns to its earlier revision at once. Whether the
//! revision is to blame is a separate decision. The gates make it by counting such agents, and by comparing them with
//! the *control*, the agents that still run the old revision. They then pause the rollout, or roll it back and block the
//! revision.
//!
//! # Reading order
//!
//! | modules | question |
//! |---|---|
//! | `status`, [`census`] | What is known about each agent? |
//! | [`planner`] | Which step is due? Start at [`planner::plan`]. |
//! | [`coverage`], [`kinds`] | Which agents does a stage take? |
//! | `gates`, `health`, `departures` | When do failures, bad health and departures stop a rollout? |
//! | [`data_gate`], `reverts` | What happens to agents that lose data? The crate `flow` finds them. |
//! | [`watch`] | Which rollouts need a census after their success? |
//! | `upgrades`, [`schedule`] | How do a new collector and a change window delay a rollout? |
//!
//! Three modules stand apart. [`phase`] derives the state that operators see, [`impact`] computes what a change would do
//! to agents, and [`overlays`] plans temporary parts and taps.
//!
//! The scenarios in `tests/` run the whole engine among fake agents, and serve as examples of each rule.

pub mod census;
pub mod coverage;
pub mod data_gate;
mod departures;
mod gates;
mod health;
pub mod impact;
pub mod kinds;
pub mod overlays;
pub mod phase;
pub mod planner;
mod reverts;
pub mod schedule;
mod status;
#[cfg(test)]
mod tests;
mod upgrades;
pub mod watch;
