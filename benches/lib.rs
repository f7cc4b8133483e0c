//! Benchmarks and load programs.
//!
//! Each one answers a single question, stated in its documentation. The results are in `docs/internals/capacity.md`.
