//! Translates between the present REST API and that of version 0.4.0, so that both can be measured with the same load.
//!
//! It covers the calls of `nodes`, `commits` and `scale`.

use std::sync::atomic::{AtomicBool, Ordering};

use ampora_api_types::endpoint::Request;
use serde_json::Value;

/// The present and the old names of fields in requests.
const RENAMED_FIELDS: [(&str, &str); 3] = [("max_uses", "uses"), ("flow", "telemetry"), ("plan", "pace")];

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

/// Makes the other functions translate. Otherwise they change nothing.
pub(crate) fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Gives a request the old names.
pub(crate) fn translate_request(request: &mut Request) -> serde_json::Result<()> {
    if !IS_ENABLED.load(Ordering::Relaxed) {
        return Ok(());
    }
    for (name, _) in request.query.iter_mut().filter(|(name, _)| name == "text") {
        "q".clone_into(name);
    }
    let Some((_, body)) = &mut request.body else { return Ok(()) };
    let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(body)?;
    for (present, old) in RENAMED_FIELDS {
        if let Some(value) = fields.remove(present) {
            fields.insert(old.to_owned(), value);
        }
    }
    *body = serde_json::to_vec(&fields)?.into();
    Ok(())
}

/// Gives a response the present names.
pub(crate) fn translate_response(response: &mut Value) {
    if IS_ENABLED.load(Ordering::Relaxed)
        && let Some(counts) = response.get("config").cloned()
    {
        response["config_reasons"] = counts;
    }
}
