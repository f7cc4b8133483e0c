//! Tests that `apply` keeps every team inside its part of the fleet, whatever the API has checked.

use super::*;
use crate::outcome::EnrollmentRefusal;
use crate::proposal::{
    CancelDispatch, ChangeRegion, CreateEnrollmentToken, CreateToken, DeleteEnrollmentToken, DeleteTeam, DeleteToken,
    ExpandDispatch, ForgetAgent, PutTeam, StageEdits, StreamLogs,
};
use crate::records::{EnrollmentToken, Role, TEAM_LABEL, Token};
use crate::state::tests::regions::invite;

fn move_to(n: u64, team: &str) -> Edit {
    Edit::SetLabels(SetLabels { agent: uid(n), labels: vec![(TEAM_LABEL.into(), team.into())] })
}

fn own_group(name: &str, version: u32) -> PutGroup {
    PutGroup { plan_preset: Some(PlanPreset::AllAtOnce), ..create(name, "*", version) }
}

fn admin_token(id: &str, team: Option<&str>) -> Proposal {
    let token = Token {
        id: id.into(),
        name: id.into(),
        role: Role::Admin,
        team: team.map(Arc::from),
        hash: [id.as_bytes()[0]; 32],
        created_at: WallTime::ZERO,
        expires_at: None,
        expires_at_wall: None,
        created_by: None,
        owner: None,
        creator: None,
    };
    CreateToken { token }.into()
}

fn enrollment_token(id: &str) -> Proposal {
    let token = EnrollmentToken {
        id: id.into(),
        name: id.into(),
        hash: [id.as_bytes()[0]; 32],
        max_uses: None,
        expires_at: None,
        exchange_only: false,
        exchanges: 0,
        expires_at_wall: None,
        labels: Vec::new(),
        created_at: WallTime::ZERO,
        created_by: "".into(),
    };
    CreateEnrollmentToken { token }.into()
}

fn version_of(name: &str) -> CreateVersion {
    let (files, synopsis, comment) = (Vec::new(), Synopsis::default(), "".into());
    CreateVersion { configuration: name.into(), team: None, hash: hash(1), files, synopsis, comment, after: None }
}

impl Log {
    /// Like [`Log::settled`], but agent 1 belongs to the team `pay` and agent 2 to `web`. Each team has a group for `*`
    /// with its own name, whose version 2 the agent runs.
    fn with_teams() -> Self {
        let mut log = Self::settled();
        for (n, team) in [(1, "pay"), (2, "web")] {
            log.outcome(PutTeam { name: team.into(), description: None }.into()).check().unwrap();
            log.change(move_to(n, team)).unwrap();
            log.as_team(team, Edit::PutGroup(own_group(team, 2))).unwrap();
            log.follow_offer(n);
        }
        log
    }

    fn as_team(&mut self, team: &str, proposal: impl Into<Proposal>) -> Result<(), Rejection> {
        let mut entry = stamped(self.fleet_time, None, proposal.into());
        entry.origin.team = Some(team.into());
        self.apply_entry(entry).outcome.check()
    }

    fn groups_of_agents(&self) -> [&str; 4] {
        [1, 2, 3, 4].map(|n| self.fleet.group_of(self.agent(n)).map_or("", |group| &group.name))
    }
}

#[test]
fn a_group_has_only_agents_of_its_team_or_of_the_teams_that_it_lists() {
    let mut log = Log::with_teams();
    let claim = LabelFields { key: TEAM_LABEL.into(), value: "pay".into(), scalar: true };
    let description = Some(Arc::new(DescriptionFields { labels: vec![claim], ..web_description().unpack() }.pack()));
    log.update(3, AgentUpdate { description, ..AgentUpdate::default() });
    assert_eq!(log.groups_of_agents(), ["pay", "web", "g", "g"]);
    assert!(!selector("ampora.team=pay").matches(log.agent(3)));
    for team in ["pay", "web"] {
        log.as_team(team, delete_group(team)).unwrap();
    }
    for (teams, expected) in [(&[][..], ["", ""]), (&["web"], ["", "g"]), (&["*"], ["g", "g"])] {
        let admitted_teams = Some(teams.iter().copied().map(Arc::from).collect());
        log.put(PutGroup { name: "g".into(), admitted_teams, ..PutGroup::default() }).unwrap();
        assert_eq!(log.groups_of_agents()[..2], expected);
    }
}

#[test]
fn a_team_cannot_touch_what_belongs_to_others() {
    let mut log = Log::with_teams();
    let rollout = log.newest().id;
    for proposal in [admin_token("w", None), enrollment_token("e"), version_of("theirs").into()] {
        log.as_team("web", proposal).unwrap();
    }
    let restart = log.create_restart(Target::Agent(uid(2)));
    let staged = StageEdits { change: 7, part: 0, edits: vec![delete_group("web")] };
    log.as_team("pay", staged).unwrap();
    let (agent, group) = (Rejection::UnknownAgent(uid(2)), Rejection::UnknownGroup("web".into()));
    let foreign_version = PutGroup { assign: Assign::version("theirs", None), ..own_group("pay", 0) };
    let attempts: Vec<(Proposal, Rejection)> = vec![
        (Edit::PutGroup(own_group("web", 3)).into(), Rejection::NameTaken("web".into())),
        (Edit::PutGroup(put(3)).into(), Rejection::NameTaken("g".into())),
        (
            Edit::PutGroup(PutGroup { team: Some("web".into()), ..own_group("new", 3) }).into(),
            Rejection::UnknownTeam("web".into()),
        ),
        (Edit::PutGroup(foreign_version).into(), Rejection::UnknownConfiguration("theirs".into())),
        (delete_group("web").into(), group.clone()),
        (Change { staged: Some((7, 1)), ..Change::default() }.into(), group),
        (Edit::Steer { rollout, command: RolloutCommand::RollBack }.into(), Rejection::UnknownRollout(rollout)),
        (move_to(2, "pay").into(), agent.clone()),
        (move_to(1, "web").into(), Rejection::UnknownTeam("web".into())),
        (move_to(1, "").into(), Rejection::OutsideTeam),
        (ForgetAgent { agent: uid(2), fence: None }.into(), agent.clone()),
        (StreamLogs { agent: uid(2), seconds: 5 }.into(), agent.clone()),
        (dispatch(Target::Agent(uid(2)), 1000), agent),
        (CancelDispatch { dispatch: restart }.into(), Rejection::UnknownDispatch(restart)),
        (version_of("theirs").into(), Rejection::NameTaken("theirs".into())),
        (version_of("edge").into(), Rejection::OutsideTeam),
        (version_of("debug-logs").into(), Rejection::NameTaken("debug-logs".into())),
        (version_of("debug-logs.web").into(), Rejection::NameTaken("debug-logs.web".into())),
        (DeleteConfiguration { name: "edge".into() }.into(), Rejection::OutsideTeam),
        (admin_token("x", Some("web")), Rejection::UnknownTeam("web".into())),
        (DeleteToken { id: "w".into() }.into(), Rejection::UnknownToken("w".into())),
        (DeleteEnrollmentToken { id: "e".into() }.into(), Rejection::UnknownToken("e".into())),
        (DeleteTeam { name: "web".into() }.into(), Rejection::OutsideTeam),
    ];
    for (proposal, rejection) in attempts {
        let text = format!("{proposal:?}");
        // A dry run applies the entry to the narrowed fleet, and need not name the team.
        let tried = log.fleet.narrowed(&"pay".into()).apply(999, &stamped(log.fleet_time, None, proposal.clone()));
        assert_eq!(tried.outcome.check(), Err(rejection.clone()), "{text}");
        assert_eq!(log.as_team("pay", proposal.by_operator("".into())), Err(rejection), "{text}");
    }
}

#[test]
fn a_put_without_a_team_does_not_land_in_the_object_of_one() {
    let mut log = Log::with_teams();
    let version = version_of("debug-logs.pay");
    log.as_team("pay", version.clone()).unwrap();
    let unnamed = |name: &str| Err(Rejection::TeamNotNamed(name.into(), "pay".into()));
    assert_eq!(log.outcome(version.clone().into()).check(), unnamed("debug-logs.pay"));
    assert_eq!(log.outcome(Edit::PutGroup(own_group("pay", 3)).into()).check(), unnamed("pay"));
    let team = Some(Arc::from("pay"));
    log.outcome(CreateVersion { team: team.clone(), ..version }.into()).check().unwrap();
    log.put(PutGroup { team, ..own_group("pay", 3) }).unwrap();
}

#[test]
fn a_team_cannot_take_the_names_of_an_invited_cluster() {
    let mut log = Log::with_teams();
    let invitation = ChangeRegion { name: "us".into(), own_name: Some("eu".into()), step: invite(1) };
    log.outcome(Proposal::ChangeRegion(Box::new(invitation))).check().unwrap();
    assert_eq!(log.as_team("pay", version_of("us.edge")), Err(Rejection::NameTaken("us.edge".into())));
    log.as_team("pay", version_of("usual.edge")).unwrap();
    // The cluster has no team, but may bring the configuration of one.
    log.outcome(CreateVersion { team: Some("web".into()), ..version_of("us.edge") }.into()).check().unwrap();
}

#[test]
fn requests_for_everything_stay_inside_the_team() {
    let mut log = Log::with_teams();
    for team in ["pay", "web"] {
        log.as_team(team, Edit::PutGroup(PutGroup { plan_preset: Some(PlanPreset::SlowStart), ..own_group(team, 3) }))
            .unwrap();
    }
    log.as_team("pay", Edit::PauseAll).unwrap();
    let states = ["pay", "web"].map(|group| log.fleet.open_rollout(group).unwrap().state);
    assert_eq!(states, [RolloutState::Paused, RolloutState::Running]);
    log.as_team("pay", dispatch(Target::Selector(selector("*")), 60_000)).unwrap();
    let id = log.fleet.dispatches(None).next().unwrap().id;
    log.outcome(ExpandDispatch { dispatch: id, cursor: None }.into()).check().unwrap();
    assert_eq!(log.fleet.queued_agents(id).collect::<Vec<_>>(), [uid(1)]);
    log.change(move_to(1, "web")).unwrap();
    assert_eq!(log.delivery_state(id, 1), Some(DeliveryState::Cancelled));
}

#[test]
fn a_team_starts_no_rollout_in_a_group_without_a_team() {
    let mut log = Log::with_teams();
    log.put(PutGroup { name: "g".into(), admitted_teams: Some(vec!["*".into()]), ..PutGroup::default() }).unwrap();
    let before = log.group().clone();
    log.as_team("pay", change_of([delete_group("pay"), log.arrival("g", "pay")])).unwrap();
    assert_eq!((log.group(), log.desired_version(1)), (&before, 1));
}

#[test]
fn no_rollback_target_crosses_teams() {
    let mut log = Log::with_teams();
    let [pay, web] = ["pay", "web"].map(|name| log.fleet.group(name).unwrap().assigned.as_ref().unwrap().id);
    assert_ne!(pay, web, "equal files must be different revision specs");
    log.as_team("web", Edit::PutGroup(own_group("web", 3))).unwrap();
    log.change(move_to(1, "web")).unwrap();
    // An offer of the old team may still be on its way to the log.
    log.record_offer(1, 2);
    assert_ne!(log.agent(1).rollout_history.spec, Some(pay));
    log.fail_offer(1, 3);
    let desired = log.fleet.desired(log.agent(1)).version;
    assert!(desired.as_ref().is_none_or(|spec| spec.team.as_deref() == Some("web")), "{desired:?}");
    assert_ne!(log.agent(1).attempt().unwrap().rollback_target, Some(pay));
    log.change(move_to(3, "web")).unwrap();
    log.fail_offer(3, 3);
    assert_eq!(
        log.agent(3).attempt().unwrap().rollback_target,
        None,
        "the revision without a team is no rollback target either"
    );
}

#[test]
fn a_token_gives_its_team_to_new_agents_and_takes_no_known_agent() {
    let mut log = Log::with_teams();
    log.as_team("pay", enrollment_token("e")).unwrap();
    let enroll = |n| SessionOp::Enroll { uid: uid(n), principal: "e".into(), per_token_max: None };
    let foreign = OpOutcome::NotEnrolled(EnrollmentRefusal::Foreign);
    let outcomes = log.apply_batch([9, 1, 2, 3].map(enroll).into());
    assert_eq!(outcomes, [OpOutcome::Done, OpOutcome::Done, foreign.clone(), foreign]);
    assert_eq!(log.agent(9).team().map(|team| &**team), Some("pay"));
}

#[test]
fn the_administrator_of_a_team_does_not_replace_the_last_one_of_the_cluster() {
    let mut log = Log::with_teams();
    log.outcome(admin_token("root", None)).check().unwrap();
    log.as_team("pay", admin_token("pay", None)).unwrap();
    assert_eq!(log.outcome(DeleteToken { id: "root".into() }.into()).check(), Err(Rejection::LastAdminToken));
}

#[test]
fn only_an_empty_team_can_be_deleted() {
    let mut log = Log::with_teams();
    let delete = |log: &mut Log| log.outcome(DeleteTeam { name: "pay".into() }.into()).check();
    let in_use = |what: &str| Err(Rejection::TeamInUse("pay".into(), what.into()));
    assert_eq!(delete(&mut log), in_use("agents"));
    log.change(move_to(1, "")).unwrap();
    assert_eq!(delete(&mut log), in_use("groups"));
    log.change(delete_group("pay")).unwrap();
    assert_eq!(delete(&mut log), Ok(()));
    assert_eq!(log.as_team("pay", Edit::PauseAll), Err(Rejection::UnknownTeam("pay".into())));
    let again = log.outcome(PutTeam { name: "pay".into(), description: None }.into()).check();
    assert_eq!(again, Err(Rejection::TeamRemains("pay".into())), "a new team would see the rollout of the old one");
}

#[test]
fn an_agent_has_foreign_files_until_it_runs_a_revision_of_its_new_team() {
    let mut log = Log::with_teams();
    assert!(!log.agent(1).rollout_history.has_foreign_files);
    log.change(move_to(1, "web")).unwrap();
    log.update(1, AgentUpdate { description: Some(Arc::new(web_description())), ..AgentUpdate::default() });
    assert!(log.agent(1).rollout_history.has_foreign_files);
    log.follow_offer(1);
    assert!(!log.agent(1).rollout_history.has_foreign_files);
}

#[test]
fn a_group_inherits_no_blocked_revision_from_a_group_of_another_team() {
    let mut log = Log::with_teams();
    log.as_team("web", Edit::PutGroup(PutGroup { plan_preset: Some(PlanPreset::SlowStart), ..own_group("web", 3) }))
        .unwrap();
    let open = Step::Open { threshold: u64::MAX, named: Vec::new(), size: 1, frequent_reporters: Vec::new() };
    assert!(log.step(open) && log.step(Step::Stop { gate: Gate::Failed, agents: 1 }) && log.step(Step::End));
    log.as_team("web", delete_group("web")).unwrap();
    assert_eq!(log.fleet.blocked_revisions("web").len(), 1);
    log.as_team("pay", Edit::PutGroup(own_group("web", 3))).unwrap();
    assert!(log.fleet.blocked_revisions("web").is_empty());
}
