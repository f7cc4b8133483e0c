//! Rejects files copied from redacted output, because agents would receive `[REDACTED]` instead of a secret.

use ampora_base::tasks::heavy;
use ampora_proto::config::{File, Files};
use ampora_view::redact::{self, REPLACEMENT};

use super::{find_configuration, find_version, read_files};
use crate::Api;
use crate::http::problem::{Code, Problem, ProblemDetail};
use crate::http::reject::read_error;

/// Checks the files of a new version of the configuration `name`.
///
/// `[REDACTED]` can be a legitimate value, for example in a collector processor that masks data. It is therefore only
/// rejected where a secret clearly belongs, or where the newest version has a secret.
///
/// # Errors
///
/// Returns 422 with the number of the first line that has `[REDACTED]` in place of a secret.
pub(crate) async fn reject_redacted(api: &Api, name: &str, files: &Files) -> Result<(), Problem> {
    if !files.iter().any(|file| body_text(file).contains(REPLACEMENT)) {
        return Ok(());
    }
    let newest_files = match find_configuration(api, name) {
        Ok((existing, _)) => Some(read_files(api, find_version(&existing, "newest", "")?.hash).await?),
        Err(_) => None,
    };
    let files = files.clone();
    let found = heavy(move || {
        files.iter().enumerate().find_map(|(index, file)| {
            let line = redact::placeholder_line(body_text(file)).or_else(|| {
                let original = newest_files.as_ref()?.iter().find(|old| old.name == file.name)?;
                redact::copied_placeholder_line(body_text(file), &original.body)
            });
            Some((index, line?))
        })
    });
    let Some((index, line)) = found.await.map_err(|error| read_error(&error))? else {
        return Ok(());
    };
    let detail = format!(
        "line {line} has {REPLACEMENT} in place of a secret: read the version with ?raw=true, or \
         `ampora configs show NAME --raw`, and change that text"
    );
    Err(Problem::new(Code::ValidationFailed, &detail).with(ProblemDetail {
        pointer: Some(format!("/files/{index}/body")),
        line: Some(line as u64),
        column: None,
        detail,
    }))
}

fn body_text(file: &File) -> &str {
    std::str::from_utf8(&file.body).unwrap_or_default()
}
