//! Crash tests with the real program on a real disk: killing it at random moments under load, a full disk, and
//! unusable data directories.
#![expect(clippy::print_stdout, reason = "a test prints its seed and the size of its load")]

pub(crate) mod damage;
mod directory;
pub(crate) mod disk;
mod hanging;
mod kills;
mod load;
mod mount;
mod nightly;
mod startup;
