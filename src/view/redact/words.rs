//! Which names tell of secrets, and which values are none.

/// Parts of a name, in lower case and without separators, that tell of a secret in everything below it.
const DEEP: [&str; 21] = [
    "accesskey",
    "apikey",
    "authorization",
    "bearer",
    "clientkey",
    "connectionstring",
    "connstr",
    "credential",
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

/// Last words of a name that tell of a secret where its value is a text, or a list of texts.
const SHALLOW: [&str; 23] = [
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
    "pass",
    "pat",
    "pin",
    "psk",
    "pw",
    "salt",
    "sas",
    "sig",
    "signature",
];

/// Ends of names that are or end with `key` and hold no secret.
const HARMLESS_KEYS: [&str; 14] = [
    "attributekey",
    "cachekey",
    "contextkey",
    "fieldkey",
    "foreignkey",
    "groupkey",
    "labelkey",
    "messagekey",
    "metadatakey",
    "partitionkey",
    "primarykey",
    "publickey",
    "routingkey",
    "sortkey",
];

/// Ends of a name that say where a secret is or what it is for, not what it is.
const HARMLESS_ENDS: [&str; 6] = ["file", "filename", "path", "url", "uri", "endpoint"];

/// Components of collectors whose type sounds like a secret; their settings are judged one by one.
const COMPONENTS: [&str; 3] = ["apikeyauth", "bearertokenauth", "webhookevent"];

/// Names that mean a secret in a document and anything in a sentence: `unknown key: endpoint`.
const EVERYDAY: [&str; 9] = [
    "auth",
    "key",
    "keys",
    "licence",
    "license",
    "pin",
    "salt",
    "sig",
    "signature",
];

/// What a name tells of its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Telling {
    /// Nothing.
    #[default]
    Nothing,
    /// A text here is a secret, and so is a list of texts; a map is judged by its own names.
    Shallow,
    /// Everything below is a secret.
    Deep,
}

/// A name in lower case without the separators that spellings differ by.
fn plain(name: &str) -> String {
    name.chars()
        .filter(|letter| letter.is_alphanumeric() || matches!(letter, '/' | ':'))
        .flat_map(char::to_lowercase)
        .collect()
}

/// Bytes of the shortest name that tells something.
const SHORTEST: usize = 2;

/// A longer text is no name.
const NAME_BYTES_MAX: usize = 512;

/// What a name tells of its value in a document.
pub(super) fn telling(name: &str) -> Telling {
    if name.len() < SHORTEST || name.len() > NAME_BYTES_MAX {
        return Telling::Nothing;
    }
    let whole = plain(name);
    let kind = whole.split('/').next().unwrap_or_default();
    if COMPONENTS.contains(&kind) {
        return Telling::Nothing;
    }
    let is_place = HARMLESS_ENDS.iter().any(|end| whole.ends_with(end));
    if !is_place && DEEP.iter().any(|part| whole.contains(part)) {
        return Telling::Deep;
    }
    // the address of a webhook is its secret
    let is_webhook = whole.contains("webhook");
    if is_webhook || !is_place && (ends_with_key(&whole) || SHALLOW.contains(&&*last_word(name))) {
        return Telling::Shallow;
    }
    Telling::Nothing
}

/// The same for `name=value` and `name: value` in any text.
pub(super) fn tells_in_prose(name: &str, is_colon: bool) -> bool {
    let is_everyday = || EVERYDAY.contains(&&*plain(name));
    telling(name) != Telling::Nothing && !(is_colon && is_everyday())
}

fn ends_with_key(plain: &str) -> bool {
    let one = plain.strip_suffix('s').unwrap_or(plain);
    one.ends_with("key") && !HARMLESS_KEYS.iter().any(|end| one.ends_with(end))
}

/// The last word of a name, in lower case: `pass` of `smtp_pass` and of `dbPass`, not of `compass`.
fn last_word(name: &str) -> String {
    let end = name.trim_end_matches(|letter: char| !letter.is_alphanumeric());
    let start = end
        .char_indices()
        .rev()
        .take_while(|(_, letter)| letter.is_alphanumeric())
        .scan(false, |is_over, (at, letter)| {
            if *is_over {
                return None;
            }
            // `dbPass` has two words, `PASS` one
            *is_over = letter.is_uppercase() && end[at..].chars().any(char::is_lowercase);
            Some(at)
        })
        .last();
    end[start.unwrap_or(end.len())..].to_lowercase()
}

/// Whether a key of this name holds headers, all of whose values are hidden.
pub(super) fn is_headers(name: &str) -> bool {
    plain(name).ends_with("headers")
}

/// Whether an argument of a command says that the next one is a secret: `--password`.
pub(super) fn is_flag(argument: &str) -> bool {
    argument.starts_with('-')
        && !argument.contains(['=', ':', ' '])
        && telling(argument) != Telling::Nothing
}

/// Whether `key` beside a setting of this name is the name of an attribute, a label or a header.
pub(super) fn names_attribute(sibling: &str) -> bool {
    const SIBLINGS: [&str; 15] = [
        "action",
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
        "type",
        "value",
        "values",
    ];
    SIBLINGS.contains(&&*plain(sibling))
}

/// What the replacement begins with: a pattern may see no more of it.
const SHOWN: &str = "[REDACTED";

/// Whether a value cannot be a secret: nothing, a switch, or only references.
pub(super) fn is_harmless(value: &str) -> bool {
    let value = value.trim();
    matches!(
        value.to_ascii_lowercase().as_str(),
        "" | "~" | "null" | "true" | "false" | "[]" | "{}"
    ) || is_reference(value)
        || value.trim_start_matches(['"', '\'']).starts_with(SHOWN)
}

/// Whether a value is made of references alone, perhaps after the word of a scheme.
fn is_reference(value: &str) -> bool {
    let mut rest = value;
    for scheme in ["Bearer ", "Basic ", "bearer ", "basic "] {
        rest = rest.strip_prefix(scheme).unwrap_or(rest);
    }
    let mut seen = false;
    while !rest.is_empty() {
        let Some(after) = reference(rest) else {
            return false;
        };
        seen = true;
        rest = after.trim_start();
    }
    seen
}

/// What follows the reference that a text begins with: `${env:NAME}`, `${file:/path}`, `${NAME}`, `$NAME`. One
/// with a default (`:-`) is none, because the default may be the secret.
pub(super) fn reference(text: &str) -> Option<&str> {
    let rest = text.strip_prefix('$')?;
    if let Some(braced) = rest.strip_prefix('{') {
        let (inner, after) = braced.split_once('}')?;
        let name = inner.strip_prefix("env:").unwrap_or(inner);
        let is_file = inner
            .strip_prefix("file:")
            .is_some_and(|path| !path.is_empty() && !path.contains(['$', '{', '\n']));
        return (is_variable(name) || is_file).then_some(after);
    }
    let end = rest
        .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .unwrap_or(rest.len());
    let (name, after) = rest.split_at(end);
    let shouted = name.bytes().all(|byte| !byte.is_ascii_lowercase());
    (is_variable(name) && shouted).then_some(after)
}

fn is_variable(name: &str) -> bool {
    !name.is_empty()
        && !name.as_bytes()[0].is_ascii_digit()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_judged_whatever_their_spelling() {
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
            assert_eq!(telling(secret), Telling::Deep, "{secret}");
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
            assert_eq!(telling(secret), Telling::Shallow, "{secret}");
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
            assert_eq!(telling(harmless), Telling::Nothing, "{harmless}");
        }
    }

    #[test]
    fn sentences_have_keys_that_are_none() {
        assert!(!tells_in_prose("keys", true) && tells_in_prose("key", false));
        assert!(tells_in_prose("license_key", true) && tells_in_prose("password", true));
        assert!(is_flag("--password") && is_flag("-api-key") && !is_flag("--password=x"));
        assert!(!is_flag("--config") && !is_flag("password"));
    }

    #[test]
    fn references_are_no_secrets_but_defaults_are() {
        for reference in [
            "${env:TOKEN}",
            "${file:/run/token}",
            "${TOKEN}",
            "$TOKEN",
            "Bearer ${env:T}",
        ] {
            assert!(is_harmless(reference), "{reference}");
        }
        for secret in [
            "${env:TOKEN:-abc}",
            "x${env:T}",
            "${env:T}x",
            "$ecret",
            "hunter2",
            "${yaml:a}",
        ] {
            assert!(!is_harmless(secret), "{secret}");
        }
    }
}
