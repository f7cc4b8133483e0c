//! Works on encoded OTLP requests, where the generated types would be too strict or too large.

pub(crate) mod json;
mod schema;
pub(crate) mod utf8;
pub(crate) mod wire;
