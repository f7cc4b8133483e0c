//! The own telemetry of agents: the offer that asks for it, the credential in that offer, and what they then export.
//!
//! Any node takes an export and passes it to the agent's owner, which keeps a track of the agent. The nodes exchange
//! digests of their tracks, and each keeps an archive of the sums. See `docs/adr/2026-12-26-flow-outside-the-log.md`.

mod archive;
pub(crate) mod credential;
mod digests;
mod intake;
mod logs;
mod messages;
pub(crate) mod offer;
mod outlets;
mod state;
mod tracks;

pub(crate) use self::intake::take;
pub use self::messages::{Message, Reply, ask, evidence, serve};
pub use self::state::{Telemetry, drive};
pub(crate) use self::tracks::note_offer;
