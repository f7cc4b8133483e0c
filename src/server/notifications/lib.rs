//! Turns notices (the events that notifications subscribe to) into messages, signs them, and posts them to webhooks.
//! See `docs/adr/2026-12-27-notifications.md`.

mod addresses;
mod message;
mod receiver;
mod sender;

pub use self::message::Message;
pub use self::receiver::{Credential, InvalidCredential};
pub use self::sender::{SendError, Sender};
