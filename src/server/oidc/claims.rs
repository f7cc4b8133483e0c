//! The claims of a verified JWT, and the rules for matching them.

use ampora_time::WallTime;
use serde_json::{Map, Value};

use crate::error::Refusal;

/// The maximum difference between the clocks of an issuer and of this node, in seconds.
const SKEW_SECONDS: u64 = 60;

/// The statements of an issuer about a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims(Map<String, Value>);

impl Claims {
    /// Takes the claims, except an email address that the issuer has not verified: anybody could have entered it.
    pub(crate) fn new(mut claims: Map<String, Value>) -> Self {
        if !claims.get("email_verified").is_some_and(|flag| contains(flag, "true")) {
            claims.remove("email");
        }
        Self(claims)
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
        find(&self.0, name)?.as_str()
    }

    /// Returns whether a claim equals `value`, or is a list that contains it. Numbers and flags are compared as text.
    ///
    /// Dots in `name` lead to nested claims. A claim whose own name contains dots is found too.
    pub fn has(&self, name: &str, value: &str) -> bool {
        find(&self.0, name).is_some_and(|claim| contains(claim, value))
    }

    /// Iterates over the names of the outermost claims.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Checks that the claims are valid at the time `now`, give or take a minute.
    ///
    /// # Errors
    /// Fails if they have expired, never expire, or are not valid yet.
    pub fn check_time(&self, now: WallTime) -> Result<(), Refusal> {
        let now = now.as_ms() / 1_000;
        let age = now.saturating_sub(self.seconds("exp")?.ok_or(Refusal::Claim("exp"))?);
        let wait = self.seconds("nbf")?.max(self.seconds("iat")?).unwrap_or_default().saturating_sub(now);
        if age >= SKEW_SECONDS {
            return Err(Refusal::Expired(age));
        }
        if wait > SKEW_SECONDS { Err(Refusal::Early(wait)) } else { Ok(()) }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// Adds those claims of `other` that are missing here.
    pub(crate) fn complete_with(&mut self, other: Self) {
        for (name, value) in other.0 {
            self.0.entry(name).or_insert(value);
        }
    }

    /// Reads a time in seconds since the Unix epoch.
    #[expect(clippy::cast_possible_truncation, reason = "the cast drops a fraction of a second, and saturates")]
    fn seconds(&self, name: &'static str) -> Result<Option<u64>, Refusal> {
        let read = |time: &Value| time.as_f64().map(|seconds| seconds as u64).ok_or(Refusal::Claim(name));
        self.0.get(name).map(read).transpose()
    }
}

fn find<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let nested = |(dot, _)| find(claims.get(&name[..dot])?.as_object()?, &name[dot + 1..]);
    claims.get(name).or_else(|| name.match_indices('.').find_map(nested))
}

fn contains(claim: &Value, wanted: &str) -> bool {
    match claim {
        Value::String(text) => text == wanted,
        Value::Bool(flag) => wanted.parse() == Ok(*flag),
        Value::Number(number) => number.to_string() == wanted,
        Value::Array(items) => items.iter().any(|item| contains(item, wanted)),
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
}
