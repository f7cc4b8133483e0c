//! Tests with three clusters.

mod connecting;
mod view;
