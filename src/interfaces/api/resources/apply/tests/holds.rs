//! A property test: whatever mix of commits, renewed secrets and steps by hand there is, `apply` undoes no emergency
//! measure, and delivers everything else.

use std::collections::BTreeSet;

use ampora_fleet::records::Gate;
use proptest::prelude::*;

use super::*;

const FILES: usize = 0;
const PACKAGE: usize = 1;
const SECRETS: [usize; 2] = [2, 3];

/// The edition of each input: the files, the package and the two secrets. No edition is used twice.
type Inputs = [u32; 4];

#[derive(Clone, Copy, Debug)]
enum Event {
    /// The directory gets a new edition of each of these inputs, and is applied.
    Commit([bool; 4]),
    Settle,
    Block,
    RollBack,
    Retry,
    AssignByHand,
    ReplaceSecretByHand,
}

struct World {
    app: TestApp,
    agent: InstanceUid,
    directory: Inputs,
    last_edition: u32,
    /// The editions that a rollback or a gate has taken from the group.
    rejected: BTreeSet<u32>,
    /// The editions of secrets that a person has replaced.
    replaced: BTreeSet<u32>,
    /// The editions of secrets that were rejected together with files. Corrected files may bring them back.
    rejected_with_files: BTreeSet<u32>,
    /// The edition of each version of the configuration.
    editions_of_versions: Vec<u32>,
}

fn files(edition: u32) -> String {
    format!(
        "receivers: {{otlp: {{protocols: {{grpc: {{endpoint: 'localhost:4317'}}}}}}}}\n\
         exporters: {{otlphttp: {{endpoint: 'https://h{edition}.example', \
         headers: {{a: '${{ampora:secret.s2}}', b: '${{ampora:secret.s3}}'}}}}}}\n\
         service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [otlphttp]}}}}}}\n"
    )
}

fn secret(edition: u32) -> Value {
    json!({"value": format!("{edition:012}")})
}

impl World {
    async fn new() -> Self {
        let app = TestApp::new();
        let mut world = Self {
            agent: app.add_agent(1, &[("env", "prod")]),
            app,
            directory: [0; 4],
            last_edition: 0,
            rejected: BTreeSet::new(),
            replaced: BTreeSet::new(),
            rejected_with_files: BTreeSet::new(),
            editions_of_versions: Vec::new(),
        };
        world.commit([true; 4]).await;
        world.handle(Event::Settle).await;
        world
    }

    fn next_edition(&mut self) -> u32 {
        self.last_edition += 1;
        self.last_edition
    }

    fn note_version(&mut self, edition: u32) {
        self.editions_of_versions.push(edition);
        self.editions_of_versions.dedup();
    }

    /// Returns what the group runs once its rollout is complete.
    fn running(&self) -> Inputs {
        let fleet = self.app.memory.view().fleet;
        let spec = fleet.target_spec(fleet.group("prod").unwrap()).unwrap();
        let values = self.app.memory.vault().contents(&fleet);
        let value = |name| values.value(spec.secret(name).unwrap()).unwrap().parse().unwrap();
        let package = spec.collector().unwrap().package.version().to_string()["1.0.".len()..].parse().unwrap();
        [self.editions_of_versions[spec.version as usize - 1], package, value("s2"), value("s3")]
    }

    async fn commit(&mut self, changes: [bool; 4]) -> Value {
        for input in (0..4).filter(|input| changes[*input]) {
            self.directory[input] = self.next_edition();
        }
        let [edition, package, first, second] = self.directory;
        self.note_version(edition);
        self.app.add_package(&format!("otelcol@1.0.{package}"), "linux-amd64");
        let mut prod = group("env=prod", "edge");
        prod["collector"] = json!({"name": "otelcol", "version": format!("1.0.{package}")});
        let body = json!({
            "source": "git", "configurations": {"edge": version(&files(edition))}, "groups": {"prod": prod},
            "secrets": {"s2": secret(first), "s3": secret(second)},
        });
        apply(&self.app, "", &body).await.ok(200)
    }

    async fn handle(&mut self, event: Event) {
        let before = self.running();
        let fleet = self.app.memory.view().fleet;
        let open = fleet.open_rollout("prod");
        match event {
            Event::Commit(changes) => {
                let result = self.commit(changes).await;
                self.check_apply(before, &result);
            }
            Event::Settle if open.is_some() => {
                self.app.answer_offers(&[self.agent], ConfigStatus::Applied, "");
                self.app.take_step("prod", Step::End);
            }
            Event::Block if open.is_some_and(|open| open.is_active()) => {
                self.app.take_step("prod", Step::Stop { gate: Gate::Unhealthy, agents: 1 });
                self.note_rejection(before);
            }
            Event::RollBack => {
                self.app.write(Method::POST, "/groups/prod/rollback").send().await;
                self.note_rejection(before);
            }
            Event::Retry => {
                self.app.write(Method::POST, "/groups/prod/retry").send().await;
                self.rejected.clear();
                self.rejected_with_files.clear();
            }
            Event::AssignByHand => {
                let edition = self.next_edition();
                self.note_version(edition);
                let upload = self.app.write(Method::POST, "/configurations/edge/versions");
                upload.json(&json!({"files": [{"body": files(edition)}], "comment": "fix"})).send().await.ok(201);
                let put = self.app.write(Method::PUT, "/groups/prod?comment=fix");
                put.json(&json!({"configuration": {"name": "edge"}})).send().await.ok(200);
            }
            Event::ReplaceSecretByHand => {
                let edition = self.next_edition();
                self.app.write(Method::PUT, "/secrets/s2").json(&secret(edition)).send().await.ok(200);
                self.replaced.insert(self.directory[SECRETS[0]]);
            }
            Event::Settle | Event::Block => {}
        }
    }

    fn note_rejection(&mut self, before: Inputs) {
        let after = self.running();
        for input in (0..4).filter(|input| before[*input] != after[*input]) {
            self.rejected.insert(before[input]);
            if SECRETS.contains(&input) && before[FILES] != after[FILES] {
                self.rejected_with_files.insert(before[input]);
            }
        }
    }

    fn check_apply(&self, before: Inputs, result: &Value) {
        let after = self.running();
        let state = format!("{before:?} became {after:?} with {:?}: {result}", self.directory);
        let is_held = |edition: &u32| self.rejected.contains(edition) || self.replaced.contains(edition);
        for input in (0..4).filter(|input| before[*input] != after[*input]) {
            let comes_with_correction =
                self.rejected_with_files.contains(&after[input]) && before[FILES] != after[FILES];
            assert!(!is_held(&after[input]) || comes_with_correction, "input {input} is back: {state}");
        }
        for input in SECRETS.into_iter().filter(|input| !is_held(&self.directory[*input])) {
            assert_eq!(after[input], self.directory[input], "a secret is stuck: {state}");
        }
        if !self.directory.iter().any(is_held) {
            assert_eq!(after[FILES..=PACKAGE], self.directory[FILES..=PACKAGE], "drift remains: {state}");
        }
        let says_so = result["skipped"] != json!([]) || result["held"].is_array();
        assert!(says_so || after == self.directory, "a hold is not reported: {state}");
        assert!(!says_so || self.directory.iter().any(is_held), "a hold is invented: {state}");
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => prop::array::uniform4(prop::bool::weighted(0.3)).prop_map(Event::Commit),
        2 => Just(Event::Settle),
        2 => Just(Event::Block),
        3 => Just(Event::RollBack),
        1 => Just(Event::Retry),
        1 => Just(Event::AssignByHand),
        1 => Just(Event::ReplaceSecretByHand),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn apply_withholds_what_was_rejected_and_nothing_else(events in prop::collection::vec(event(), 14)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut world = World::new().await;
            for event in events {
                world.handle(event).await;
            }
        });
    }
}
