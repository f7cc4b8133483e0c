//! `GET /agents/counts` counts agents, grouped by filter keys such as `state`. `GET /agents/suggestions` completes a
//! partly typed filter.

use ampora_api_types::agents::{CountsByKey, CountsQuery, SuggestionList, SuggestionsQuery};
use ampora_index::query::{Column, count, suggest};
use axum::Json;
use axum::extract::State;

use super::filter::{query_filter, split_list};
use crate::Api;
use crate::http::extract::{QueryParams, ReadRequest, invalid_parameter};
use crate::http::problem::Problem;

/// The maximum number of keys in `by`.
const KEYS_MAX: usize = 8;

/// `GET /agents/counts`.
pub(super) async fn counts(
    State(api): State<Api>,
    QueryParams(query): QueryParams<CountsQuery>,
    reader: ReadRequest,
) -> Result<Json<CountsByKey>, Problem> {
    let filter = query_filter(query.filter.as_deref(), reader.caller.role)?;
    let keys = split_list(query.by.as_deref(), "by", KEYS_MAX)?.into_iter();
    let (keys, columns): (Vec<_>, Vec<_>) = keys.map(|key| (key.to_owned(), Column::named(key))).unzip();
    columns.iter().try_for_each(Column::check).map_err(|rule| invalid_parameter("by", rule))?;
    let api = api.for_counts();
    let scan = api.scan(move |index| {
        let (total, counts) = count(&index, filter, &columns, query.facets == Some(true));
        CountsByKey {
            total,
            by: keys.into_iter().zip(counts).collect(),
            applied_index: index.applied_index,
            incomplete: None,
        }
    });
    scan.await.map(Json)
}

/// `GET /agents/suggestions`.
pub(super) async fn suggestions(
    State(api): State<Api>,
    QueryParams(query): QueryParams<SuggestionsQuery>,
    reader: ReadRequest,
) -> Result<Json<SuggestionList>, Problem> {
    let filter = query_filter(query.filter.as_deref(), reader.caller.role)?;
    let api = api.for_counts();
    let scan = api.scan(move |index| SuggestionList {
        items: suggest(&index, &filter, query.text.as_deref().unwrap_or_default()),
        applied_index: index.applied_index,
        region: None,
    });
    scan.await.map(Json)
}
