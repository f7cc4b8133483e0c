//! `ExpireDeliveries`: ends queued deliveries whose deadline has passed, earliest first.
//!
//! One Raft log entry ends a limited number of deliveries. If none is due, the entry only advances fleet time.

use serde::{Deserialize, Serialize};

use super::expand_dispatch::changed_deliveries;
use super::mark_deliveries::finished;
use crate::outcome::{ChangedDeliveries, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::DeliveryState;
use crate::state::context::Context;
use crate::state::limits::DELIVERIES_PER_ENTRY_MAX;
use crate::state::{Fleet, first};

/// The number of rows that one expiry may change: the delivery and its dispatch.
const ROWS_PER_EXPIRY: usize = 2;

/// Expires queued deliveries whose deadline has passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireDeliveries {
    /// The maximum number of deliveries, up to 256.
    pub limit: u16,
}

impl Command for ExpireDeliveries {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ChangedDeliveries;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<ChangedDeliveries, Rejection> {
        let limit = usize::from(self.limit).min(DELIVERIES_PER_ENTRY_MAX);
        let now = fleet.trusted_deadline_time(cx.fleet_time);
        let mut expired = 0;
        while let Some((deadline, id)) = first(&fleet.derived.expiry) {
            if deadline > now {
                break;
            }
            if expired >= limit || cx.rows_left() < ROWS_PER_EXPIRY {
                return Ok(changed_deliveries(expired, true));
            }
            let next = fleet.queued_agents(id).next();
            let Some(delivery) = next.and_then(|uid| fleet.delivery(id, uid)) else {
                break;
            };
            let delivery = finished(delivery, cx, DeliveryState::Expired);
            fleet.put_delivery(cx, delivery);
            expired += 1;
        }
        Ok(changed_deliveries(expired, false))
    }
}
