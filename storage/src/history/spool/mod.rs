//! The history spool: events of this node on its own disk.
//!
//! With Postgres, the spool buffers events until they are exported. Without Postgres, it is the only store of history.
//!
//! ```text
//!  append ─▶ [ stream 3 │ 1 2 3 … appended ]   one stream for each start of the node, numbered from 1
//!  flush  ─▶             ╰── flushed ──╯        only flushed events are read, exported and queried
//!  trim, expire, shrink_to ─▶ remove events; a document (a shared body) is removed with its last event
//! ```
//! Only the end of the current stream is kept in memory. The rest is read from the store (see the `keys` module). An
//! event, its index entries and the reference count of its document are written in one batch, and batches reach the
//! disk in order. A crash therefore loses events only at the end of the stream, and never leaves a partial event.

mod change;
mod keys;
mod open;
mod query;
mod read;
mod remove;
mod shrink;
mod write;

pub use open::{Spool, SpoolLimits, Stream};
pub use read::Page;
pub use remove::RemovalResult;
pub use shrink::{ShrinkPolicy, ShrinkResult};
