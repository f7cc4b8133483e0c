//! Crash tests that mount file systems on loop devices.

mod power_cuts;
