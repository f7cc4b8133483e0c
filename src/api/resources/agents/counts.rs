//! `GET /agents/counts` counts agents, grouped by filter keys such as `state`. `GET /agents/suggestions` completes a
//! partly typed filter.

use std::collections::BTreeMap;

use ampora_live::query::{Column, Suggestion, count, suggest};
use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::filter::{query_filter, split_list};
use crate::Api;
use crate::http::extract::{QueryParams, ReadRequest};
use crate::http::problem::{Code, Problem};
use crate::router::legacy::Operation;

/// The maximum number of keys in `by`.
const KEYS_MAX: usize = 8;

/// The query of `GET /agents/counts`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct CountsQuery {
    /// The agents to count, as in `GET /agents`.
    #[param(format = "ampora-selector", max_length = 4096, example = "env=prod")]
    filter: Option<String>,
    /// At most 8 keys of the filter language, separated by commas.
    #[param(example = "state,config")]
    by: Option<String>,
    /// If true, the node ignores the filter's conditions on `state` when it counts by `state`. The same holds for every
    /// key.
    facets: Option<bool>,
}

/// The number of matching agents, in total and by key.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct CountsByKey {
    /// The agents that match the whole filter.
    total: usize,
    /// For each key, the counts of its 50 most frequent values. The remaining values are summed as `others`. Agents
    /// without the key are not counted.
    by: BTreeMap<String, BTreeMap<String, usize>>,
    applied_index: u64,
}

/// `GET /agents/counts`.
pub(crate) async fn counts(
    State(api): State<Api>,
    QueryParams(query): QueryParams<CountsQuery>,
    reader: ReadRequest,
) -> Result<Json<CountsByKey>, Problem> {
    let filter = query_filter(query.filter.as_deref(), reader.caller.role)?;
    let keys = split_list(query.by.as_deref(), "by", KEYS_MAX)?.into_iter();
    let (keys, columns): (Vec<_>, Vec<_>) = keys.map(|key| (key.to_owned(), Column::named(key))).unzip();
    let api = api.for_counts();
    let scan = api.scan(move |index| {
        let (total, counts) = count(&index, filter, &columns, query.facets == Some(true));
        CountsByKey { total, by: keys.into_iter().zip(counts).collect(), applied_index: index.applied_index }
    });
    scan.await.map(Json)
}

/// The query of `GET /agents/suggestions`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct SuggestionsQuery {
    /// The finished part of the filter. Only matching agents are considered.
    #[param(format = "ampora-selector", max_length = 4096, example = "env=prod")]
    filter: Option<String>,
    /// The text being typed: part of a key, part of a value, or `KEY=` followed by part of a value.
    #[param(example = "region=eu")]
    text: Option<String>,
}

/// At most 12 values, the most frequent first, followed by at most 12 keys.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SuggestionList {
    items: Vec<Suggestion>,
    applied_index: u64,
}

/// `GET /agents/suggestions`.
pub(crate) async fn suggestions(
    State(api): State<Api>,
    QueryParams(query): QueryParams<SuggestionsQuery>,
    reader: ReadRequest,
) -> Result<Json<SuggestionList>, Problem> {
    let filter = query_filter(query.filter.as_deref(), reader.caller.role)?;
    let api = api.for_counts();
    let scan = api.scan(move |index| SuggestionList {
        items: suggest(&index, &filter, query.text.as_deref().unwrap_or_default()),
        applied_index: index.applied_index,
    });
    scan.await.map(Json)
}

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/api/v1/agents/counts", "count_agents", "Count agents by the values of keys")
            .query::<CountsQuery>()
            .response::<CountsByKey>(200, "The counts")
            .errors(&[Code::Forbidden, Code::InvalidSelector]),
        Operation::get("/api/v1/agents/suggestions", "suggest_filters", "Complete a filter")
            .description("Keys whose value differs for each agent are suggested only if `text` names them.")
            .query::<SuggestionsQuery>()
            .response::<SuggestionList>(200, "Values and keys")
            .errors(&[Code::Forbidden, Code::InvalidSelector]),
    ]
}
