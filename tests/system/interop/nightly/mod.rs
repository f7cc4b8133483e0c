//! Tests that take minutes, or that install large programs such as Vault and the API server of Kubernetes.

mod all_at_once;
mod bridge;
mod git;
mod schemathesis;
