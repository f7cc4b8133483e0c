//! A builder for tables. Each column is declared with its heading and a function that returns its cell. Every cell is
//! escaped.

use std::fmt::Display;

use ampora_api_types::regions::MissingRegion;

use super::cells::{cell, optional};
use super::regions::scope::missing_regions_lines;
use super::text::{RenderOptions, escape_lines, table};

/// A table with one row for each item.
pub(super) struct Table<'a, T> {
    items: &'a [T],
    is_wide: bool,
    headings: Vec<&'static str>,
    rows: Vec<Vec<String>>,
    /// The regions that did not respond, if the list was requested with `--region`.
    incomplete: Option<&'a [MissingRegion]>,
}

impl<'a, T> Table<'a, T> {
    pub(super) fn new(items: &'a [T], options: &RenderOptions) -> Self {
        let rows = vec![Vec::new(); items.len()];
        Self { items, is_wide: options.is_wide, headings: Vec::new(), rows, incomplete: None }
    }

    /// Adds the column `CLUSTER`, and a line for each region that did not respond. Only a list that was requested with
    /// `--region` has the field `incomplete`; without it, the table stays as it is.
    pub(super) fn regions<V: Display>(
        self,
        incomplete: Option<&'a [MissingRegion]>,
        region: impl Fn(&'a T) -> Option<V>,
    ) -> Self {
        Self { incomplete, ..self }.clusters(incomplete.is_some(), region)
    }

    /// Adds only the column `CLUSTER`, if the answer was requested with `--region`.
    pub(super) fn clusters<V: Display>(self, has_regions: bool, region: impl Fn(&'a T) -> Option<V>) -> Self {
        if has_regions { self.column("CLUSTER", |item| optional(region(item))) } else { self }
    }

    /// Adds the column `TEAM`, if an item has a team.
    pub(super) fn teams<V: Display>(self, team: impl Fn(&'a T) -> Option<V>) -> Self {
        let has_teams = self.items.iter().any(|item| team(item).is_some());
        if has_teams { self.column("TEAM", |item| optional(team(item))) } else { self }
    }

    /// Adds a column.
    pub(super) fn column<V: Display>(mut self, heading: &'static str, value: impl Fn(&'a T) -> V) -> Self {
        self.headings.push(heading);
        for (row, item) in self.rows.iter_mut().zip(self.items) {
            row.push(cell(value(item)));
        }
        self
    }

    /// Adds a last column whose cells may have several lines.
    pub(super) fn multiline(mut self, heading: &'static str, value: impl Fn(&'a T) -> &'a str) -> Self {
        self.headings.push(heading);
        for (row, item) in self.rows.iter_mut().zip(self.items) {
            row.push(escape_lines(value(item).trim_end()));
        }
        self
    }

    /// Adds a column that only `-o wide` shows.
    pub(super) fn wide<V: Display>(self, heading: &'static str, value: impl Fn(&'a T) -> V) -> Self {
        if self.is_wide { self.column(heading, value) } else { self }
    }

    /// Formats the table after a blank line, or returns an empty string if it has no rows.
    pub(super) fn render_as_section(self) -> String {
        if self.rows.is_empty() { String::new() } else { format!("\n{}", self.render("")) }
    }

    /// Formats the table, or `empty_text` if it has no rows. Lines are not wrapped, so that UIDs can be copied.
    pub(super) fn render(self, empty_text: &str) -> String {
        match self.incomplete {
            Some(missing) => table(&self.headings, self.rows, "nothing found") + &missing_regions_lines(missing),
            None => table(&self.headings, self.rows, empty_text),
        }
    }
}
