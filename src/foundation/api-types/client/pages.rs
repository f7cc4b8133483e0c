//! Reads all pages of a list.

use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{CallError, Client, Pending, RETRIES_MAX, Reply};
use crate::endpoint::{Call, Request};
use crate::paging::LIMIT_MAX;

/// Maximum number of pages per list. Without this limit, a remote region could return continuation tokens forever.
const PAGES_MAX: usize = 10_000;

impl Client {
    /// Fetches up to `limit` items of a list, or all of them. `field` names the array of items in each response.
    ///
    /// Returns the last response, with the items of all pages in `field`. Its `continue` token, if any, points to the
    /// items beyond `limit`.
    ///
    /// # Errors
    /// Fails like [`Self::call`], or if the list has more than 10 000 pages.
    pub async fn pages<R: DeserializeOwned, Q>(
        &self,
        call: Call<R, Q>,
        field: &str,
        limit: Option<u32>,
    ) -> Result<Reply<R>, CallError> {
        let json =
            self.merge_pages(call.request.clone(), field, limit.map_or(usize::MAX, |limit| limit as usize)).await?;
        self.parse(&call.request, StatusCode::OK, json)
    }

    fn merge_pages<'a>(&'a self, mut request: Request, field: &'a str, limit: usize) -> Pending<'a, Value> {
        Box::pin(async move {
            let mut items: Vec<Value> = Vec::new();
            let mut continue_token: Option<String> = None;
            let mut gaps: Vec<Value> = Vec::new();
            for _ in 0..PAGES_MAX {
                request.set("limit", Some(limit.saturating_sub(items.len()).min(LIMIT_MAX).to_string()));
                request.set("continue", continue_token.clone());
                let mut response = self.fetch_page(&request, continue_token.is_some()).await?;
                let Some(Value::Array(page)) = response.get_mut(field).map(Value::take) else {
                    return Err(self.unexpected(&request, StatusCode::OK, &format!("the list has no `{field}`")));
                };
                let is_empty = page.is_empty();
                items.extend(page);
                // Each page from history names the gaps of its own period.
                for gap in response["coverage"]["gaps"].as_array().into_iter().flatten() {
                    if !gaps.contains(gap) {
                        gaps.push(gap.clone());
                    }
                }
                match response.get("continue").and_then(Value::as_str) {
                    // A page can be empty if the node reached its scan limit. Continue while the token advances.
                    Some(next) if items.len() < limit && (!is_empty || continue_token.as_deref() != Some(next)) => {
                        continue_token = Some(next.to_owned());
                    }
                    Some(_) | None => {
                        response[field] = Value::Array(items);
                        if !gaps.is_empty() {
                            response["coverage"]["gaps"] = Value::Array(gaps);
                            if let Some(complete) = response.get_mut("complete") {
                                *complete = Value::Bool(false);
                            }
                        }
                        return Ok(response);
                    }
                }
            }
            Err(self.unexpected(&request, StatusCode::OK, &format!("the list has more than {PAGES_MAX} pages")))
        })
    }

    /// Fetches one page. `is_continued` is true for every page but the first.
    ///
    /// A response lists the regions that did not answer in its `incomplete` field. If such a page has no continuation
    /// token, it looks like the last page, although those regions may have more items. Unless it is the first page, it
    /// is requested again, so that the list is not truncated.
    async fn fetch_page(&self, request: &Request, is_continued: bool) -> Result<Value, CallError> {
        for _ in 0..RETRIES_MAX {
            let (_, page) = self.call_untyped(request).await?;
            if !is_continued || page["continue"].is_string() || page["incomplete"][0].is_null() {
                return Ok(page);
            }
        }
        Ok(self.call_untyped(request).await?.1)
    }
}
