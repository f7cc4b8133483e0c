//! Converts between records and the messages of [`ampora_api_types::between_regions`], and checks what a region sends.

use ampora_api_types::between_regions::{Contact, WireRoster};
use ampora_api_types::regions::Grant as GrantName;
use ampora_fleet::records::{Grant, Roster};
use hex::FromHex;
use serde::de::DeserializeOwned;

use super::CallError;

/// The maximum size of a message that accepts an invitation or carries a roster.
pub const MESSAGE_BYTES_MAX: usize = 32 * 1024;

/// Converts a roster (the keys and addresses of a cluster's nodes) to its wire form.
pub fn describe_roster(roster: Roster) -> WireRoster {
    WireRoster {
        cluster_id: format!("{:032x}", roster.lineage),
        index: roster.index,
        keys: roster.keys.iter().map(hex::encode).collect(),
        addresses: roster.addresses,
    }
}

/// Converts the roster of a message. Returns `None` if it is malformed or exceeds a limit.
pub fn parse_roster(sent: &WireRoster) -> Option<Roster> {
    let roster = Roster {
        lineage: u128::from_str_radix(&sent.cluster_id, 16).ok()?,
        index: sent.index,
        keys: sent.keys.iter().map(FromHex::from_hex).collect::<Result<_, _>>().ok()?,
        addresses: sent.addresses.clone(),
    };
    roster.is_valid().then_some(roster)
}

/// Returns the API name of a grant.
pub fn grant_name(grant: Grant) -> GrantName {
    grant.as_str().into()
}

/// Returns the grant with this API name.
pub fn named_grant(name: &GrantName) -> Option<Grant> {
    [Grant::Read, Grant::Rollouts].into_iter().find(|grant| grant.as_str() == name.as_str())
}

/// Returns the grant and the roster in a region's answer.
///
/// # Errors
/// Fails if the grant is unknown, or if the roster is malformed, has no addresses or has another lineage (cluster ID).
pub fn parse_contact(contact: &Contact, lineage: u128) -> Result<(Grant, Roster), CallError> {
    let grant = named_grant(&contact.grant).ok_or_else(|| CallError::invalid("it names an unknown grant"))?;
    let roster =
        parse_roster(&contact.roster).filter(|roster| roster.lineage == lineage && !roster.addresses.is_empty());
    Ok((grant, roster.ok_or_else(|| CallError::invalid("it lacks the keys and addresses of this region"))?))
}

/// Parses the answer of a region.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(body).map_err(CallError::invalid)
}
