//! A cursor that stores one position for each region (Ampora cluster). It is used in `continue` tokens and event ids.

use std::collections::BTreeMap;
use std::fmt;

use ampora_fleet::records::Regions;

/// The separator between the parts of a cursor. It occurs neither in region names nor in positions, and is URL-safe.
pub const SEPARATOR: char = '~';
const PART_BYTES_MAX: usize = 256;

/// A map from region names to positions. A position is a `continue` token or an event id that only its region
/// interprets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor(BTreeMap<String, String>);

impl Cursor {
    /// Parses the text form. Returns `None` if it is malformed or names too many regions.
    pub fn parse(text: &str) -> Option<Self> {
        let mut cursor = Self::default();
        let mut parts = text.split(SEPARATOR);
        while let Some(region) = parts.next() {
            let position = parts.next().filter(|position| is_valid_part(position))?;
            if !is_valid_part(region) || cursor.0.len() > Regions::MAX {
                return None;
            }
            cursor.set(region, position);
        }
        Some(cursor)
    }

    /// Returns the position of a region.
    pub fn get(&self, region: &str) -> Option<&str> {
        self.0.get(region).map(String::as_str)
    }

    /// Sets the position of a region.
    pub fn set(&mut self, region: &str, position: &str) {
        self.0.insert(region.to_owned(), position.to_owned());
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (region, position)) in self.0.iter().enumerate() {
            if index > 0 {
                write!(f, "{SEPARATOR}")?;
            }
            write!(f, "{region}{SEPARATOR}{position}")?;
        }
        Ok(())
    }
}

/// Returns `true` if `text` can be a part of a cursor: it is short, not empty, and has only safe characters.
pub(super) fn is_valid_part(text: &str) -> bool {
    (1..=PART_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}
