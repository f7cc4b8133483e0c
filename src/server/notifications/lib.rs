//! Puts notices into words, signs them, and posts them to the receivers of notifications. See
//! `docs/adr/2026-12-27-notifications.md`.

mod addresses;
mod message;
mod receiver;
mod sender;

pub use self::message::Message;
pub use self::receiver::{Credential, InvalidCredential};
pub use self::sender::{SendError, Sender};
