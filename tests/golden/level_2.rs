//! Golden test of the values that feature level 2 has added to older records and messages.

use std::fmt::Debug;

use ampora_fleet::outcome::ApprovalRejection;
use ampora_fleet::proposal::Step;
use ampora_fleet::records::{
    BadHealth, FileRules, ForgottenAgent, Gate, HashKey, Health, Illness, Membership, Obstacle, Premises, Rollout,
    RolloutHistory, StoppedTeam,
};
use ampora_fleet::rows::Row;
use ampora_flow::{Cause, Delivery, State, Verdict};
use ampora_index::flow::Standing;
use ampora_storage::codec::EnvelopeKind;
use ampora_time::{FleetTime, WallTime};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{check_round_trip, proposals, rows};

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, value: T) {
    check_round_trip("level_2.txt", name, EnvelopeKind::Row, &value);
}

pub(super) fn ill_health() -> Health {
    Health { healthy: false, components: Illness::default().with_component("exporter:kafka"), ..proposals::health() }
}

pub(super) fn forgotten() -> Row {
    let labels = vec![("env".into(), "prod".into()), ("rack".into(), "7".into())];
    let (agent, granted, team_since) = (proposals::uid(9), labels[..1].to_vec(), WallTime::from_ms(3));
    let row =
        ForgottenAgent { agent, account: "id".into(), labels, granted, was_protected: true, team_since, removed: 4 };
    Row::Forgotten(row.into())
}

#[test]
fn the_values_of_level_2_are_unchanged() {
    check("health", ill_health());
    let illness_before = ill_health().illness();
    check(
        "bad_health",
        BadHealth { precedes_offer: true, episodes: 2, illness_before, was_lost: true, ..Default::default() },
    );
    let departures = [9, 7].map(FleetTime::from_ms).into();
    let protected = RolloutHistory { was_protected: true, has_strayed: true, ..Default::default() };
    check("rollout_history", RolloutHistory { is_native: true, departures, ..protected });
    let membership = Membership { selector: proposals::selector(), team: None, teams: vec!["pay".into()] };
    check("premises", Premises { alters_membership: true, memberships: vec![membership], ..Default::default() });
    check("other_owner", ApprovalRejection::OtherOwner);
    let halt = Step::Halt { gate: Gate::Disconnected, agents: 300, reason: "evicted".into(), may_roll_back: true };
    check("steps", [halt, Step::AskToRestart("stuck".into())]);
    check("obstacles", [Obstacle::Outage, Obstacle::Departures, Obstacle::Updating, Obstacle::NoConfirmation]);
    check("verdicts", (Verdict::CannotBeJudged, [Cause::Fallen, Cause::Unmade]));
    check("standings", [Standing::CannotBeJudged, Standing::Stuck, Standing::Held]);
    check("reports", (State::CannotBeJudged, Delivery::Unconfirmed));
    let mut rendered = rows::rollouts::rendered();
    (rendered.base.rules, rendered.parts[0].source.rules) = (FileRules::Second, FileRules::Second);
    check("file_rules", rows::rollouts::release(3).made_of(rendered.base, rendered.parts, HashKey([5; 32])));
}

#[test]
fn a_stopped_team_is_unchanged() {
    let rollout = super::rows::rollouts::rollouts().last().unwrap();
    let (team, gate, at) = (Some("pay".into()), Some(Gate::Data), FleetTime::from_ms(300));
    let (release, kept) = (rollout.to.id, Some(rows::rollouts::release(3).id));
    let stop = StoppedTeam { team, release, gate, reason: "lost".into(), is_returned: true, at, kept };
    check("stop_team", Step::StopTeam(stop.clone()));
    check("stopped_teams", Rollout { stopped_teams: vec![stop], ..rollout });
}
