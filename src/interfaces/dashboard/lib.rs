//! The files of the dashboard, built from `web/` by the build script.

/// The URL path of each file, and its content compressed with gzip. Empty if the build had no Node.js.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
