//! Parses labels, prints notes and escapes untrusted text for the command lines of all programs.

use std::borrow::Cow;
use std::io::{self, Write};

/// Parses a `KEY=VALUE` argument.
///
/// # Errors
/// Fails without a key.
pub fn parse_label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err("a label is KEY=VALUE".to_owned()),
    }
}

/// Writes to standard output.
///
/// # Errors
/// Fails if it cannot be written. A closed pipe, as with `| head`, is not an error.
pub fn print(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Prints a note to standard error, ignoring write errors.
pub fn print_note(text: &str) {
    drop(writeln!(io::stderr().lock(), "{text}"));
}

/// Escapes terminal control characters in untrusted text.
pub fn escape(text: &str) -> Cow<'_, str> {
    if text.contains(is_terminal_control) {
        let escaped =
            text.chars().map(|c| if is_terminal_control(c) { c.escape_default().to_string() } else { c.to_string() });
        Cow::Owned(escaped.collect())
    } else {
        Cow::Borrowed(text)
    }
}

/// Returns whether `c` is a control character, a bidirectional override or a line separator.
pub fn is_terminal_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{2028}' | '\u{2029}')
}
