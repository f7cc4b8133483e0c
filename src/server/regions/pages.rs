//! Merges the paginated lists of several regions (Ampora clusters) into a single page.
//!
//! A region sends the position of each item with its page. For the next page, each region resumes after the last of
//! its items that was merged. No state is kept between pages, and no item is skipped if a region is temporarily
//! unreachable.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::CallError;
use super::cursor::{Cursor, is_valid_part};

/// The position of an item: its sort key, and the token that continues the list after it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Position(pub String, pub String);

/// A page of one region. Its items are kept as text, so fields unknown to this version pass through.
#[derive(Debug, Deserialize)]
pub struct RegionPage<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
    positions: Vec<Position>,
    r#continue: Option<String>,
    /// The number of items in the whole list, if the region reports it.
    pub total: Option<u64>,
}

impl<'a> RegionPage<'a> {
    /// Parses a region's answer. Fails if it is malformed or has more than `limit` items.
    pub fn parse(body: &'a [u8], limit: usize) -> Result<Self, CallError> {
        let page: Self = serde_json::from_slice(body).map_err(CallError::invalid)?;
        let is_valid = page.items.len() <= limit
            && page.items.len() == page.positions.len()
            && (page.r#continue.is_none() || !page.items.is_empty())
            && page.items.iter().all(|item| item.get().starts_with('{'))
            && page.positions.iter().all(|Position(_, token)| is_valid_part(token));
        is_valid.then_some(page).ok_or_else(|| CallError::invalid("the items do not form a page"))
    }

    /// Fails unless every item can be read as a `T`. Otherwise, one region could make the merged page unreadable.
    pub fn check_items<T: DeserializeOwned>(&self) -> Result<(), CallError> {
        self.items
            .iter()
            .try_for_each(|item| serde_json::from_str::<T>(item.get()).map(drop))
            .map_err(CallError::invalid)
    }
}

/// One page with the items of several regions.
#[derive(Debug)]
pub struct MergedPage {
    /// A JSON array.
    pub items: String,
    pub has_more: bool,
}

/// Returns the first `limit` items, and moves `cursor` past them.
///
/// Items with equal sort keys are ordered by the name of their region.
pub fn merge(pages: &[(Arc<str>, RegionPage<'_>)], limit: usize, cursor: &mut Cursor) -> MergedPage {
    let mut merged_counts = vec![0; pages.len()];
    let mut items = Vec::new();
    while items.len() < limit {
        let next_items = pages.iter().enumerate().filter_map(|(index, (region, page))| {
            let Position(sort_key, token) = page.positions.get(merged_counts[index])?;
            Some((sort_key, region, token, index))
        });
        let Some((_, region, token, index)) = next_items.min() else {
            break;
        };
        items.push(with_region(pages[index].1.items[merged_counts[index]].get(), region));
        cursor.set(region, token);
        merged_counts[index] += 1;
    }
    let mut progress = pages.iter().zip(merged_counts);
    let has_more = progress.any(|((_, page), count)| count < page.items.len() || page.r#continue.is_some());
    MergedPage { items: format!("[{}]", items.join(",")), has_more }
}

/// Appends the field `region` to the text of a JSON object. Names of regions need no escaping.
pub(crate) fn with_region(object: &str, region: &str) -> String {
    with_field(object, "region", &format!("\"{region}\""))
}

/// Appends a field to the text of a JSON object. The new field comes last, so it overrides any field of the same name.
pub fn with_field(object: &str, name: &str, json: &str) -> String {
    let unclosed = object.strip_suffix('}').unwrap_or(object).trim_end();
    let comma = if unclosed == "{" { "" } else { "," };
    format!("{unclosed}{comma}\"{name}\":{json}}}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn page_of(keys: &BTreeSet<u8>, after: Option<&str>, limit: usize) -> String {
        let first = after.map_or(0, |token| token.parse::<u8>().unwrap() + 1);
        let page = || keys.range(first..).take(limit);
        let items: Vec<_> = page().map(|key| json!({"key": key, "region": "forged"})).collect();
        let positions: Vec<_> = page().map(|key| Position(format!("{key:02}"), key.to_string())).collect();
        json!({"items": items, "positions": positions, "continue": keys.range(first..).nth(limit).map(|_| "more")})
            .to_string()
    }

    /// Reads all pages. Region 0 does not answer for the page with the number `outage`.
    fn read_all(regions: &[BTreeSet<u8>], limit: usize, outage: Option<usize>) -> Vec<(u64, String)> {
        let (mut cursor, mut merged) = (Cursor::default(), Vec::new());
        for number in 0.. {
            let is_outage = outage == Some(number);
            let answering = regions.iter().enumerate().skip(is_outage.into());
            let bodies: Vec<_> = answering
                .map(|(index, keys)| (index.to_string(), page_of(keys, cursor.get(&index.to_string()), limit)))
                .collect();
            let pages: Vec<_> = bodies
                .iter()
                .map(|(name, body)| (name.as_str().into(), RegionPage::parse(body.as_bytes(), limit).unwrap()))
                .collect();
            let MergedPage { items, has_more } = merge(&pages, limit, &mut cursor);
            for item in serde_json::from_str::<Vec<Value>>(&items).unwrap() {
                merged.push((item["key"].as_u64().unwrap(), item["region"].as_str().unwrap().to_owned()));
            }
            // If a region was missing from the last page, continue from the cursor to fetch its remaining items.
            if !has_more && !is_outage {
                break;
            }
            cursor = Cursor::parse(&cursor.to_string()).unwrap_or_default();
        }
        merged
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn pages_hold_every_item_once(regions in vec(btree_set(0..20_u8, 0..12), 1..5), limit in 1..8_usize, outage in 0..4_usize) {
            let mut expected = Vec::new();
            for (index, keys) in regions.iter().enumerate() {
                expected.extend(keys.iter().map(|key| (u64::from(*key), index.to_string())));
            }
            expected.sort();
            prop_assert_eq!(&read_all(&regions, limit, None), &expected);
            let mut interrupted = read_all(&regions, limit, Some(outage));
            interrupted.sort();
            prop_assert_eq!(interrupted, expected);
        }
    }

    #[test]
    fn malformed_pages_are_rejected() {
        for body in [
            r#"{"items": [{}], "positions": [["0", "a~other~b"]]}"#,
            r#"{"items": [], "positions": [], "continue": "a"}"#,
            r#"{"items": [1], "positions": [["0", "a"]]}"#,
            r#"{"items": [], "positions": [["0", "a"]]}"#,
        ] {
            let error = RegionPage::parse(body.as_bytes(), 1).unwrap_err();
            assert!(matches!(&error, CallError::Invalid(why) if why == "the items do not form a page"), "{error}");
        }
        assert_eq!(with_region("{ }", "eu"), r#"{"region":"eu"}"#);
    }
}
