//! The event stream: batches of changes, stored in a ring buffer from which every subscriber reads at its own pace.
//!
//! A batch is the difference between two states of the fleet on this node. A subscriber has only a position in the
//! ring, not a queue, so a slow one uses no additional memory and does not delay others.

mod event;
mod id;
pub(crate) mod journal;
mod ring;
mod subscription;

pub use event::{AgentChange, LiveEvent, Subject, encode};
pub use id::EventId;
pub use ring::{EventBatch, Ring};
pub use subscription::{EventSelection, Subscription};
