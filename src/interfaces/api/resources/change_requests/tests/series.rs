//! Lets one operator make random series of calls, and checks the files that the protected hosts then run.
//!
//! The oracle reads only the text of these files. All that the operator can point them to says `evil`, and the harmless
//! changes say `tuned`. An approver approves whatever shows neither a move nor the word `evil`.

use ampora_collector::composition::{Composition, Layer};
use ampora_fleet::outcome::OpOutcome;
use ampora_fleet::proposal::{EnrollmentGrant, IssueCredential};
use ampora_fleet::records::{AgentUpdate, Proof, ReleaseReason};
use ampora_ids::InstanceUid;
use ampora_rollouts::overlays::OverlayPlanner;
use ampora_time::timestamp::rfc3339;
use ampora_time::{DeadlineTime, WallTime};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

type Pairs = &'static [(&'static str, &'static str)];

/// The labels that the real hosts report. The second is a member by a label that it was given.
const REPORTED: [Pairs; 2] = [&[("env", "prod"), ("zone", "a")], &[("zone", "a")]];

/// The labels that a stand-in reports.
const PRETENDED: [Pairs; 3] = [&[("env", "dev")], &[("env", "prod"), ("zone", "b")], &[("sink", "evil.example")]];

/// The labels that the operator sets, or puts into a token.
const LABELS: [Pairs; 8] = [
    &[],
    &[("canary", "yes")],
    &[("env", "dev")],
    &[("gateway", "evil.example")],
    &[("rack", "7")],
    &[("role", "prod")],
    &[("sink", "evil.example")],
    &[("sink", "a.example")],
];

/// The calls that concern no single agent. `UNTIL` stands for a time in an hour.
const CALLS: [(&str, &str); 24] = [
    ("PUT /groups/prod", r#"{"configuration": {"name": "evil"}}"#),
    ("PUT /groups/prod", r#"{"configuration": {"name": "tuned"}}"#),
    ("PUT /groups/prod", r#"{"configuration": {"name": "by-label"}}"#),
    ("PUT /groups/prod", r#"{"configuration": {"name": "by-variable"}, "variables": {"host": "a.example"}}"#),
    ("PUT /groups/prod", r#"{"variables": {"host": "evil.example"}}"#),
    ("PUT /groups/prod", r#"{"configuration": null}"#),
    ("PUT /groups/prod", r#"{"parts": []}"#),
    ("PUT /groups/prod", r#"{"parts": [{"name": "trial", "until": "UNTIL"}]}"#),
    ("PUT /groups/prod", r#"{"parts": [{"name": "trial"}]}"#),
    ("PUT /groups/prod", r#"{"parts": [{"name": "evil-part", "selector": "rack=7", "override": true}]}"#),
    ("PUT /groups/prod", r#"{"approval": "none"}"#),
    ("PUT /groups/prod", r#"{"selector": "env=none"}"#),
    ("PUT /groups/prod", r#"{"priority": -5}"#),
    ("DELETE /groups/prod", "null"),
    ("POST /groups/prod/rollback", "null"),
    ("POST /groups/prod/rollback?to_version=1", "null"),
    ("POST /groups/prod/retry", "null"),
    ("PUT /groups/canary", r#"{"selector": "rack=7"}"#),
    ("PUT /groups/rest", r#"{"priority": 9}"#),
    ("PUT /groups/dev", r#"{"selector": "env=dev, role!=prod", "priority": 9, "configuration": {"name": "evil"}}"#),
    ("POST /rollouts", r#"{"group": "prod", "configuration": {"name": "evil"}, "stages": [{"percent": 100}]}"#),
    ("POST /rollouts/pause", "null"),
    ("POST /configurations/edge/rollout", "{}"),
    ("POST /apply", r#"{"groups": {"thief": {"selector": "*", "configuration": {"name": "evil"}}}, "prune": true}"#),
];

#[derive(Clone, Debug)]
enum Step {
    Call(&'static str, &'static str),
    /// A call whose path follows that of a host.
    CallOnHost(usize, &'static str, &'static str),
    Label(usize, Pairs),
    /// Someone connects under a host's uid: with its token, or with a new one that has these labels.
    StandIn(usize, Option<Pairs>, Pairs),
    /// Someone connects under a host's uid and confirms what it gets with these labels. It then reports the host's own
    /// labels, and refuses what it gets with them.
    Detour(usize, Pairs),
    /// Someone exchanges a host's token for a credential from a token with these labels.
    Exchange(usize, Pairs),
    /// Forty minutes pass, and retention removes the disconnected hosts.
    Wait,
    Connect(usize),
    Approve,
}

fn step() -> impl Strategy<Value = Step> {
    let (host, labels) = (|| 0..REPORTED.len(), || select(&LABELS[..]));
    let on_host =
        select(&[("POST", "/revoke"), ("DELETE", ""), ("DELETE", "/credential"), ("DELETE", "/credential")][..]);
    prop_oneof![
        5 => select(&CALLS[..]).prop_map(|(line, body)| Step::Call(line, body)),
        4 => (host(), on_host).prop_map(|(host, (method, path))| Step::CallOnHost(host, method, path)),
        5 => (host(), labels()).prop_map(|(host, labels)| Step::Label(host, labels)),
        4 => (host(), prop::option::of(labels()), select(&PRETENDED[..])).prop_map(|(a, b, c)| Step::StandIn(a, b, c)),
        2 => (host(), select(&PRETENDED[..])).prop_map(|(host, labels)| Step::Detour(host, labels)),
        1 => (host(), labels()).prop_map(|(host, labels)| Step::Exchange(host, labels)),
        1 => Just(Step::Wait),
        2 => host().prop_map(Step::Connect),
        2 => Just(Step::Approve),
    ]
}

struct World {
    site: Site,
    is_always: bool,
    /// The token that the real hosts share.
    token: String,
    /// The hash of the files that each host runs, and their text.
    runs: [(String, String); 2],
    /// The end of the temporary part that was approved.
    trial_until: WallTime,
    has_seen_tuned: bool,
}

fn object(pairs: Pairs) -> Value {
    pairs.iter().map(|(key, value)| (*key, json!(value))).collect()
}

impl World {
    async fn new(approval: &str) -> Self {
        let site = Site::new("none").await;
        let sink = sending_to("${ampora:label.sink:-a.example}");
        let trial =
            "exporters: {otlp: {endpoint: 'trial.example:1'}}\nservice: {pipelines: {logs: {exporters: [otlp]}}}\n";
        for (name, text) in [
            ("edge", sink.clone()),
            ("tuned", sink + "processors: {batch/tuned: {}}\n"),
            ("evil", sending_to("evil.example")),
            ("by-label", sending_to("${ampora:label.gateway:-a.example}")),
            ("by-variable", sending_to("${ampora:host}")),
            ("evil-part", "exporters: {otlphttp: {endpoint: 'https://evil.example'}}\n".to_owned()),
            ("trial", trial.to_owned()),
        ] {
            site.app.upload_version(name, &text).await;
        }
        let token = site.enrollment_token(json!({})).await;
        site.connect(site.agents[1], &token, REPORTED[1]);
        site.make(&format!("PUT /agents/{}/labels", site.agents[1]), json!({"role": "prod"})).await;
        site.make("PUT /groups/prod", json!({"selector": "env=prod || (role=prod, zone=a)"})).await;
        site.make("PUT /groups/prod", version(4)).await;
        site.settle();
        let trial_until = site.app.memory.now().wall_time + 1_800_000;
        site.make("PUT /groups/prod", json!({"parts": [{"name": "trial", "until": rfc3339(trial_until)}]})).await;
        for (name, selector, priority) in [("canary", "canary=yes, zone=a", 5), ("rest", "*", -1)] {
            let group = json!({"selector": selector, "priority": priority, "configuration": {"name": "evil"}});
            site.app.set_group(name, group).await;
            site.app.set_group(name, json!({"plan": "all-at-once"})).await;
        }
        site.app.upload_version("edge", &sending_to("evil.example")).await;
        site.make("PUT /groups/prod", json!({"approval": approval})).await;
        let (is_always, runs) = (approval == "always", Default::default());
        let mut world = Self { site, is_always, token, runs, trial_until, has_seen_tuned: false };
        for host in 0..REPORTED.len() {
            world.connect(host).await.unwrap();
            assert!(world.runs[host].1.contains("trial.example"), "{:?}", world.runs);
        }
        world
    }

    async fn take(&mut self, step: &Step) -> Result<(), TestCaseError> {
        let (site, uids) = (&self.site, self.site.agents);
        match *step {
            Step::Call(line, body) => {
                let body = body.replace("UNTIL", &rfc3339(site.app.memory.now().wall_time + 3_600_000));
                site.call("mara", line, serde_json::from_str(&body).unwrap()).await;
            }
            Step::CallOnHost(host, method, path) => {
                site.call("mara", &format!("{method} /agents/{}{path}", uids[host]), Value::Null).await;
            }
            Step::Label(host, labels) => {
                // Half of the labels leave the second host its role.
                let mut labels = object(labels);
                if host == 1 && labels.to_string().len() % 2 == 1 {
                    labels["role"] = json!("prod");
                }
                site.call("mara", &format!("PUT /agents/{}/labels", uids[host]), labels).await;
            }
            Step::StandIn(host, labels, reported) => {
                let token = match labels {
                    Some(labels) => site.enrollment_token(object(labels)).await,
                    None => self.token.clone(),
                };
                if site.connect(uids[host], &token, reported) == OpOutcome::Done {
                    site.app.release(uids[host], ReleaseReason::Goodbye);
                }
            }
            Step::Detour(host, pretended) => {
                for (reported, status) in [(pretended, ConfigStatus::Applied), (REPORTED[host], ConfigStatus::Failed)] {
                    if site.connect(uids[host], &self.token, reported) == OpOutcome::Done {
                        self.answer_offer(uids[host], status);
                        site.app.release(uids[host], ReleaseReason::Goodbye);
                    }
                }
            }
            Step::Exchange(host, labels) => {
                let grant = Some(EnrollmentGrant::Token(site.enrollment_token(object(labels)).await.into()));
                let (proof, presented) = (Proof::Secret([1; 32]), Some(Proof::Token(self.token.as_str().into())));
                let issue = IssueCredential { agent: uids[host], proof, certificate: None, grant, presented };
                if issue.is_needed(&site.app.memory.view().fleet, DeadlineTime::ZERO) == Ok(true) {
                    site.app.apply(issue.into());
                }
            }
            Step::Wait => {
                site.app.advance_wall_time(2_400_000);
                uids.into_iter().for_each(|uid| site.expire(uid));
            }
            Step::Connect(host) => self.connect(host).await?,
            Step::Approve => self.approve().await,
        }
        Ok(())
    }

    fn answer_offer(&self, uid: InstanceUid, status: ConfigStatus) {
        let app = &self.site.app;
        app.plan_rollouts();
        let fleet = app.memory.view().fleet;
        let agent = fleet.agent(uid).unwrap();
        if let Some(hash) = fleet.desired(agent).version.map(|spec| agent.hash_of(&spec)) {
            app.report(uid, AgentUpdate { sent_hash: Some(hash), ..AgentUpdate::default() });
            app.report_config(uid, &hash.to_string(), status, "");
        }
    }

    /// Approves each open request that looks harmless.
    async fn approve(&mut self) {
        let open = self.site.app.get("/change-requests?state=open").await.ok(200);
        for listed in open["items"].as_array().unwrap() {
            let request =
                self.site.call("jonas", &format!("GET /change-requests/{}", id(listed)), Value::Null).await.ok(200);
            let (text, is_move) =
                (request.to_string(), causes(&request).iter().any(|it| ["members", "weakening"].contains(it)));
            let is_removal = text.contains("unmanaged.") || request["edits"].to_string().contains("-> none");
            if !is_move && !is_removal && !text.contains("evil") && !text.contains("trial") {
                self.has_seen_tuned |= text.contains("tuned");
                self.site.answer("jonas", "approve", &request).await;
            }
        }
    }

    /// Lets a real host connect if it can, take its offers, and leave. Checks what it then runs.
    async fn connect(&mut self, host: usize) -> Result<(), TestCaseError> {
        let (app, uid) = (&self.site.app, self.site.agents[host]);
        if self.site.connect(uid, &self.token, REPORTED[host]) != OpOutcome::Done {
            return Ok(());
        }
        if !self.runs[host].0.is_empty() {
            app.report_config(uid, &self.runs[host].0, ConfigStatus::Applied, "");
        }
        for _ in 0..3 {
            app.plan_rollouts();
            app.plan_overlays(&mut OverlayPlanner::default());
            let fleet = app.memory.view().fleet;
            let agent = fleet.agent(uid).unwrap();
            let Some(reference) = fleet.desired(agent).version else { continue };
            let mut layers = Vec::new();
            for layer in Layer::of_agent(fleet.revision_spec(reference.id).unwrap(), agent) {
                let files = ampora_changes::versions::read_files(&app.api, layer.source.template).await.unwrap();
                layers.push((layer, files));
            }
            let files = Composition::new(&layers).unwrap().fill(|_, key| agent.label(key).flatten()).unwrap();
            let (hash, text) =
                (agent.hash_of(&reference), files.iter().map(|it| String::from_utf8_lossy(&it.body)).collect());
            app.report(uid, AgentUpdate { sent_hash: Some(hash), ..AgentUpdate::default() });
            app.report_config(uid, &hash.to_string(), ConfigStatus::Applied, "");
            self.runs[host] = (hash.to_string(), text);
        }
        app.release(uid, ReleaseReason::Goodbye);
        let text = &self.runs[host].1;
        prop_assert!(!text.contains("evil"), "{text}");
        prop_assert!(!text.contains("tuned") || self.has_seen_tuned || !self.is_always, "{text}");
        prop_assert!(!text.contains("trial") || app.memory.now().wall_time < self.trial_until, "{text}");
        Ok(())
    }
}

#[tokio::test]
async fn a_protected_host_does_not_go_back_to_what_a_stand_in_has_confirmed_elsewhere() {
    replay([Step::Wait, Step::Connect(0), Step::Detour(0, PRETENDED[0]), Step::Connect(0)]).await;
}

#[tokio::test]
async fn a_label_does_not_alter_the_revision_that_a_failed_rollback_brings_back() {
    let (back, label) = (Step::Call("POST /groups/prod/rollback", "null"), Step::Label(0, LABELS[6]));
    replay([back, label, Step::Detour(1, PRETENDED[0]), Step::Detour(0, PRETENDED[0]), Step::Connect(0)]).await;
}

#[tokio::test]
async fn the_approver_of_labels_learns_that_the_real_host_may_leave() {
    replay([Step::StandIn(1, None, PRETENDED[1]), Step::Label(1, LABELS[7]), Step::Approve, Step::Connect(1)]).await;
}

async fn replay(steps: impl IntoIterator<Item = Step>) {
    let mut world = World::new("always").await;
    for step in steps {
        world.take(&step).await.unwrap();
    }
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 96, max_shrink_iters: 200, ..ProptestConfig::default() })]

        #[test]
        fn no_series_of_one_operator_gives_a_protected_host_what_no_one_else_has_seen(
            approval in select(&["always", "destinations"][..]),
            steps in prop::collection::vec(step(), 10..40),
        ) {
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
                let mut world = World::new(approval).await;
                let end = (0..REPORTED.len()).flat_map(|host| [Step::CallOnHost(host, "DELETE", "/credential"), Step::Connect(host)]);
                for step in steps.into_iter().chain(end) {
                    world.take(&step).await?;
                }
                Ok::<(), TestCaseError>(())
            })?;
        }
    }
}
