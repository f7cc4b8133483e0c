//! The claims of a verified JWT, and the rules for matching them.

use ampora_time::WallTime;
use serde_json::{Map, Value};

use crate::error::Refusal;

/// The maximum difference between the clocks of an issuer and of this node, in seconds.
const SKEW_SECONDS: u64 = 60;

/// The claims whose values may be email addresses, which providers write in any case.
const ADDRESS_CLAIMS: [&str; 4] = ["email", "preferred_username", "upn", "user_email"];

/// The claims that name a person. For the one who has started a job, GitLab uses `user_…`, and GitHub `actor`.
const NAME_CLAIMS: [&str; 7] = ["actor", "email", "preferred_username", "sub", "upn", "user_email", "user_login"];

/// The statements of an issuer about a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    trusted: Map<String, Value>,
    unverified_email: Option<Value>,
}

impl Claims {
    /// Wraps the claims. An email address that the issuer has not verified is set aside: anybody could have entered it.
    pub(crate) fn new(mut trusted: Map<String, Value>) -> Self {
        let is_verified = trusted.get("email_verified").is_some_and(|flag| contains(flag, "true", str::eq));
        let unverified_email = if is_verified { None } else { trusted.remove("email") };
        Self { trusted, unverified_email }
    }

    /// Returns the email address that the issuer has not verified, unless the claims also have a verified one.
    pub fn unverified_email(&self) -> Option<&str> {
        if self.trusted.contains_key("email") { None } else { self.unverified_email.as_ref()?.as_str() }
    }

    /// Iterates over all names of a person in the claims, verified or not. Use them to deny access, never to grant it.
    pub fn alleged_names(&self) -> impl Iterator<Item = &str> {
        NAME_CLAIMS.into_iter().filter_map(|name| self.text(name)).chain(self.unverified_email())
    }

    /// Returns the URL of the issuer.
    pub fn issuer(&self) -> &str {
        self.text("iss").unwrap_or_default()
    }

    /// Returns the subject, which is not empty.
    pub fn subject(&self) -> &str {
        self.text("sub").unwrap_or_default()
    }

    /// Returns a claim if it is a text. `name` is as for [`Self::has`].
    pub fn text(&self, name: &str) -> Option<&str> {
        find(&self.trusted, name)?.as_str()
    }

    /// Returns whether a claim equals `value`, or is a list that contains it. Numbers and flags are compared as text.
    ///
    /// Email addresses are compared ignoring ASCII case only: Unicode case folding would let a different address match.
    ///
    /// Dots in `name` lead to nested claims. A claim whose own name contains dots is found too.
    pub fn has(&self, name: &str, value: &str) -> bool {
        let is_address = ADDRESS_CLAIMS.contains(&name) && value.contains('@');
        let equals = if is_address { str::eq_ignore_ascii_case } else { str::eq };
        find(&self.trusted, name).is_some_and(|claim| contains(claim, value, equals))
    }

    /// Iterates over the names of the outermost claims.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.trusted.keys().map(String::as_str)
    }

    /// Checks that the claims are valid at the time `now`, give or take a minute.
    ///
    /// # Errors
    /// Fails if they have expired, never expire, or are not valid yet.
    pub fn check_time(&self, now: WallTime) -> Result<(), Refusal> {
        let now = now.as_ms() / 1_000;
        let expired_seconds = now.saturating_sub(self.seconds("exp")?.ok_or(Refusal::Claim("exp"))?);
        let early_seconds = self.seconds("nbf")?.max(self.seconds("iat")?).unwrap_or_default().saturating_sub(now);
        if expired_seconds >= SKEW_SECONDS {
            return Err(Refusal::Expired(expired_seconds));
        }
        if early_seconds > SKEW_SECONDS { Err(Refusal::Early(early_seconds)) } else { Ok(()) }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.trusted.get(name)
    }

    /// Adds those claims of `other` that are missing here.
    pub(crate) fn complete_with(&mut self, other: Self) {
        self.unverified_email = self.unverified_email.take().or(other.unverified_email);
        for (name, value) in other.trusted {
            self.trusted.entry(name).or_insert(value);
        }
    }

    /// Reads a time in seconds since the Unix epoch.
    #[expect(clippy::cast_possible_truncation, reason = "the cast drops a fraction of a second, and saturates")]
    fn seconds(&self, name: &'static str) -> Result<Option<u64>, Refusal> {
        let read = |time: &Value| time.as_f64().map(|seconds| seconds as u64).ok_or(Refusal::Claim(name));
        self.trusted.get(name).map(read).transpose()
    }
}

fn find<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let nested = |(dot, _)| find(claims.get(&name[..dot])?.as_object()?, &name[dot + 1..]);
    claims.get(name).or_else(|| name.match_indices('.').find_map(nested))
}

fn contains(claim: &Value, wanted: &str, equals: fn(&str, &str) -> bool) -> bool {
    match claim {
        Value::String(text) => equals(text, wanted),
        Value::Bool(flag) => wanted.parse() == Ok(*flag),
        Value::Number(number) => number.to_string() == wanted,
        Value::Array(items) => items.iter().any(|item| contains(item, wanted, equals)),
        Value::Null | Value::Object(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claims(json: Value) -> Claims {
        Claims::new(serde_json::from_value(json).unwrap())
    }

    #[test]
    fn nested_claims_lists_numbers_and_flags_match_exactly() {
        let claims = claims(json!({
            "groups": ["dev", "pay-ops"], "realm_access": {"roles": ["admin"]}, "project_id": 7, "protected": true,
            "kubernetes.io": {"pod": {"name": "web"}}, "https://acme.example/team": "pay", "none": null,
        }));
        for (name, value, is_match) in [
            ("groups", "pay-ops", true),
            ("realm_access.roles", "admin", true),
            ("project_id", "7", true),
            ("protected", "true", true),
            ("kubernetes.io.pod.name", "web", true),
            ("https://acme.example/team", "pay", true),
            ("groups", "pay", false),
            ("groups", "DEV", false),
            ("groups.0", "dev", false),
            ("roles", "admin", false),
            ("realm_access", "roles", false),
            ("none", "null", false),
            ("missing", "", false),
        ] {
            assert_eq!(claims.has(name, value), is_match, "{name}={value}");
        }
    }

    #[test]
    fn only_a_verified_email_address_counts() {
        for (flag, counts) in [(json!(true), true), (json!("true"), true), (json!(false), false), (json!(null), false)]
        {
            assert_eq!(claims(json!({"email": "a@b", "email_verified": flag})).has("email", "a@b"), counts, "{flag}");
        }
        let mut unverified = claims(json!({"email": "a@b"}));
        unverified.complete_with(claims(json!({"email_verified": true})));
        assert_eq!(unverified.text("email"), None);
    }

    #[test]
    fn only_addresses_match_in_any_case() {
        let claims = claims(json!({
            "email": "First@Example.com", "email_verified": true, "upn": "\u{212a}im@example.com",
            "preferred_username": "First", "sub": "First@Example.com",
        }));
        assert!(claims.has("email", "first@example.COM"));
        for (name, value) in [("upn", "kim@example.com"), ("preferred_username", "first"), ("sub", "first@example.com")]
        {
            assert!(!claims.has(name, value), "{name}");
        }
    }
}
