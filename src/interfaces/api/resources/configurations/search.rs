//! Searches the files of configurations for a text.
//!
//! Only redacted files are searched and counted, so neither a result nor the length of a page reveals a secret.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::configurations::MatchingLine;
use ampora_base::tasks::heavy;
use ampora_changes::versions::read_files;
use ampora_fleet::records::Configuration;
use ampora_fleet::state::Fleet;
use ampora_proto::config::Files;
use ampora_text::truncate_chars;

use crate::Api;
use crate::http::paging::PageRequest;
use crate::http::problem::Problem;
use crate::http::reject::read_error;

/// A page ends after the configuration with which the search has read this many bytes.
const PAGE_BYTES_MAX: usize = 2 << 20;

/// The cost of reading a version, whatever its size.
const VERSION_OVERHEAD_BYTES: usize = 4 << 10;

/// The maximum length of a quoted line.
const LINE_CHARS_MAX: usize = 200;

/// Configurations, each with its matching lines.
pub(super) type Found<'a> = Vec<(&'a Arc<Configuration>, Vec<MatchingLine>)>;

/// Returns a page of the candidates that contain `text`, and the token of the next page. The page may be short.
pub(super) async fn page<'a>(
    api: &Api,
    fleet: &Fleet,
    candidates: Vec<&'a Arc<Configuration>>,
    text: &str,
    page: &PageRequest,
) -> Result<(Found<'a>, Option<String>), Problem> {
    let in_use = versions_in_use(fleet);
    let wanted: Arc<str> = text.to_lowercase().into();
    let mut found = Found::new();
    let mut bytes_read = 0;
    let mut candidates = candidates.into_iter();
    while let Some(configuration) = candidates.next() {
        let mut lines = Vec::new();
        for version in configuration.versions.iter().rev() {
            let number = version.number;
            if number == configuration.newest || in_use.contains(&(&*configuration.name, number)) {
                let files = read_files(api, version.hash).await?;
                let wanted = Arc::clone(&wanted);
                let searched = heavy(move || first_line(&files, number, &wanted)).await;
                let (line, bytes) = searched.map_err(|error| read_error(&error))?;
                lines.extend(line);
                bytes_read += VERSION_OVERHEAD_BYTES + bytes;
            }
        }
        if !lines.is_empty() {
            found.push((configuration, lines));
        }
        if candidates.len() > 0 && (found.len() >= page.limit || bytes_read >= PAGE_BYTES_MAX) {
            return Ok((found, Some(page.token(configuration.name.as_bytes()))));
        }
    }
    Ok((found, None))
}

/// Returns the versions that groups have or are moving away from, also as parts.
fn versions_in_use(fleet: &Fleet) -> BTreeSet<(&str, u32)> {
    let mut in_use = BTreeSet::new();
    for group in fleet.groups(None) {
        for spec in group.assigned.iter().chain(&group.settled) {
            in_use.extend(spec.versions().map(|used| (&**used.name, used.number)));
        }
        in_use.extend(group.temporary.iter().map(|temporary| (&*temporary.part.configuration, temporary.part.version)));
    }
    in_use
}

/// Returns the first line that contains the lowercase text `wanted`, and the size of the files that were searched.
fn first_line(files: &Files, version: u32, wanted: &str) -> (Option<MatchingLine>, usize) {
    let mut bytes = 0;
    let line = files.iter().find_map(|file| {
        let body = ampora_redact::body(&file.body);
        bytes += body.len();
        let mut numbered_lines = (1..).zip(body.lines());
        let (line, text) = numbered_lines.find(|(_, text)| text.to_lowercase().contains(wanted))?;
        let text = truncate_chars(text.trim(), LINE_CHARS_MAX).to_owned();
        Some(MatchingLine { version, file: file.name.clone(), line, text })
    });
    (line, bytes)
}
