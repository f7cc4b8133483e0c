//! Tests the data gate with official supervisors, and with a collector that has OTLP exporters and common processors.

mod nightly;
mod traffic;
