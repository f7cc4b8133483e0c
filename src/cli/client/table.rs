//! Tables. A column states its heading and its cells together, and every cell is escaped.

use std::fmt::Display;

use super::cells::cell;
use super::text::{RenderOptions, table};

/// A table with one row for each item.
pub(super) struct Table<'a, T> {
    items: &'a [T],
    is_wide: bool,
    headings: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl<'a, T> Table<'a, T> {
    pub(super) fn new(items: &'a [T], options: &RenderOptions) -> Self {
        Self { items, is_wide: options.is_wide, headings: Vec::new(), rows: vec![Vec::new(); items.len()] }
    }

    /// Adds a column.
    pub(super) fn column<V: Display>(mut self, heading: &'static str, value: impl Fn(&'a T) -> V) -> Self {
        self.headings.push(heading);
        for (row, item) in self.rows.iter_mut().zip(self.items) {
            row.push(cell(value(item)));
        }
        self
    }

    /// Adds a column that only `-o wide` shows.
    pub(super) fn wide<V: Display>(self, heading: &'static str, value: impl Fn(&'a T) -> V) -> Self {
        if self.is_wide { self.column(heading, value) } else { self }
    }

    /// Formats the table, or `empty_text` if it has no rows. Lines are not wrapped, so that UIDs can be copied.
    pub(super) fn render(self, empty_text: &str) -> String {
        table(&self.headings, self.rows, empty_text)
    }
}
