//! Decides whether a token or credential is barred from a uid, which ends the agent's session as revoked.

use ampora_fleet::outcome::EnrollmentRefusal;
use ampora_fleet::records::Principal;
use ampora_fleet::state::{EnrollmentCheck, EnrollmentLimits, Fleet};
use ampora_ids::InstanceUid;
use ampora_time::DeadlineTime;

/// A placeholder for checks whose result does not depend on the time. Reading the clock would take a lock per message.
pub(crate) const UNUSED_TIME: DeadlineTime = DeadlineTime::from_ms(0);

/// Returns the reason why `principal` may never use the uid, if there is one.
pub(crate) fn barred_in(fleet: &Fleet, principal: &Principal, uid: InstanceUid) -> Option<EnrollmentRefusal> {
    let unlimited = EnrollmentLimits { agents: u32::MAX, per_token: None };
    let EnrollmentCheck::Refused(why) = fleet.check_principal(uid, principal, UNUSED_TIME, unlimited) else {
        return None;
    };
    match why {
        EnrollmentRefusal::Expired
        | EnrollmentRefusal::Spent
        | EnrollmentRefusal::TokenLimit
        | EnrollmentRefusal::AgentLimit => None,
        EnrollmentRefusal::Revoked
        | EnrollmentRefusal::Foreign
        | EnrollmentRefusal::NeedsApproval
        | EnrollmentRefusal::ExchangeOnly
        | EnrollmentRefusal::AgentRevoked
        | EnrollmentRefusal::OtherAgent
        | EnrollmentRefusal::CredentialInvalid => Some(why),
    }
}
