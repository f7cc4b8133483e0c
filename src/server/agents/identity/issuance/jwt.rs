//! Finds the enrollment rule that accepts a JWT.

use ampora_credentials::rules;
use ampora_fleet::records::{Attestation, RuleGrant};
use ampora_ids::InstanceUid;
use ampora_oidc::{Jwt, KeySet, Moment, OidcError, Refusal};

use super::Failure;
use crate::identity::Identities;

/// The text for the host. The reason is only logged, because it tells which issuers and claims the cluster trusts.
const NO_RULE: &str = "no enrollment rule accepts the JWT: the node's log has the reason";

/// The text for the host if no rule knows the signing key. An issuer without any rule gets the same text, so it does
/// not reveal which issuers are trusted.
const UNKNOWN_KEY: &str = "no enrollment rule accepts the JWT, because none knows its signing key: create a rule for \
                           its issuer, or put the rule again with the issuer's current --keys";

/// Returns the agent that a JWT attests, and the verdict of the first rule, by name, that accepts it.
pub(super) async fn attest(identities: &Identities, jwt: &Jwt<'_>) -> Result<(InstanceUid, RuleGrant), Failure> {
    let fleet = identities.node.consensus.view().fleet.clone();
    let now = Moment { boot_time: identities.node.clock.boot_time(), wall_time: identities.node.clock.wall_time() };
    let mut reason = Refusal::untrusted(jwt).to_string();
    let mut has_outage = false;
    // `Some` once a rule has refused the JWT. It holds the team whose rule was meant for the JWT, if there is one.
    let mut refused_team = None::<Option<_>>;
    let mut text = UNKNOWN_KEY;
    for rule in fleet.enrollment_rules(None).cloned().collect::<Vec<_>>() {
        let Attestation::Jwt { issuer, audience, claims: wanted, identity, keys } = &rule.attestation else {
            continue;
        };
        if **issuer != *jwt.alleged_issuer() {
            continue;
        }
        let verified = match keys.as_deref().map(KeySet::parse) {
            Some(Some(keys)) => keys.verify(jwt, issuer, &[audience], now.wall_time),
            Some(None) => continue,
            None => identities.issuance.issuers.verify(jwt, issuer, &[audience], now).await,
        };
        if !matches!(
            verified,
            Err(OidcError::Refused(Refusal::UnknownKey(_) | Refusal::Signature | Refusal::Algorithm(_)))
        ) {
            text = NO_RULE;
        }
        let fault = match verified {
            Err(OidcError::Unavailable(_)) => {
                has_outage = true;
                continue;
            }
            Err(OidcError::Refused(refusal)) => refusal.to_string(),
            Ok(claims) => match (wanted.iter().find(|(name, value)| !claims.has(name, value)), claims.text(identity)) {
                (Some((name, _)), _) => format!("the claim {name} has another value"),
                (None, None | Some("")) => format!("the claim {identity} is missing"),
                (None, Some(name)) => match rules::grant(&rule, |claim| claims.text(claim)) {
                    Some(grant) => return Ok((fleet.meta().hash_key.attested_uid(&rule, name), grant)),
                    None => "a claim for its labels is missing or too long".to_owned(),
                },
            },
        };
        reason = format!("rule {}: {fault}", rule.name);
        // Teams may share an issuer, so a refusal concerns only the team whose rule is meant for this JWT.
        let is_meant = wanted.iter().all(|(name, value)| jwt.alleges(name, value));
        let team = if is_meant { rule.team() } else { None };
        refused_team = Some(refused_team.flatten().or_else(|| team.cloned()));
    }
    if has_outage {
        return Err(Failure::Unavailable(
            "the node cannot fetch the keys of the JWT's issuer: let it reach the issuer, or give the rule --keys"
                .into(),
        ));
    }
    if let Some(team) = refused_team {
        identities.node.refusals.note((team, text), None, now.wall_time);
    }
    Err(Failure::Refused(text, reason))
}
