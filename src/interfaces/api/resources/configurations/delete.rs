//! `DELETE /configurations/{name}`: removes a configuration that no group uses.

use std::sync::Arc;

use ampora_changes::sources;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::DeleteConfiguration;
use ampora_fleet::records::ObjectKind;
use axum::extract::State;
use http::StatusCode;

use crate::Api;
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::problem::{Code, Problem};

/// Maximum number of Raft log entries per request. Each entry removes about seven or more versions, and a configuration
/// has at most 1000, so this is enough.
const STEPS_MAX: usize = 256;

pub(super) async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    if let Some(warning) = sources::warning(&api.backend.view().fleet, &ObjectKind::Configuration.named(&*name)) {
        return Err(Problem::new(Code::SourceConflict, format!("{warning}: remove it from the directory instead")));
    }
    delete_configuration(&api, &write, &name.into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Proposes the deletion of a configuration until none of its versions is left.
pub(crate) async fn delete_configuration(api: &Api, write: &WriteRequest, name: &Arc<str>) -> Result<(), Problem> {
    let proposal = || DeleteConfiguration { name: Arc::clone(name) };
    let mut removal = write.propose(api, proposal()).await?;
    for _ in 0..STEPS_MAX {
        if !removal.more {
            return Ok(());
        }
        // Only the first step creates an audit record.
        removal = match write.propose_step(api, proposal()).await? {
            Err(Rejection::UnknownConfiguration(_)) => return Ok(()),
            result => result?,
        };
    }
    let detail = "versions of the configuration are left: delete it again";
    Err(Problem::new(Code::Internal, detail))
}
