//! Writes a response as CSV, as RFC 4180 describes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::text::escape_lines;

/// The fields that identify a row. Their columns come first.
const LEADING_COLUMNS: [&str; 5] = ["at", "id", "instance_uid", "name", "seq"];

/// The fields of one row, by their path, such as `health.status`.
type Row<'a> = BTreeMap<String, &'a Value>;

/// Formats one row for each item of a list, or one row for any other response. Lists in a row stay JSON.
pub(super) fn of(response: &Value) -> String {
    let items = response["items"].as_array().map_or(std::slice::from_ref(response), Vec::as_slice);
    let mut rows = vec![Row::new(); items.len()];
    for (row, item) in rows.iter_mut().zip(items) {
        flatten(String::new(), item, row);
    }
    let headings: BTreeSet<_> = rows.iter().flat_map(Row::keys).collect();
    let mut headings: Vec<_> = headings.into_iter().collect();
    headings.sort_by_key(|heading| !LEADING_COLUMNS.contains(&heading.as_str()));
    let cells = |row: &Row<'_>| line(headings.iter().map(|heading| row.get(*heading).copied().map(cell)));
    let head = (!headings.is_empty()).then(|| line(headings.iter().map(|heading| Some(text_cell(heading)))));
    head.into_iter().chain(rows.iter().map(cells)).collect()
}

fn flatten<'a>(path: String, value: &'a Value, row: &mut Row<'a>) {
    if let Some(fields) = value.as_object() {
        for (name, field) in fields {
            flatten(if path.is_empty() { name.clone() } else { format!("{path}.{name}") }, field, row);
        }
    } else if !value.is_null() {
        row.insert(path, value);
    }
}

fn line(cells: impl Iterator<Item = Option<String>>) -> String {
    cells.map(Option::unwrap_or_default).collect::<Vec<_>>().join(",") + "\r\n"
}

fn cell(value: &Value) -> String {
    match value.as_str() {
        Some(text) => text_cell(text),
        None if value.is_array() => text_cell(&value.to_string()),
        None => value.to_string(),
    }
}

/// Quotes a text for CSV. A text that a spreadsheet would run as a formula is prefixed with an apostrophe, because
/// agents choose their own names and labels.
fn text_cell(text: &str) -> String {
    let guard = if text.trim_start().starts_with(['=', '+', '-', '@']) { "'" } else { "" };
    let text = format!("{guard}{}", escape_lines(text));
    if text.contains(['"', ',', ';', '\t', '\n']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_field_of_any_item_has_a_column() {
        let items = json!([{"name": "a", "labels": {"env": "x"}, "n": -1}, {"name": "b", "n": null, "parts": ["c"]}]);
        assert_eq!(of(&json!({"items": items})), "name,labels.env,n,parts\r\na,x,-1,\r\nb,,,\"[\"\"c\"\"]\"\r\n");
        assert_eq!(of(&json!({"name": "a"})), "name\r\na\r\n");
        assert_eq!(of(&json!({"items": []})), "");
    }

    #[test]
    fn a_text_is_neither_a_formula_nor_a_control_sequence() {
        assert_eq!([" =1", "a,b", "\u{1b}"].map(text_cell), ["' =1", "\"a,b\"", "\\u{1b}"]);
    }
}
