//! Golden test of the values that feature level 2 has added to older records and messages.

use std::fmt::Debug;

use ampora_fleet::outcome::ApprovalRejection;
use ampora_fleet::proposal::{Assign, Edit, IncidentStep, NoteIncidents, Proposal, Step};
use ampora_fleet::records::{
    Admission, Alert, BadHealth, Explanation, FileRules, ForgottenAgent, Gate, Group, HashKey, Health, Illness,
    Incident, Membership, NoticeKind, Obstacle, Pace, PolicyMode, Premises, Release, Revision, Rollout, RolloutHistory,
    StoppedTeam, Subject,
};
use ampora_fleet::rows::Row;
use ampora_flow::{Cause, Delivery, Signal, State, Verdict};
use ampora_index::flow::Standing;
use ampora_storage::codec::EnvelopeKind;
use ampora_time::{FleetTime, WallTime};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{check_round_trip, proposals, rows};

pub(super) fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, value: T) {
    check_round_trip("level_2.txt", name, EnvelopeKind::Row, &value);
}

pub(super) fn ill_health() -> Health {
    Health { healthy: false, components: Illness::default().with_component("exporter:kafka"), ..proposals::health() }
}

pub(super) fn rows() -> [Row; 3] {
    let release = Release { reference: rows::rollouts::release(3), variables: rows::rollouts::variables() };
    let (group, summary, by, created_at) =
        ("edge".into(), "added part cut".into(), "admin".into(), WallTime::from_ms(4));
    let revision = Revision {
        group,
        number: 7,
        parent: Some(5),
        release,
        summary,
        created_at,
        by,
        explanation: explanation(),
        volume: Some(super::samples::VOLUME),
    };
    [forgotten(), Row::Revision(revision.into()), Row::Incident(incident().into())]
}

fn explanation() -> Explanation {
    Explanation { comment: "why".into(), commit: Some("4f2a91c".into()) }
}

fn incident() -> Incident {
    let alert = Alert {
        kind: "data_loss".into(),
        code: "code".into(),
        is_error: true,
        team: Some("pay".into()),
        is_for_all_teams: false,
        causes: vec!["loss".into()],
        groups: vec!["edge".into()],
        title: "title".into(),
        detail: "detail".into(),
        message: Some("message".into()),
        figure: "figure".into(),
        baseline: "baseline".into(),
        agents: 3,
        filter: Some("flow=losing".into()),
        rollout: Some(rows::rollouts::ROLLOUT),
        signals: [Signal::Logs].into(),
        destination: Some("logs.example:443".into()),
        since: WallTime::from_ms(5),
        twin: Some(NoticeKind::DataLoss),
    };
    Incident { id: 268, alert, until: Some(WallTime::from_ms(6)), changed_at: FleetTime::from_ms(7), relapses: 2 }
}

pub(super) fn note_incidents() -> Proposal {
    let alert = || Box::new(incident().alert);
    let (open, close) = (IncidentStep::Open(alert()), IncidentStep::Close(2, WallTime::from_ms(6)));
    NoteIncidents { steps: vec![open, IncidentStep::Continue(1, alert()), close] }.into()
}

fn forgotten() -> Row {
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
    check("edits", [Edit::Explain(explanation()), Edit::SetSilence { group: "edge".into(), seconds: 600 }]);
    check("assign", Assign::Revision(7));
    check(
        "silence",
        Group { own_silence_seconds: Some(600), ..(*rows::group(Pace::SlowStart, Admission::All)).clone() },
    );
    check("observed", Group { volume: true, samples: true, ..(*rows::group(Pace::SlowStart, Admission::All)).clone() });
    check("counted_and_tapped", super::samples::counted_and_tapped());
    check("subject", Subject::Incident(incident().into()));
    check(
        "policy_notices",
        (
            [NoticeKind::PolicySaved, NoticeKind::PolicyDeleted],
            Subject::Policy {
                name: "tls".into(),
                mode: PolicyMode::Warn,
                message: "why".into(),
                actor: "admin".into(),
            },
        ),
    );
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
