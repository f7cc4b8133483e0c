//! Writes history to real Postgres servers and reads it.

mod audit_and_deliveries;
mod exactly_once;
mod fixtures;
mod invalid_bodies;
mod latest_state;
mod pages;
mod partitions;
mod proxy;
mod retention;
