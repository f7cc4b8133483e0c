//! Checks the values of a starter part, and writes them into its YAML.
//!
//! Each value is written in quotes and has no `${`, so it can be neither further YAML nor a reference.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use ampora_api_types::flow::Signal;
use ampora_api_types::starters::{Starter, StarterField, StarterFieldKind as Kind};
use regex::{Captures, Regex, RegexBuilder};

use super::{Entry, LIBRARY, StarterError};
use crate::address::host;
use crate::yaml::scalar::quoted;

/// Maximum size of a value.
const VALUE_BYTES_MAX: usize = 4096;

static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\{\{([a-z_]+)\}\}").expect("the pattern is valid"));

/// The pattern and the description of each kind of value. The pattern of a list is that of one item.
static FORMS: LazyLock<[(Kind, Regex, &str); 11]> = LazyLock::new(|| {
    let host = r"([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])";
    let port = ":[0-9]{1,5}";
    [
        (Kind::Address, format!("(https?://)?{host}{port}"), "a host and a port"),
        (Kind::Header, "[A-Za-z0-9_-]{1,64}".to_owned(), "the name of a header"),
        (Kind::Path, r"[^$\p{Cc}]+".to_owned(), "a path without `$`"),
        (Kind::Paths, r"[^$\p{Cc}]+".to_owned(), "paths without `$`"),
        (Kind::Pattern, r"(\$?[^$\p{Cc}{]|\{)+\$?".to_owned(), "a regular expression without `${` or `$$`"),
        (Kind::Percent, "[1-9][0-9]?".to_owned(), "a whole number from 1 to 99"),
        (Kind::Severity, "(?i-u:debug|info|warn|error)".to_owned(), "one of the levels debug, info, warn and error"),
        (Kind::Text, r"[^$\p{Cc}]+".to_owned(), "a text without `$`"),
        (Kind::Secret, "[a-z0-9][a-z0-9._-]{0,62}".to_owned(), "the name of a secret, of at most 63 characters"),
        (Kind::Targets, format!("{host}{port}"), "hosts with their ports"),
        (Kind::Url, format!("https?://{host}({port})?(/[!-~&&[^$]]*)?"), "a URL without a password or `$`"),
    ]
    .map(|(kind, pattern, text)| (kind, Regex::new(&format!("^(?:{pattern})$")).expect("the pattern is valid"), text))
});

/// Returns the fields of a part, each with its key in the values of a choice.
pub(super) fn fields(starter: &Starter) -> impl Iterator<Item = (String, &StarterField)> {
    starter.fields.iter().map(|field| (format!("{}.{}", starter.name, field.name), field))
}

/// The values of one part.
pub(super) struct Values {
    /// The YAML for each placeholder.
    yaml: BTreeMap<&'static str, String>,
    /// The name of the secret that holds the key, and the hosts that may get it.
    pub(super) secret: Option<(String, Vec<Arc<str>>)>,
}

impl Values {
    /// Checks the `given` values of an entry whose component has this `id`.
    pub(super) fn of(entry: &'static Entry, id: &str, given: &BTreeMap<String, String>) -> Result<Self, StarterError> {
        let mut yaml = BTreeMap::from([("component", id.to_owned())]);
        yaml.extend(entry.constants.iter().map(|(name, text)| (name.as_str(), ottl_string(text))));
        yaml.extend(entry.routing_keys.values().find(|key| id.ends_with(*key)).map(|key| ("routing_key", key.clone())));
        let mut texts = BTreeMap::new();
        for (key, field) in fields(&entry.starter) {
            let text = given.get(&key).map_or("", |text| text.trim());
            if field.required || !text.is_empty() {
                yaml.insert(&field.name, to_yaml(key, field, text)?);
                texts.insert(&*field.name, text);
            }
        }
        let Some(endpoint) = texts.get("endpoint") else { return Ok(Self { yaml, secret: None }) };
        let is_insecure = endpoint.starts_with("http://");
        let host = host(endpoint);
        let field_needs = |field: &str, what: &str| {
            Err(StarterError::InvalidValue(format!("{}.{field}", entry.starter.name), what.to_owned()))
        };
        let has_signal = |signal: &Signal| endpoint.trim_end_matches('/').ends_with(&format!("/v1/{signal}"));
        if entry.component == "otlp_http" && entry.starter.signals.iter().any(has_signal) {
            return field_needs("endpoint", "a URL without /v1/logs and the like, which the collector adds");
        } else if is_insecure && texts.contains_key("ca_file") {
            return field_needs("ca_file", "an endpoint with TLS");
        }
        let port = endpoint.rsplit(':').next().unwrap_or_default();
        yaml.extend([("insecure", is_insecure.to_string()), ("host", quoted(host)), ("port", quoted(port))]);
        let Some(&secret) = texts.get("key") else {
            return if texts.contains_key("header") {
                field_needs("header", "a key")
            } else {
                Ok(Self { yaml, secret: None })
            };
        };
        let header = quoted(texts.get("header").unwrap_or(&"Authorization"));
        yaml.insert("headers", format!("{{{header}: \"${{ampora:secret.{secret}}}\"}}"));
        // A secret can be restricted to hosts only with TLS. In that list, an IPv6 address needs brackets.
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let hosts = if is_insecure { Vec::new() } else { vec![host.into()] };
        Ok(Self { yaml, secret: Some((secret.to_owned(), hosts)) })
    }

    /// Replaces the placeholders of a text, and omits each line in which a placeholder has no value.
    pub(super) fn fill(&self, text: &str) -> String {
        let value = |found: &Captures<'_>| self.yaml.get(&found[1]).cloned();
        let text: String = text.lines().map(with_fragment).collect();
        let lines = text.split_inclusive('\n');
        let lines = lines.filter(|line| PLACEHOLDER.captures_iter(line).all(|found| value(&found).is_some()));
        lines
            .map(|line| PLACEHOLDER.replace_all(line, |found: &Captures<'_>| value(found).unwrap_or_default()))
            .collect()
    }
}

/// Returns a line with its end, or the lines of the fragment that it names.
fn with_fragment(line: &str) -> String {
    let content = line.trim_start();
    let indentation = &line[..line.len() - content.len()];
    let name = content.strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}"));
    let lines = name.and_then(|name| LIBRARY.fragments.get(name)).map_or(content, String::as_str).lines();
    lines.flat_map(|line| [indentation, line, "\n"]).collect()
}

/// Returns a string literal of OTTL, for a statement in single quotes. YAML would read some characters as line breaks.
fn ottl_string(text: &str) -> String {
    let literal = serde_json::Value::from(text).to_string();
    literal.replace('\'', "''").replace('\u{2028}', r"\u2028").replace('\u{2029}', r"\u2029")
}

/// Checks a value, and returns it as a scalar, a list or a term of OTTL.
fn to_yaml(key: String, field: &StarterField, text: &str) -> Result<String, StarterError> {
    let is_list = matches!(field.kind, Kind::Paths | Kind::Targets);
    // A comma between braces belongs to a pattern, such as `{a,b}.log`.
    let mut depth = 0_usize;
    let is_separator = |letter: char| {
        depth = (depth + usize::from(letter == '{')).saturating_sub(usize::from(letter == '}'));
        is_list && letter == ',' && depth == 0
    };
    let items: Vec<_> = text.split(is_separator).map(str::trim).collect();
    let (_, pattern, form) = FORMS.iter().find(|(kind, ..)| *kind == field.kind).expect("a test fills every field");
    if text.len() > VALUE_BYTES_MAX {
        return Err(StarterError::InvalidValue(key, format!("at most {VALUE_BYTES_MAX} bytes")));
    } else if !items.iter().all(|item| pattern.is_match(item)) || field.kind == Kind::Pattern && !is_regex(text) {
        let example = if field.required { format!(", such as {}", field.example) } else { String::new() };
        return Err(StarterError::InvalidValue(key, format!("{form}{example}")));
    }
    let items = items.into_iter().map(quoted).collect::<Vec<_>>().join(", ");
    Ok(match field.kind {
        Kind::Paths | Kind::Targets => format!("[{items}]"),
        Kind::Pattern | Kind::Text => ottl_string(text),
        Kind::Percent => text.to_owned(),
        Kind::Severity => format!("SEVERITY_NUMBER_{}", text.to_uppercase()),
        Kind::Address | Kind::Header | Kind::Path | Kind::Secret | Kind::Url | Kind::Other(_) => items,
    })
}

/// Checks only the syntax, because compiling a caller's pattern could take long.
fn is_regex(text: &str) -> bool {
    !matches!(RegexBuilder::new(text).size_limit(0).build(), Err(regex::Error::Syntax(_)))
}
