//! The types that a collector gives to single values.

use std::sync::LazyLock;

use regex::Regex;

use crate::tree::YamlNode;

/// The numbers of Go's YAML parser, after it has removed underscores.
static NUMBER: LazyLock<Regex> = LazyLock::new(|| {
    let decimal = r"(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?";
    let pattern =
        format!(r"^([-+]?({decimal}|0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+|\.(inf|Inf|INF))|\.(nan|NaN|NAN))$");
    Regex::new(&pattern).expect("the pattern is valid")
});
/// The texts that Go's `time.ParseDuration` accepts.
static DURATION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^[-+]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))+)$").expect("the pattern is valid")
});

/// The type of a single value that is not null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    Boolean,
    Number,
    String,
}

impl Scalar {
    /// Returns `None` for a list or a map.
    pub(super) fn of(node: &YamlNode) -> Option<Self> {
        Some(match node.text()? {
            _ if !node.is_plain && !matches!(node.tag, Some("bool" | "float" | "int")) => Self::String,
            "true" | "True" | "TRUE" | "false" | "False" | "FALSE" => Self::Boolean,
            text if is_number(text) => Self::Number,
            _ => Self::String,
        })
    }
}

fn is_number(text: &str) -> bool {
    // An ID such as 1234e567 has the form of a number, but is too large for one.
    let is_too_large = !text.starts_with(['.', '+', '-']) && text.parse().is_ok_and(f64::is_infinite);
    !text.starts_with('_') && !is_too_large && NUMBER.is_match(&text.replace('_', ""))
}

pub(super) fn is_duration(text: &str) -> bool {
    DURATION.is_match(text)
}

/// Returns a decimal number, or a duration in nanoseconds; `None` for any other value.
pub(super) fn quantity(node: &YamlNode) -> Option<f64> {
    let text = node.text()?;
    if Scalar::of(node) == Some(Scalar::Number) {
        let is_octal = text.len() > 1 && text.starts_with('0') && !text.contains('.');
        return if is_octal { None } else { text.replace('_', "").parse().ok() };
    }
    if !is_duration(text) || text.starts_with('-') {
        return None;
    }
    let is_digit = |letter: char| letter.is_ascii_digit() || letter == '.';
    let amounts = text.split(|letter| !is_digit(letter)).filter(|amount| !amount.is_empty());
    let units = text.trim_start_matches('+').split(is_digit).filter(|unit| !unit.is_empty());
    let parts = amounts.zip(units).map(|(amount, unit)| {
        let factor = match unit {
            "h" => 3600e9,
            "m" => 60e9,
            "s" => 1e9,
            "ms" => 1e6,
            "ns" => 1.0,
            _ => 1e3,
        };
        Some(amount.parse::<f64>().ok()? * factor)
    });
    parts.sum::<Option<f64>>()
}
