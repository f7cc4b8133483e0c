//! RPC between nodes: framed calls over mutual TLS, in which each side accepts only keys that it knows.
//!
//! [`PeerHandler`] handles incoming calls and [`Peers`] makes outgoing ones. This module only
//! authenticates peers and enforces limits.

mod address_book;
mod calls;
mod client;
mod frames;
mod join_proof;
mod key;
mod link;
mod listener;
mod outages;
mod region;
mod serve;
mod trust;
mod usage;

pub use address_book::{AddressBook, AddressBookError, PeerEndpoint};
pub use calls::{
    AgentActivity, CallRefusal, ForwardedPoll, ForwardedReply, Hello, JoinAccepted, JoinRequest, JoinResponse,
    MemberAddress, PeerAnswer, PeerCall, PeerHandler, ProbeResult, RemovalNotice,
};
pub use client::{Peers, announce_address, hello_at, join, removal_at};
pub use key::{KeyError, KeyHash, NodeKey};
pub use link::KeyRejected;
pub use listener::PeerListener;
pub use region::{RegionHandler, RegionStream, connect_region};
pub use trust::{PeerIdentity, TrustedKeys};
pub use usage::{NodeUsage, Reading};

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
