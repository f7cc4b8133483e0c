//! The *singleton tasks*: work that one node does for the whole cluster while it holds a named lease.
//!
//! [`leases::spawn`] runs a singleton task. The lease gives it the [`ampora_agents::node::LocalNode`], and a singleton
//! task that needs more, such as the data flow or Postgres, takes that as an argument.
//!
//! The search for [`incidents`] and [`rebalancing`] run on every node.

pub mod backup;
pub mod deliveries;
pub mod export;
pub mod incidents;
pub mod latest_state;
pub mod leases;
pub mod notifications;
pub mod rebalancing;
pub mod retention;
pub mod rollout;
pub mod samples;
