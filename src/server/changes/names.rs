//! Validates the names and selectors in requests. A `pointer` is the location of the text in the request.

use std::sync::Arc;

use ampora_fleet::selector::Selector;

use crate::ChangeError;

/// Maximum length of a name in bytes.
const NAME_BYTES_MAX: usize = 63;

/// Validates the name of a configuration or group.
///
/// # Errors
/// Fails if the name does not match `[a-z0-9][a-z0-9._-]{0,62}`.
pub fn validate_name(name: &str, pointer: &str) -> Result<Arc<str>, ChangeError> {
    let first = name.bytes().next();
    let has_valid_start = first.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    let has_valid_bytes = name
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'.' | b'_' | b'-'));
    if has_valid_start && has_valid_bytes && name.len() <= NAME_BYTES_MAX {
        return Ok(Arc::from(name));
    }
    Err(ChangeError::invalid(
        pointer,
        "a name must have 1 to 63 characters of a-z, 0-9, '.', '_' and '-', and begin with a \
         letter or digit",
    ))
}

/// Parses a selector.
///
/// # Errors
/// Fails with the position of the syntax error.
pub fn parse_selector(text: &str, pointer: &str) -> Result<Selector, ChangeError> {
    Selector::parse(text).map_err(|error| ChangeError::InvalidSelector {
        pointer: pointer.to_owned(),
        offset: error.offset,
        message: error.message,
    })
}

/// Parses the selector of a group or a stage.
///
/// # Errors
/// Fails if the selector is invalid or uses a key that is reserved for filters.
pub fn parse_group_selector(text: &str, pointer: &str) -> Result<Selector, ChangeError> {
    let selector = parse_selector(text, pointer)?;
    match selector.reserved_key() {
        Some(key) => Err(ChangeError::ReservedKey { pointer: pointer.to_owned(), key: key.to_string() }),
        None => Ok(selector),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_must_match_the_documented_pattern() {
        for valid in ["a", "0", "edge-1.2_x", &"a".repeat(63)] {
            assert!(validate_name(valid, "").is_ok(), "{valid}");
        }
        for invalid in ["", "-a", ".a", "A", "a/b", "ä", &"a".repeat(64)] {
            let error = validate_name(invalid, "").expect_err(invalid).to_string();
            assert!(error.starts_with("a name must have 1 to 63 characters"), "{error}");
        }
    }
}
