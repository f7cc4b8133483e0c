//! Classifies setting names as sensitive, and values as harmless.

use std::cell::RefCell;

/// If a normalized name contains one of these, all values nested under it are secret.
const DEEP_SUBSTRINGS: [&str; 22] = [
    "accesskey",
    "apikey",
    "authorization",
    "bearer",
    "clientkey",
    "connectionstring",
    "connstr",
    "credential",
    "honeycombteam",
    "htpasswd",
    "keymaterial",
    "keypem",
    "passcode",
    "passphrase",
    "passwd",
    "password",
    "privatekey",
    "pwd",
    "secret",
    "sharedkey",
    "token",
    "userpass",
];

/// If the last word of a name is one of these, its value is secret if it is a string or a list of strings.
const SHALLOW_LAST_WORDS: [&str; 21] = [
    "auth",
    "authkey",
    "communities",
    "community",
    "cookie",
    "cookies",
    "cred",
    "creds",
    "dsn",
    "hmac",
    "jwt",
    "licence",
    "license",
    "otp",
    "pat",
    "pin",
    "psk",
    "salt",
    "sas",
    "sig",
    "signature",
];

/// If a normalized name ends in one of these or its plural, the setting is meant for a credential.
///
/// Most keys and tokens need no entry, because their values look random.
const CREDENTIAL_ENDINGS: [&str; 19] = [
    "accesskey",
    "apikey",
    "authorization",
    "community",
    "credential",
    "hmackey",
    "honeycombteam",
    "ingestkey",
    "licensekey",
    "passcode",
    "passphrase",
    "passwd",
    "password",
    "privatekey",
    "pwd",
    "secret",
    "secretkey",
    "sharedkey",
    "token",
];

/// Ordinary words that end in `pass`.
const HARMLESS_PASS_WORDS: [&str; 6] = ["bypass", "compass", "fieldpass", "namepass", "proxypass", "tagpass"];

/// Words that only name the representation of a value, as in `key_data` or `key: {inline: …}`.
const REPRESENTATIONS: [&str; 9] = ["b64", "base64", "content", "data", "header", "hex", "inline", "string", "value"];

/// Suffixes that end in `key` but do not indicate a secret.
const HARMLESS_KEYS: [&str; 15] = [
    "allowedkey",
    "attributekey",
    "cachekey",
    "contextkey",
    "fieldkey",
    "foreignkey",
    "groupkey",
    "ignoredkey",
    "labelkey",
    "messagekey",
    "metadatakey",
    "partitionkey",
    "publickey",
    "routingkey",
    "sortkey",
];

/// Suffixes of settings that hold the location of a secret rather than the secret.
const LOCATION_SUFFIXES: [&str; 6] = ["file", "filename", "path", "url", "uri", "endpoint"];

/// Collector component types with sensitive-looking names. Their settings are checked individually.
const COMPONENTS: [&str; 3] = ["apikeyauth", "bearertokenauth", "webhookevent"];

/// Names that are sensitive in a document but common in messages, as in `unknown key: endpoint`.
const COMMON_WORDS: [&str; 9] = ["auth", "key", "keys", "licence", "license", "pin", "salt", "sig", "signature"];

/// The extent to which a setting's name marks its value as secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sensitivity {
    /// The name does not indicate a secret.
    #[default]
    None,
    /// A string or list of strings is secret. The keys of a nested map are checked individually.
    Shallow,
    /// All nested values are secret.
    Deep,
}

/// Normalizes a name to lower case without word separators.
fn normalize(name: &str) -> String {
    if name.is_ascii() {
        let mut normalized = name.to_ascii_lowercase();
        normalized.retain(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '/' | ':'));
        return normalized;
    }
    name.chars()
        .filter(|letter| letter.is_alphanumeric() || matches!(letter, '/' | ':'))
        .flat_map(char::to_lowercase)
        .collect()
}

/// Length of the shortest sensitive name.
const NAME_BYTES_MIN: usize = 2;

/// Longer strings are not treated as names.
const NAME_BYTES_MAX: usize = 512;

/// The number of names whose sensitivity each thread remembers.
const CACHED_NAMES: usize = 256;

thread_local! {
    /// Recent names and their sensitivity, at a position that depends on the name. Agents use the same few names.
    static RECENT_NAMES: RefCell<Vec<(String, Sensitivity)>> = RefCell::new(vec![Default::default(); CACHED_NAMES]);
}

/// Returns the sensitivity of a key in a document.
pub(super) fn sensitivity(name: &str) -> Sensitivity {
    if name.len() < NAME_BYTES_MIN || name.len() > NAME_BYTES_MAX {
        return Sensitivity::None;
    }
    RECENT_NAMES.with_borrow_mut(|names| {
        let cached = &mut names[hash(name) % CACHED_NAMES];
        if cached.0 != name {
            *cached = (name.to_owned(), classify(name));
        }
        cached.1
    })
}

/// Returns a hash from which the index of a text in a cache is derived.
pub(super) fn hash(text: &str) -> usize {
    text.bytes().fold(0, |hash: usize, byte| hash.wrapping_mul(31).wrapping_add(byte.into()))
}

fn classify(name: &str) -> Sensitivity {
    let normalized = normalize(name);
    // A collector component is named `type` or `type/name`.
    let component_type = normalized.split('/').next().unwrap_or_default();
    if COMPONENTS.contains(&component_type) {
        return Sensitivity::None;
    }
    let is_location = LOCATION_SUFFIXES.iter().any(|end| normalized.ends_with(end));
    if !is_location && DEEP_SUBSTRINGS.iter().any(|part| normalized.contains(part)) {
        return Sensitivity::Deep;
    }
    // The URL of a webhook is itself a credential.
    let is_webhook = normalized.contains("webhook");
    if is_webhook || !is_location && has_sensitive_ending(name) {
        return Sensitivity::Shallow;
    }
    Sensitivity::None
}

/// Returns whether the name in `name=value` or `name: value` is sensitive in free text. If the text may be prose,
/// the [`COMMON_WORDS`] are not sensitive.
pub(super) fn is_sensitive_in_text(name: &str, may_be_prose: bool) -> bool {
    let is_common_word = || COMMON_WORDS.contains(&&*normalize(name));
    sensitivity(name) != Sensitivity::None && !(may_be_prose && is_common_word())
}

/// Returns whether a name ends in a sensitive word.
fn has_sensitive_ending(name: &str) -> bool {
    let stem = stem(name);
    let normalized = normalize(stem);
    ends_with_password(&normalized) || ends_with_key(&normalized) || SHALLOW_LAST_WORDS.contains(&&*last_word(stem))
}

/// Returns whether a name says that its value is a credential, as `client_secret` does and `secret_name` does not.
pub(super) fn names_credential(name: &str) -> bool {
    // A receiver of webhooks authenticates its clients by this header.
    if sensitivity(name) == Sensitivity::None {
        return name == "required_header";
    }
    let normalized = normalize(stem(name));
    let singular = normalized.strip_suffix('s').unwrap_or(&normalized);
    let is_limit = normalized.starts_with("max");
    !is_limit && (ends_with_password(&normalized) || CREDENTIAL_ENDINGS.iter().any(|end| singular.ends_with(end)))
}

/// Removes a trailing number or one of the [`REPRESENTATIONS`] from a name.
fn stem(name: &str) -> &str {
    let stem = REPRESENTATIONS.iter().find_map(|word| {
        let (stem, end) = name.split_at_checked(name.len().checked_sub(word.len())?)?;
        end.eq_ignore_ascii_case(word).then_some(stem)
    });
    stem.unwrap_or(name).trim_end_matches(|letter: char| letter.is_ascii_digit())
}

fn ends_with_password(normalized: &str) -> bool {
    normalized.ends_with("pw")
        || normalized.ends_with("pass") && !HARMLESS_PASS_WORDS.iter().any(|word| normalized.ends_with(word))
}

/// Returns whether a key holds the type or the file of its parent's secret, as in `authorization: {type: Bearer}`.
pub(super) fn describes_secret(name: &str) -> bool {
    matches!(name, "file" | "type") || name.ends_with("_file")
}

/// Returns whether a key holds the value of its parent, as `inline` does in `key: {inline: …}`.
pub(super) fn is_representation(name: &str) -> bool {
    REPRESENTATIONS.contains(&name)
}

fn ends_with_key(normalized: &str) -> bool {
    let singular = normalized.strip_suffix('s').unwrap_or(normalized);
    singular.ends_with("key") && !HARMLESS_KEYS.iter().any(|end| singular.ends_with(end))
}

/// Returns the last word of a name in lower case: `pass` for `smtp_pass` and `dbPass`, but not for
/// `compass`.
fn last_word(name: &str) -> String {
    let name = name.trim_end_matches(|letter: char| !letter.is_alphanumeric());
    let start = name
        .char_indices()
        .rev()
        .take_while(|(_, letter)| letter.is_alphanumeric())
        .scan(false, |found_start, (at, letter)| {
            if *found_start {
                return None;
            }
            // A capital letter starts a word only if lower case follows: `dbPass` has two words, but `PASS` has one.
            *found_start = letter.is_uppercase() && name[at..].chars().any(char::is_lowercase);
            Some(at)
        })
        .last();
    name[start.unwrap_or(name.len())..].to_lowercase()
}

/// Returns whether a key holds a map of headers. All values in such a map are redacted.
pub(super) fn is_headers(name: &str) -> bool {
    // The settings of CORS list only names.
    name.contains(['h', 'H'])
        && normalize(name).strip_suffix("headers").is_some_and(|kind| !matches!(kind, "allowed" | "exposed"))
}

/// Returns whether a map under this key describes one header.
pub(super) fn is_single_header(name: &str) -> bool {
    name.ends_with("header") || name.ends_with("Header")
}

/// Returns whether the string value of a label or variable with this name is secret.
pub(super) fn holds_secret(name: &str) -> bool {
    sensitivity(name) != Sensitivity::None || is_headers(name)
}

/// Returns whether an argument is a flag, such as `--password`, that is followed by a secret.
pub(super) fn is_secret_flag(argument: &str) -> bool {
    // These take `user:password` in curl.
    matches!(argument, "-u" | "--user")
        || argument.starts_with('-')
            && !argument.contains(['=', ':', ' '])
            && sensitivity(argument) != Sensitivity::None
}

/// Returns whether a field named `sibling` shows that the field `key` of the same map is not a secret.
///
/// In `{key: env, action: insert}`, `action` shows that `env` is the name of an attribute, label or header.
pub(super) fn implies_attribute_key(sibling: &str) -> bool {
    const SIBLINGS: [&str; 15] = [
        "action",
        "defaultvalue",
        "effect",
        "from",
        "fromattribute",
        "fromcontext",
        "keyregex",
        "maxvalue",
        "minvalue",
        "op",
        "operator",
        "tagname",
        "toattribute",
        "value",
        "values",
    ];
    SIBLINGS.contains(&&*normalize(sibling))
}

/// The start of the placeholder. The closing bracket is left out, because some patterns strip it from a value.
pub(super) const PLACEHOLDER_PREFIX: &str = "[REDACTED";

/// Returns whether a value is empty, is a boolean, consists only of references such as `${env:NAME}`, or is already
/// redacted or masked.
pub(super) fn is_harmless(value: &str) -> bool {
    let value = value.trim();
    let lower = value.to_ascii_lowercase();
    matches!(&*lower, "" | "~" | "null" | "true" | "false" | "[]" | "{}")
        || is_mask(&lower)
        || is_reference(value)
        || value.trim_start_matches(['"', '\'']).starts_with(PLACEHOLDER_PREFIX)
}

/// Returns whether a value in lower case is a mask such as `***`, `<masked>` or `[token_redacted]`.
fn is_mask(value: &str) -> bool {
    let words = value.trim_matches(['*', '<', '>', '[', ']']);
    words.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
        && (words.is_empty() || words.split('_').any(|word| matches!(word, "masked" | "redacted")))
}

/// Returns whether a value consists only of references, optionally after a scheme such as `Bearer` or `Api-Token`.
fn is_reference(value: &str) -> bool {
    let after_scheme = value.trim_start_matches(|letter: char| letter.is_ascii_alphabetic() || letter == '-');
    let mut rest = after_scheme.strip_prefix(' ').unwrap_or(value);
    let mut has_reference = false;
    while !rest.is_empty() {
        let Some(after) = strip_reference(rest) else {
            return false;
        };
        has_reference = true;
        rest = after.trim_start();
    }
    has_reference
}

/// Strips a leading reference: `${env:NAME}`, `${ampora:NAME}`, `${NAME}`, `$NAME`, or one to a file or a store of
/// secrets, such as `${file:/path}`.
///
/// A reference with a default (`:-`) does not count, because the default may be a secret.
pub(super) fn strip_reference(text: &str) -> Option<&str> {
    let rest = text.strip_prefix('$')?;
    if let Some(braced) = rest.strip_prefix('{') {
        let (inner, after) = braced.split_at(braced.find(['}', '$'])?);
        let after = after.strip_prefix('}')?;
        let name = inner.strip_prefix("env:").unwrap_or(inner);
        let is_stored = inner.split_once(':').is_some_and(|(scheme, path)| {
            let is_store = ["file", "googlesecretmanager", "s3", "secretsmanager", "vault"].contains(&scheme);
            is_store && !path.is_empty() && !path.contains(['{', '\n']) && (scheme == "file" || !path.contains(":-"))
        });
        let is_group_variable = inner
            .strip_prefix("ampora:")
            .is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_./-".contains(&byte)));
        return (is_variable_name(name) || is_stored || is_group_variable).then_some(after);
    }
    let end = rest.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').unwrap_or(rest.len());
    let (name, after) = rest.split_at(end);
    let is_uppercase = name.bytes().all(|byte| !byte.is_ascii_lowercase());
    (is_variable_name(name) && is_uppercase).then_some(after)
}

fn is_variable_name(name: &str) -> bool {
    !name.is_empty()
        && !name.as_bytes()[0].is_ascii_digit()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_classified_in_any_spelling() {
        for secret in [
            "password",
            "api_key",
            "API-Key",
            "x-api-key",
            "apiKey",
            "client_secret",
            "Authorization",
            "aws.secret.access-key",
            "bearer",
            "token",
            "auth_token",
            "private_key",
            "dbPwd",
            "secretName",
            "private_key_pem",
            "credentials",
        ] {
            assert_eq!(sensitivity(secret), Sensitivity::Deep, "{secret}");
        }
        for secret in [
            "key",
            "license_key",
            "licenseKey",
            "signing-key",
            "ingest.key",
            "encryption_keys",
            "dsn",
            "sentry_dsn",
            "community",
            "pass",
            "smtp_pass",
            "dbPass",
            "DB_PASS",
            "webhook",
            "webhook_url",
            "slackWebhookUrl",
            "session-cookie",
        ] {
            assert_eq!(sensitivity(secret), Sensitivity::Shallow, "{secret}");
        }
        for harmless in [
            "endpoint",
            "token_url",
            "password_file",
            "key_file",
            "bearertokenauth",
            "bearertokenauth/x",
            "webhookevent",
            "routing_key",
            "metadata_keys",
            "public_key",
            "compass",
            "receivers",
            "author",
            "",
            "--",
        ] {
            assert_eq!(sensitivity(harmless), Sensitivity::None, "{harmless}");
        }
    }

    #[test]
    fn common_words_in_messages_are_not_sensitive() {
        assert!(!is_sensitive_in_text("keys", true) && is_sensitive_in_text("key", false));
        assert!(is_sensitive_in_text("license_key", true) && is_sensitive_in_text("password", true));
        assert!(is_secret_flag("--password") && is_secret_flag("-api-key") && !is_secret_flag("--password=x"));
        assert!(!is_secret_flag("--config") && !is_secret_flag("password"));
    }

    #[test]
    fn references_are_harmless_unless_they_have_a_default() {
        for reference in
            ["${env:TOKEN}", "${file:/run/token}", "${ampora:api-key}", "${TOKEN}", "$TOKEN", "Bearer ${env:T}"]
        {
            assert!(is_harmless(reference), "{reference}");
        }
        for secret in ["${env:TOKEN:-abc}", "x${env:T}", "${env:T}x", "$ecret", "hunter2", "${yaml:a}"] {
            assert!(!is_harmless(secret), "{secret}");
        }
    }
}
