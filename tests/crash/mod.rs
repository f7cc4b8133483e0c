//! Crash tests with the real program on a real disk: killing it at random moments under load, a full disk, and
//! unusable data directories.
#![expect(
    clippy::disallowed_methods,
    clippy::print_stderr,
    reason = "a test of a real process needs a real clock, random numbers and output"
)]

mod directory;
pub(crate) mod disk;
mod kills;
mod load;
mod power_cuts;
mod process;
