//! Limits shared by all listeners: fair shares of capacity, fair queues, connection slots, and a write timeout.
//!
//! A *quota key* identifies who is charged for the use of a limit, such as a token or a client network, and its team.

mod fair_queue;
mod rate;
mod shares;
mod slots;
mod work;
mod write_timeout;

pub use ampora_ids::quota::{ActiveTeams, ClientNetwork, QuotaKey, Shares};
pub use fair_queue::{FairQueue, Turn};
pub use rate::SharedRate;
pub use shares::{SharePermit, SharedLimit};
pub use slots::{ConnectionSlot, ConnectionSlots};
pub use work::SharedWork;
pub use write_timeout::WriteTimeout;

use crate::observability::names;

/// The reason why the server closed a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum CutReason {
    /// The peer sent no complete request in time.
    Silent,
    /// The connection was evicted, or no slot was free.
    Overloaded,
    /// The peer stopped reading.
    Unread,
}

/// Counts a connection that the server closed.
pub fn count_cut(listener: &'static str, why: CutReason) {
    metrics::counter!(names::CONNECTIONS_CUT, "listener" => listener, "reason" => <&str>::from(why)).increment(1);
}
