//! The history spool: events of this node on its own disk.
//!
//! With Postgres, the spool buffers events until they are exported. Without Postgres, it is the only store of history.
//!
//! ```text
//!  append ─▶ [ stream 3 │ 1 2 3 … appended ]   one stream for each start of the node, numbered from 1
//!  flush  ─▶             ╰── flushed ──╯        only flushed events are read, exported and queried
//!  trim, expire ─▶ hide events, and delete a segment when all its events are hidden
//!  shrink_to    ─▶ rewrites or deletes segments
//! ```
//! A stream is stored in files called *segments* (see the `format` module). The newest segment is a *draft*: events
//! are appended to it, and its index is in memory. A full draft is *sealed* by appending the index to the file. Of a
//! sealed segment, only a summary stays in memory, and the file is open only while it is read.

mod collapse;
mod directory;
mod draft;
mod format;
mod marks;
mod open;
mod query;
mod read;
mod remove;
mod segment;
mod shrink;
mod write;

pub use directory::{Directory, DiskDirectory, SpoolFile};
pub use open::{Spool, SpoolLimits, Stream};
pub use read::Page;
pub use remove::RemovalResult;
pub use shrink::{ShrinkPolicy, ShrinkResult};
