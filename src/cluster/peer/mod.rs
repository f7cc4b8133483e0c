//! RPC between nodes: framed calls over mutual TLS with pinned keys.
//!
//! [`PeerCalls`] handles incoming calls and [`Peers`] makes outgoing ones. This module only
//! authenticates peers and enforces limits.

mod bearer;
mod book;
mod calls;
mod frames;
mod key;
mod link;
mod listener;
mod network;
mod outages;
mod serve;
mod trust;

pub use book::{AddressBook, BookError, Known};
pub use calls::{
    Exchange, Exchanged, Hello, Join, Joined, Member, PeerAnswer, PeerCall, PeerCalls, Redeem,
    Redeemed, Refusal, Removed, Seen,
};
pub use key::{KeyError, KeyHash, NodeKey};
pub use link::NotLetIn;
pub use listener::PeerListener;
pub use network::{Peers, greet, join, say_address};
pub use trust::{Caller, Trust};

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
