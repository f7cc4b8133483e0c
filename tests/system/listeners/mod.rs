//! Tests of the listeners of the real program: TLS and reloading certificates, HTTP/2, client certificates, trusted
//! proxies, and the command line over TLS.

pub(crate) mod certificates;
mod clients;
mod commands;
mod memory;
mod metrics;
mod proxies;
mod real;
mod refusals;
mod reload;
mod threads;
mod tls;
