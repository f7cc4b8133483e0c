//! The only code that turns the encrypted values of secrets into text and back, and that finds them in what agents
//! report. See `docs/adr/2026-12-27-secrets.md`.

mod key;
mod key_file;
mod scrub;
mod vault;

pub use self::key::Key;
pub use self::key_file::{KeyFile, KeyFileError};
pub use self::scrub::{REFERENCE_START, Scrubber, Search};
pub use self::vault::{DecryptedSecrets, MissingKey, NewKeyError, Vault};
