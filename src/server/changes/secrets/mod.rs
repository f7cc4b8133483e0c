//! Plans the changes of secrets, and checks the revisions that use them.

mod put;
mod uses;

pub use self::put::SecretRequest;
pub use self::uses::outdated_secrets;
pub(crate) use self::uses::{SecretValues, WARNINGS_MAX, check_foreign_rollouts, key_warning, resolve, warnings};
