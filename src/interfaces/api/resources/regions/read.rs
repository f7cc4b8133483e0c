//! Reads from several clusters at once, and merges the answers that arrive in time.

use std::sync::Arc;

use ampora_api_types::agents::Agent;
use ampora_api_types::endpoint::Request;
use ampora_api_types::flow::FleetFlow;
use ampora_api_types::groups::{Group, LIST_GROUPS};
use ampora_api_types::regions::MissingRegion;
use ampora_api_types::rollouts::{LIST_ROLLOUTS, Rollout};
use ampora_regions::cursor::{Cursor, SEPARATOR};
use ampora_regions::pages::{self, MergedPage, Position, RegionPage};
use ampora_regions::totals::{CountTotals, SummaryTotals};
use ampora_regions::{CallError, wire};
use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderMap, HeaderValue, header};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::remote::{RegionRegistry, Remote, refusal_problem};
use super::target::{LocalCall, Scope};
use crate::Api;
use crate::http::blocking::blocking;
use crate::http::freshness::{CONSISTENT, STALE};
use crate::http::paging::{PageKeys, PageRequest};
use crate::http::problem::{Code, Problem};
use crate::http::request_layer::RequestPermit;

/// The maximum size of a page or a flow from a region.
const PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The maximum size of a summary or of counts.
const TOTALS_BYTES_MAX: usize = 512 * 1024;
/// The maximum size of any other answer.
pub(super) const OBJECT_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Adds the field `positions` to a page: the sort key and `continue` token of each item. Responses without
/// [`PageKeys`] are returned unchanged.
pub(super) async fn with_positions(mut response: Response) -> Result<Response, Problem> {
    let Some(PageKeys { page, keys }) = response.extensions_mut().remove() else {
        return Ok(response);
    };
    let positions: Vec<_> =
        keys.iter().map(|(sort_key, token_key)| Position(hex::encode(sort_key), page.token(token_key))).collect();
    let mut response = read_whole_answer(response).await?;
    response.headers_mut().remove(header::CONTENT_LENGTH);
    Ok(response.map(|body| {
        Body::from(pages::with_field(&String::from_utf8_lossy(&body), "positions", &json!(positions).to_string()))
    }))
}

/// The complete answer of a cluster.
type Answer = Response<Bytes>;

async fn read_whole_answer(response: Response) -> Result<Answer, Problem> {
    let (head, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.map_err(|error| Problem::new(Code::Internal, error))?;
    Ok(http::Response::from_parts(head, body))
}

/// The answers of all clusters in a scope.
struct ClusterAnswers {
    api: Api,
    own: Option<(Arc<str>, Answer)>,
    others: Vec<(Arc<Remote>, Result<Answer, CallError>)>,
}

/// Two lists: the parsed answers by cluster name, starting with this cluster, and the regions without a valid answer.
type ParsedAnswers<T> = (Vec<(Arc<str>, T)>, Vec<MissingRegion>);

impl ClusterAnswers {
    /// Sends the request to all clusters concurrently. `target_of` maps a cluster's name to the request for that
    /// cluster.
    async fn gather(
        api: &Api,
        scope: &Scope,
        local: LocalCall,
        bytes_max: usize,
        target_of: &(dyn Fn(&str) -> Request + Sync),
    ) -> Result<Self, Problem> {
        let permit = local.request.extensions().get::<RequestPermit>().cloned();
        let own = async {
            let answer = match scope.named_region() {
                Some(_) => None,
                None => match local.run(api, &target_of(&scope.own_name)).await {
                    Err(problem) if problem.code() == Code::AgentNotFound && scope.is_all() => None,
                    answer => Some(read_whole_answer(with_positions(answer?).await?).await?),
                },
            };
            // Release the permit, so that a slow region cannot block local requests. Each region has its own limit.
            permit.inspect(RequestPermit::release);
            Ok::<_, Problem>(answer.map(|answer| (Arc::clone(&scope.own_name), answer)))
        };
        let mut calls = Vec::new();
        for remote in &scope.remotes {
            let target = target_of(&remote.link.name);
            calls.push(async move { (Arc::clone(remote), remote.get(&target, bytes_max).await) });
        }
        let (own, others) = tokio::try_join!(own, async { Ok(join_all(calls).await) })?;
        if let (Some(remote), [(_, Err(error))]) = (scope.named_region(), &others[..])
            && let Some(problem) = refusal_problem(&remote.link.name, error)
        {
            return Err(problem);
        }
        Ok(Self { api: api.clone(), own, others })
    }

    async fn gather_totals(api: &Api, scope: &Scope, local: LocalCall) -> Result<Self, Problem> {
        Self::gather(api, scope, local, TOTALS_BYTES_MAX, &|_| scope.target.clone()).await
    }

    fn parse<'a, T>(
        &'a self,
        parse_body: impl Fn(&'a [u8]) -> Result<T, CallError>,
    ) -> Result<ParsedAnswers<T>, Problem> {
        let mut parsed = Vec::new();
        let mut missing = Vec::new();
        if let Some((name, answer)) = &self.own {
            let own = parse_body(answer.body()).map_err(|error| Problem::new(Code::Internal, error))?;
            parsed.push((Arc::clone(name), own));
        }
        for (remote, answer) in &self.others {
            match answer.as_ref().map_err(CallError::clone).and_then(|answer| parse_body(answer.body())) {
                Ok(value) => parsed.push((Arc::clone(&remote.link.name), value)),
                Err(error) => missing.push(remote.to_missing_region(&self.api, &error)),
            }
        }
        Ok((parsed, missing))
    }

    /// Serializes a merged answer as JSON, and adds the fields `incomplete` and `applied_index`.
    fn render(&self, merged: impl Serialize, missing: &[MissingRegion]) -> String {
        let mut body = json!(merged);
        body["incomplete"] = json!(missing);
        body["applied_index"] = self.api.backend.view().applied_index.into();
        body.to_string()
    }

    /// Builds the response on a blocking thread. The response is marked as stale if any cluster's answer is stale.
    async fn respond(
        self,
        merge: impl FnOnce(&Self) -> Result<String, Problem> + Send + 'static,
    ) -> Result<Response, Problem> {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if self.is_stale() {
            headers.insert(STALE, HeaderValue::from_static("true"));
        }
        let guard = Arc::clone(&self.api.state::<RegionRegistry>().merge_lock).lock_owned().await;
        let merging = blocking(move || {
            let _guard = guard;
            merge(&self)
        });
        Ok((headers, merging.await??).into_response())
    }

    fn is_stale(&self) -> bool {
        let others = self.others.iter().filter_map(|(_, answer)| answer.as_ref().ok());
        others.chain(self.own.iter().map(|(_, answer)| answer)).any(|answer| answer.headers().contains_key(STALE))
    }
}

/// Merges the clusters' pages of agents, groups or rollouts into one page.
pub(super) async fn list(api: &Api, scope: &Scope, local: LocalCall) -> Result<Response, Problem> {
    let target = &scope.target;
    let filters = target.with("limit", None).with("continue", None).with("labels", None).with(CONSISTENT, None);
    let page = PageRequest::new(&target.path, target.get("limit"), &[Some(&scope.region), Some(&filters.target())])?;
    let mut cursor = match target.get("continue") {
        None => Cursor::default(),
        Some(token) => {
            // The first part ties the token to these filters. The second holds each region's own `continue` token.
            let (filter_token, cursor) = token.split_once(SEPARATOR).ok_or_else(|| page.invalid_token())?;
            page.key_in(filter_token)?;
            Cursor::parse(cursor).ok_or_else(|| page.invalid_token())?
        }
    };
    let target = target.with("limit", Some(&page.limit.to_string()));
    let answers =
        ClusterAnswers::gather(api, scope, local, PAGE_BYTES_MAX, &|name| target.with("continue", cursor.get(name)))
            .await?;
    let merge = move |answers: &ClusterAnswers| {
        let (parsed, missing) = answers.parse(|body| parse_page(body, page.limit, &target))?;
        let MergedPage { items, has_more } = pages::merge(&parsed, page.limit, &mut cursor);
        let mut body = json!({"continue": has_more.then(|| format!("{}{SEPARATOR}{cursor}", page.token(&[])))});
        if let Some(total) = parsed.iter().filter_map(|(_, part)| part.total).reduce(u64::saturating_add) {
            body["total"] = total.into();
        }
        Ok(pages::with_field(&answers.render(body, &missing), "items", &items))
    };
    answers.respond(merge).await
}

/// Parses one cluster's page of the list `target`, and checks that the typed client can read its items.
fn parse_page<'a>(body: &'a [u8], limit: usize, target: &Request) -> Result<RegionPage<'a>, CallError> {
    let page = RegionPage::parse(body, limit)?;
    if target.path == LIST_GROUPS.signature.path {
        page.check_items::<Group>()?;
    } else if target.path == LIST_ROLLOUTS.signature.path {
        page.check_items::<Rollout>()?;
    } else if target.get("fields") != Some("row") {
        page.check_items::<Agent>()?;
    }
    Ok(page)
}

/// Adds up the counts of agents.
pub(super) async fn counts(api: &Api, scope: &Scope, local: LocalCall) -> Result<Response, Problem> {
    let merge = |answers: &ClusterAnswers| {
        let (parsed, missing) = answers.parse(wire::parse)?;
        Ok(answers.render(CountTotals::sum(parsed.into_iter().map(|(_, part)| part)), &missing))
    };
    ClusterAnswers::gather_totals(api, scope, local).await?.respond(merge).await
}

/// Adds up summaries. Fails if no cluster has answered, because zeros would look like a healthy fleet.
pub(super) async fn summary(api: &Api, scope: &Scope, local: LocalCall) -> Result<Response, Problem> {
    let merge = |answers: &ClusterAnswers| {
        let (parsed, mut missing) = answers.parse(wire::parse)?;
        match missing.pop_if(|_| parsed.is_empty()) {
            Some(region) => Err(region.into()),
            None => Ok(answers.render(SummaryTotals::sum(parsed.into_iter()), &missing)),
        }
    };
    ClusterAnswers::gather_totals(api, scope, local).await?.respond(merge).await
}

/// Adds up flows of data. Fails if no cluster has answered, because zeros would look like a fleet without data.
pub(super) async fn flow(api: &Api, scope: &Scope, local: LocalCall) -> Result<Response, Problem> {
    let merge = |answers: &ClusterAnswers| {
        let (parsed, mut missing) = answers.parse(wire::parse)?;
        match missing.pop_if(|_| parsed.is_empty()) {
            Some(region) => Err(region.into()),
            None => Ok(json!(FleetFlow { incomplete: Some(missing), ..ampora_regions::flow::sum(parsed) }).to_string()),
        }
    };
    ClusterAnswers::gather(api, scope, local, PAGE_BYTES_MAX, &|_| scope.target.clone()).await?.respond(merge).await
}

/// Returns an object from one region. If several regions have a record of an agent, prefers a region where it is
/// connected.
pub(super) async fn object(api: &Api, scope: &Scope, local: LocalCall) -> Result<Response, Problem> {
    let mut answers = ClusterAnswers::gather(api, scope, local, OBJECT_BYTES_MAX, &|_| scope.target.clone()).await?;
    answers.others.retain(
        |(_, answer)| !matches!(answer, Err(CallError::Refused { code, .. }) if code == Code::AgentNotFound.as_str()),
    );
    let choose = |answers: &ClusterAnswers| {
        let (found, mut missing) = answers.parse(wire::parse::<Map<String, Value>>)?;
        let best =
            found.into_iter().min_by_key(|(_, object)| object.get("state").is_none_or(|state| state != "connected"));
        let Some((region, mut object)) = best else {
            return Err(missing
                .pop()
                .map_or_else(|| Problem::new(Code::AgentNotFound, "no region has this agent"), Problem::from));
        };
        object.insert("region".to_owned(), json!(region));
        if !missing.is_empty() {
            object.insert("incomplete".to_owned(), json!(missing));
        }
        Ok(Value::Object(object).to_string())
    };
    answers.respond(choose).await
}
