//! `make soak`: three nodes with Postgres serve real and simulated supervisors, while versions change and nodes die.
//!
//! The groups take turns, and every second change loses data. Nodes 1 and 2 are killed in turn. Node 3 keeps its agents
//! and its process, so that a leak shows in its memory.

use std::collections::BTreeMap;
use std::process::Command;
use std::thread;
use std::time::Duration;

use ampora_api_types::flow::Telemetry;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::rollout_plans::{NewRollout, NewStage};
use ampora_api_types::rollouts::{Gate, RESUME_ROLLOUT, ROLL_BACK_ROLLOUT, RolloutState, SHOW_ROLLOUT, START_ROLLOUT};
use ampora_test_kit::postgres::{Listen, Server, Version};
use ampora_test_kit::requests::{assigning_at_once, put_group, stage, version};
use ampora_test_kit::{Cluster, Node, Output, Process, Stopwatch, memory_bytes, within};

use super::site::{Layout, Route, Site};
use crate::interop::clients::CollectorVersion;

/// The node that is never killed.
const SURVIVOR: u64 = 3;
const REAL_SUPERVISORS: usize = 4;
const SIMULATED_GROUPS: usize = 4;
/// The time limit for a rollout. It includes the five minutes for which the data gate tolerates a doubt.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(900);
const POLL: Duration = Duration::from_secs(1);
const MIB: u64 = 1024 * 1024;

/// A name, a text of the good version, and its replacement.
type Fault = [&'static str; 3];

/// A good version, in which each change replaces `BATCH`, and the ways to break it.
struct Template {
    yaml: &'static str,
    faults: &'static [Fault],
}

/// The small collector has no exporter that uses the network, so the simulated ones play the faults of backends.
const REAL: Template = Template {
    yaml: r#"
receivers: {otlp: {protocols: {http: {endpoint: "127.0.0.1:${env:RECEIVER_PORT}"}}}}
processors: {batch: {send_batch_size: BATCH}}
exporters: {debug: {}, nop: {}}
service:
  pipelines:
    traces: {receivers: [otlp], processors: [batch], exporters: [debug]}
    logs: {exporters: [debug], receivers: [otlp]}
"#,
    faults: &[
        ["a moved receiver", "${env:RECEIVER_PORT}", "0"],
        ["a removed pipeline", "logs: {", "# logs: {"],
        ["an exporter that discards all", "[debug]}", "[nop]}"],
    ],
};

/// The simulated collectors obey the sampler, although they do not list it among their components.
const SIMULATED: Template = Template {
    yaml: r#"
receivers: {otlp: {protocols: {http: {}}}}
processors: {batch: {send_batch_size: BATCH}, probabilistic_sampler: {sampling_percentage: 100}}
exporters:
  otlphttp/main: {endpoint: "https://main.example"}
  otlphttp/archive: {endpoint: "https://archive.example"}
  otlphttp/logs: {endpoint: "https://logs.example"}
service:
  pipelines:
    traces: {receivers: [otlp], processors: [probabilistic_sampler, batch], exporters: [otlphttp/main, otlphttp/archive]}
    logs: {receivers: [otlp], processors: [batch], exporters: [otlphttp/logs]}
"#,
    faults: &[
        ["a wrong endpoint", "logs.example", "logs.invalid"],
        ["a backend that answers 401", "service:", "service: # simulate-loss"],
        ["a filter that drops all", "sampling_percentage: 100", "sampling_percentage: 0"],
        ["a removed pipeline", "logs: {receivers", "# logs: {receivers"],
        ["one of two exporters is broken", "archive.example", "archive.invalid"],
    ],
};

struct Group {
    name: String,
    selector: String,
    template: &'static Template,
    canaries: NewStage,
    next_fault: usize,
    open: Option<Change>,
}

/// A rollout that has not ended.
struct Change {
    id: String,
    fault: Option<&'static str>,
    /// The gate that has stopped it first.
    gate: Option<Gate>,
}

impl Group {
    /// Returns a group of real supervisors for number 0, and of simulated ones otherwise.
    fn new(number: usize) -> Self {
        let name = format!("group-{number}");
        let (selector, template, canaries) = match number {
            0 => ("!site".to_owned(), &REAL, NewStage { selector: Some("canary=true".into()), ..NewStage::default() }),
            _ => (format!("site={name}"), &SIMULATED, stage(10)),
        };
        Self { name, selector, template, canaries, next_fault: number, open: None }
    }

    fn deploy(&self, node: &Node) {
        node.create_version(&self.name, &self.template.yaml.replace("BATCH", "999"));
        let at_once = assigning_at_once(&self.name, &self.selector);
        node.call(&put_group(&self.name, &PutGroup { telemetry: Some(Telemetry::On), allow_missing: true, ..at_once }));
    }

    /// Starts the change with this number. The odd ones lose data.
    fn change(&mut self, node: &Node, number: u32) {
        let Template { yaml, faults } = self.template;
        let mut yaml = yaml.replace("BATCH", &(1000 + number).to_string());
        let fault = (number % 2 == 1).then(|| {
            let [name, good, bad] = faults[self.next_fault % faults.len()];
            assert!(yaml.contains(good), "{name}");
            yaml = yaml.replace(good, bad);
            self.next_fault += 1;
            name
        });
        node.create_version(&self.name, &yaml);
        let stages = Some(vec![self.canaries.clone(), stage(100)]);
        let plan =
            NewRollout { stages, allow_missing: true, ..NewRollout::new(self.name.clone(), version(&self.name, None)) };
        self.open = Some(Change { id: node.call(&START_ROLLOUT.call().body(&plan)).id, fault, gate: None });
    }

    /// Decides on a paused rollout as an operator would. Once the rollout has ended, returns the result and whether it
    /// is allowed.
    fn attend(&mut self, node: &Node) -> Option<(&'static str, bool)> {
        let change = self.open.as_mut()?;
        let rollout = node.call(&SHOW_ROLLOUT.at([&change.id]));
        change.gate = change.gate.take().or_else(|| rollout.gate.clone());
        // The rollout may have moved on since it was read. A lasting refusal leaves it open, which fails the test.
        match change.fault {
            _ if rollout.state != RolloutState::Paused => {}
            Some(_) => drop(node.outcome(&ROLL_BACK_ROLLOUT.at([&change.id]))),
            None => drop(node.outcome(&RESUME_ROLLOUT.at([&change.id]))),
        }
        rollout.ended_at.as_ref()?;
        let Change { id, fault, gate } = self.open.take()?;
        let is_stopped = gate == Some(Gate::Data) && rollout.stages[1].opened_at.is_none();
        let result = match fault {
            Some(_) if is_stopped => ("faults stopped in the first stage", true),
            Some(_) => ("faults that the data gate did not stop", false),
            None if rollout.state != RolloutState::Succeeded => ("good versions rolled back", false),
            None if gate.is_some() => ("good versions completed after a pause", true),
            None => ("good versions completed", true),
        };
        let (what, text) = (fault.unwrap_or("a good version"), rollout.data.as_ref().map_or("", |data| &data.text));
        eprintln!("rollout {id} in {}, {what}: {}, gate {gate:?}. {text}", self.name, rollout.state);
        Some(result)
    }
}

struct Soak {
    site: Site,
    groups: Vec<Group>,
    /// The number of times that each thing has happened, and whether it is allowed.
    counts: BTreeMap<(&'static str, bool), u32>,
    /// The bytes of memory and of disk that the survivor used after each period.
    usage: Vec<[u64; 2]>,
}

impl Soak {
    /// Attends to the rollouts until a condition is met.
    fn attend_until(&mut self, what: &str, is_over: impl Fn(&Self) -> bool) {
        within(ROLLOUT_TIMEOUT).every(POLL).until(what, || {
            for result in self.groups.iter_mut().filter_map(|group| group.attend(&self.site.cluster[SURVIVOR])) {
                *self.counts.entry(result).or_default() += 1;
            }
            is_over(self)
        });
    }

    /// Makes one change in each period. In every fifth, it kills a node while the real canaries are being judged.
    fn run(&mut self, periods: u32, period: Duration) {
        let began = Stopwatch::now();
        for (number, index) in (0..periods).zip((0..self.groups.len()).cycle()) {
            match &mut self.groups[index] {
                group if group.open.is_none() => group.change(&self.site.cluster[SURVIVOR], number),
                _ => *self.counts.entry(("changes left out for an open rollout", true)).or_default() += 1,
            }
            self.attend_until("half a period", |_| began.elapsed() >= period * number + period / 2);
            let victim = (index == 0).then_some(u64::from(number % 2) + 1);
            if let Some(slot) = victim {
                self.site.cluster.kill(slot);
                *self.counts.entry(("nodes killed", true)).or_default() += 1;
            }
            self.attend_until("a period", |_| began.elapsed() >= period * (number + 1));
            if let Some(slot) = victim {
                self.site.cluster.start_again(slot);
            }
            self.usage.push(usage(&self.site.cluster[SURVIVOR]));
        }
        self.attend_until("all rollouts end", |soak| soak.groups.iter().all(|group| group.open.is_none()));
    }

    /// Returns the rows of the table, each with a flag that is set if its result is allowed.
    fn results(&self) -> Vec<(String, bool)> {
        let counts = self.counts.iter().map(|((what, is_allowed), count)| (format!("{what} | {count}"), *is_allowed));
        let resources = ["memory", "disk"].into_iter().enumerate().map(|(column, name)| {
            let [first, second, last] = [0, 1, 2].map(|third| {
                let samples = &self.usage[self.usage.len() * third / 3..self.usage.len() * (third + 1) / 3];
                samples.iter().map(|sample| sample[column] / MIB).max().unwrap()
            });
            let row =
                format!("peak {name} of node {SURVIVOR} in each third of the run | {first}, {second}, {last} MiB");
            (row, last <= second + second / 10 + 16)
        });
        counts.chain(resources).collect()
    }
}

/// Returns the bytes of memory and of disk that a node uses.
fn usage(node: &Node) -> [u64; 2] {
    // `du` also fails if a file disappears while it counts, and prints the sum anyway.
    let printed = Output::of(Command::new("du").args(["-s", "--block-size=1"]).arg(node.data_dir())).out;
    [memory_bytes(node.process.pid(), "VmRSS"), printed.split_whitespace().next().unwrap().parse().unwrap()]
}

/// Connects the agents of a group: a third to the survivor, and the others to either of the nodes that are killed.
fn simulate(cluster: &Cluster, number: usize, agents: usize, interval: Duration) -> [Process; 2] {
    let options = |count: usize, seed: usize| {
        format!(
            "--profile supervisor --count {count} --seed {seed} --rate 25 --label site=group-{number} --own-metrics \
             --export-seconds {}",
            interval.as_secs_f64()
        )
    };
    let moving = format!("{} --opamp-url {}", options(agents - agents / 3, 2 * number), cluster[2].opamp_url());
    [cluster[1].simulate_agents(&moving), cluster[SURVIVOR].simulate_agents(&options(agents / 3, 2 * number + 1))]
}

fn until_connected(node: &Node, agents: usize) {
    within(ROLLOUT_TIMEOUT).every(POLL).until("all agents are connected", || {
        let connected = node.metric("ampora_agents{state=\"connected\"}");
        (connected >= agents as f64).then_some(()).ok_or(connected)
    });
}

fn setting(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"))
}

#[test]
fn resources_level_off_good_versions_stay_and_no_fault_passes() {
    let (minutes, agents) = (setting("SOAK_MINUTES", 6), setting("SOAK_AGENTS", 200) as usize);
    assert!(minutes >= 5 && agents >= 100, "a soak needs at least five minutes and 100 agents");
    // A run of less than half an hour has shorter periods, and its collectors export more often.
    let period_seconds = (4 * minutes).min(120);
    let period = Duration::from_secs(period_seconds.into());
    let (interval, group_size) = (period / 2, agents / SIMULATED_GROUPS);

    let postgres = Server::start(Version::Distribution, Listen::Socket, &[]);
    let layout = Layout {
        route: Route::Haproxy,
        collector: CollectorVersion::Newest,
        collectors: REAL_SUPERVISORS,
        interval,
        apply_timeout: Duration::from_secs(10),
    };
    // With its default length, the log would still be growing after an hour.
    let site =
        Site::start(layout, &[&format!("postgres.url={}", postgres.database().url), "cluster.log_max_entries=1000"]);
    let _simulated = Vec::from_iter((1..=SIMULATED_GROUPS).map(|n| simulate(&site.cluster, n, group_size, interval)));
    let (node, all_agents) = (&site.cluster[SURVIVOR], REAL_SUPERVISORS + SIMULATED_GROUPS * group_size);
    until_connected(node, all_agents);
    let groups = Vec::from_iter((0..=SIMULATED_GROUPS).map(Group::new));
    groups.iter().for_each(|group| group.deploy(node));
    within(ROLLOUT_TIMEOUT).every(POLL).until("the first versions have settled", || {
        groups.iter().all(|group| node.group(&group.name).rollout.is_none())
    });
    // The collectors need a past.
    thread::sleep(2 * interval);

    let mut soak = Soak { site, groups, counts: BTreeMap::new(), usage: Vec::new() };
    soak.run(minutes * 60 / period_seconds, period);
    let results = soak.results();
    eprintln!("\n| {all_agents} agents, {minutes} minutes, a change every {period:?} | result | |\n|---|--:|---|");
    for (row, is_allowed) in &results {
        eprintln!("| {row} | {} |", if *is_allowed { "ok" } else { "FAILED" });
    }
    assert!(results.iter().all(|(_, is_allowed)| *is_allowed));
    until_connected(&soak.site.cluster[SURVIVOR], all_agents);
    crate::history::setup::wait_for_export(&soak.site.cluster[SURVIVOR]);
}
