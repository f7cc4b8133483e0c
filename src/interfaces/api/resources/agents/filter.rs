//! Parses the parameters that select agents: filters, and lists of uids and keys.

use std::collections::BTreeSet;

use ampora_changes::names::parse_selector;
use ampora_fleet::records::Role;
use ampora_ids::InstanceUid;
use ampora_index::query::AgentFilter;

use crate::http::extract::invalid_parameter;
use crate::http::problem::{Code, Problem};

/// The maximum number of items in `uids`.
const UIDS_MAX: usize = 200;

/// Parses a filter. If `text` is `None`, all agents match. Errors name `pointer` as the location in the request.
///
/// # Errors
/// 422 if the filter is invalid, and 403 if a viewer names a label whose value is hidden from viewers.
pub(crate) fn parse_filter(text: Option<&str>, pointer: &str, role: Role) -> Result<AgentFilter, Problem> {
    let all = AgentFilter::all(role);
    let Some(text) = text else { return Ok(all) };
    let selector = parse_selector(text, pointer)?;
    let mut keys = selector.expr().terms().into_iter().map(|term| term.key.to_string());
    if role == Role::Viewer && keys.any(|key| ampora_redact::is_sensitive_selector(&key)) {
        let detail = "only operators can filter by labels whose names suggest a secret";
        return Err(Problem::at(Code::Forbidden, pointer, detail));
    }
    all.and(selector.expr()).map_err(|detail| Problem::at(Code::InvalidSelector, pointer, detail))
}

/// Parses the query parameter `filter`. An empty one matches all agents, like an empty search field.
pub(crate) fn query_filter(text: Option<&str>, role: Role) -> Result<AgentFilter, Problem> {
    parse_filter(text.filter(|text| !text.is_empty()), "/query/filter", role)
}

/// Splits a comma-separated query parameter into its distinct items.
pub(crate) fn split_list<'a>(text: Option<&'a str>, name: &str, max: usize) -> Result<BTreeSet<&'a str>, Problem> {
    let items = text.unwrap_or_default().split(',').map(str::trim);
    let items: BTreeSet<_> = items.filter(|item| !item.is_empty()).collect();
    if items.len() > max {
        return Err(invalid_parameter(name, &format!("has at most {max} items")));
    }
    Ok(items)
}

/// Parses the query parameter `uids`.
pub(crate) fn parse_uids(text: &str) -> Result<BTreeSet<InstanceUid>, Problem> {
    let uids = split_list(Some(text), "uids", UIDS_MAX)?.into_iter().map(InstanceUid::parse_str);
    let uids: Result<_, _> = uids.collect();
    uids.map_err(|_| invalid_parameter("uids", "is a comma-separated list of UUIDs"))
}
