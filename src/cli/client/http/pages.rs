//! Reads all pages of a list.

use http::StatusCode;
use serde_json::Value;

use super::{Call, Client, ClientError};

/// The largest page size that the REST API allows.
const PAGE_ITEMS_MAX: u32 = 1000;

/// Maximum number of pages per list. Without this limit, a remote region could return continuation tokens forever.
const PAGES_MAX: usize = 10_000;

impl Client {
    /// Fetches one page. `is_continued` is true for every page but the first.
    ///
    /// A response lists the regions that did not answer in its `incomplete` field. If such a page has no continuation
    /// token, it looks like the last page, although those regions may have more items. Unless it is the first page, it
    /// is requested again, so that the list is not truncated.
    async fn fetch_page(&self, call: Call<'_>, is_continued: bool) -> Result<Value, ClientError> {
        for _ in 0..super::RETRIES_MAX {
            let page = self.get(call.clone()).await?;
            if !is_continued || page["continue"].is_string() || page["incomplete"][0].is_null() {
                return Ok(page);
            }
        }
        self.get(call).await
    }

    /// Fetches up to `limit` items of a list. `field` names the array of items in each response.
    ///
    /// Returns the last response, with the items of all pages in `field`. Its `continue` token, if any, points to the
    /// items beyond `limit`.
    pub(in crate::client) async fn pages(
        &self,
        call: Call<'_>,
        field: &str,
        limit: Option<u32>,
    ) -> Result<Value, ClientError> {
        let mut items: Vec<Value> = Vec::new();
        let mut continue_token: Option<String> = None;
        let mut is_complete = true;
        for _ in 0..PAGES_MAX {
            let fetched = u32::try_from(items.len()).unwrap_or(u32::MAX);
            let page_size = limit.map_or(PAGE_ITEMS_MAX, |limit| limit.saturating_sub(fetched).min(PAGE_ITEMS_MAX));
            let page_call = call.clone().with("limit", Some(page_size)).with("continue", continue_token.as_ref());
            let mut response = self.fetch_page(page_call, continue_token.is_some()).await?;
            let Some(Value::Array(page)) = response.get_mut(field).map(Value::take) else {
                return Err(self.invalid_list(format!("the list has no `{field}`")));
            };
            let is_empty = page.is_empty();
            items.extend(page);
            // History lists set `complete` to false if a store was unavailable or out of date. This field is unrelated
            // to `incomplete`, which names regions.
            is_complete &= response["complete"] != false;
            let next = response.get("continue").and_then(Value::as_str);
            let is_limit_reached = limit.is_some_and(|limit| items.len() >= limit as usize);
            match next {
                // A page can be empty if the node reached its scan limit. Continue as long as the token advances.
                Some(next) if !is_limit_reached && (!is_empty || continue_token.as_deref() != Some(next)) => {
                    continue_token = Some(next.to_owned());
                }
                Some(_) | None => {
                    response[field] = Value::Array(items);
                    if !is_complete {
                        response["complete"] = Value::Bool(false);
                    }
                    return Ok(response);
                }
            }
        }
        Err(self.invalid_list(format!("the list has more than {PAGES_MAX} pages")))
    }

    fn invalid_list(&self, reason: String) -> ClientError {
        ClientError::UnexpectedResponse { url: self.base_url().to_owned(), status: StatusCode::OK.as_u16(), reason }
    }
}
