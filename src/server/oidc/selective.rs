//! Refuses rules that strangers could satisfy, because anybody can get a JWT from a public issuer.

/// Claims that do not tell one caller from another: an issuer gives everybody the same value, or lets each caller
/// choose it, as with the name of a branch.
const COMMON_CLAIMS: [&str; 22] = [
    "acr",
    "amr",
    "aud",
    "azp",
    "email_verified",
    "environment",
    "environment_protected",
    "event_name",
    "family_name",
    "given_name",
    "iss",
    "locale",
    "name",
    "nonce",
    "pipeline_source",
    "ref",
    "ref_path",
    "ref_protected",
    "ref_type",
    "scope",
    "typ",
    "ver",
];

/// Issuers at which anybody can open an account, each with the claims that name an account or an organization.
const PUBLIC_ISSUERS: [(&str, &[&str]); 5] = [
    (
        "https://token.actions.githubusercontent.com",
        &["repository_id", "repository", "repository_owner_id", "repository_owner", "enterprise_id", "sub"],
    ),
    (
        "https://gitlab.com",
        &["project_id", "project_path", "namespace_id", "namespace_path", "groups", "groups_direct", "email", "sub"],
    ),
    ("https://accounts.google.com", &["hd", "email", "sub"]),
    ("https://agent.buildkite.com", &["organization_id", "organization_slug", "pipeline_id", "sub"]),
    // Microsoft's tenant for personal accounts.
    ("https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0", &["oid", "sub"]),
];

/// A rule that strangers could satisfy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("everyone with an account at this issuer could match; add a claim such as {examples}")]
pub struct TooWide {
    examples: String,
}

/// Checks that a rule which asks for the claims `names` singles out some accounts of an issuer.
///
/// A node cannot know who may register at an unknown issuer, so a rule for everyone is refused there too.
///
/// # Errors
/// Fails if none of the claims identifies an account, a group or an organization.
pub fn check_selective<'a>(issuer: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), TooWide> {
    let (is_selective, examples) = match PUBLIC_ISSUERS.iter().find(|(url, _)| *url == issuer) {
        Some((_, owners)) => (names.any(|name| owners.contains(&name)), *owners),
        None => (names.any(|name| !COMMON_CLAIMS.contains(&name)), &["groups", "project_id", "sub"][..]),
    };
    if is_selective { Ok(()) } else { Err(TooWide { examples: examples.join(", ") }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_must_name_an_account_a_group_or_an_organization() {
        let (github, own) = (PUBLIC_ISSUERS[0].0, "https://id.example");
        for (issuer, names, is_accepted) in [
            (github, &["ref", "repository_id"][..], true),
            (github, &["ref", "workflow", "repository_visibility"], false),
            ("https://accounts.google.com", &["email_verified"], false),
            (own, &["realm_access.roles"], true),
            (own, &["iss", "aud", "ref"], false),
            (own, &[], false),
        ] {
            assert_eq!(check_selective(issuer, names.iter().copied()).is_ok(), is_accepted, "{issuer} {names:?}");
        }
    }
}
