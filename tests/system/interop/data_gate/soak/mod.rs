//! `make soak`: three nodes with Postgres serve real and simulated supervisors, while revisions change and nodes die.
//!
//! The groups take turns, and every second change loses data. Pods come and go, and the real collectors are upgraded and
//! tapped. Nodes 1 and 2 are killed in turn. Node 3 keeps its agents and its process, so that a leak shows in its memory.

mod groups;
mod templates;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::process::Command;
use std::thread;
use std::time::Duration;

use ampora_api_types::incidents::{Incident, IncidentKind, LIST_INCIDENTS};
use ampora_api_types::samples::Sample;
use ampora_test_kit::postgres::{Listen, Server, Version};
use ampora_test_kit::{Cluster, Node, Output, Process, Signal, Signer, Stopwatch, memory_bytes, within};

use self::groups::{Group, TEMPLATES};
use super::site::{Layout, Route, Site};
use crate::AMPORA;
use crate::interop::clients::CollectorVersion;
use crate::interop::packages::trusting;

/// The node that is never killed.
const SURVIVOR: u64 = 3;
const REAL_SUPERVISORS: usize = 4;
const SIMULATED_GROUPS: usize = TEMPLATES.len() - 1;
/// The number of periods that a pod lives. Each period replaces as many pods as a tenth of a group's other agents.
const POD_PERIODS: usize = 2;
/// The time limit for a rollout. It includes ten minutes for two tries with a dry source, and the five minutes for which
/// the data gate tolerates a doubt.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(1_500);
/// The time for which figures can still show a fault or a dead node after its end, beside two of their intervals.
const AFTERMATH: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_secs(1);
const MIB: u64 = 1024 * 1024;

struct Soak {
    site: Site,
    signer: Signer,
    groups: Vec<Group>,
    /// The number of permanent agents in a simulated group.
    group_size: usize,
    /// The pods of each period, oldest first.
    pods: VecDeque<Vec<Process>>,
    /// The time since a node was last killed or started.
    disturbed: Option<Stopwatch>,
    /// The IDs of the incidents that have been counted.
    incidents: BTreeSet<String>,
    /// The number of times that each thing has happened, and whether it is allowed.
    counts: BTreeMap<(&'static str, bool), usize>,
    /// The bytes of memory and of disk that the survivor used after each period.
    usage: Vec<[u64; 2]>,
}

fn run(node: &Node, line: &str) -> String {
    node.run(&Vec::from_iter(line.split(' ')))
}

impl Soak {
    fn count(&mut self, result: (&'static str, bool)) {
        *self.counts.entry(result).or_default() += 1;
    }

    /// Attends to the rollouts and the incidents until a condition is met.
    fn attend_until(&mut self, what: &str, is_over: impl Fn(&Self) -> bool) {
        within(ROLLOUT_TIMEOUT).every(POLL).until(what, || {
            let node = &self.site.cluster[SURVIVOR];
            let mut results = Vec::from_iter(self.groups.iter_mut().filter_map(|group| group.attend(node)));
            let mut opened = node.call(&LIST_INCIDENTS.call()).items;
            opened.retain(|incident| self.incidents.insert(incident.id.clone()));
            results.extend(opened.iter().map(|incident| self.judge(incident)));
            results.into_iter().for_each(|result| self.count(result));
            is_over(self)
        });
    }

    /// Returns whether a killed node or a faulty revision explains a new incident.
    fn judge(&self, incident: &Incident) -> (&'static str, bool) {
        eprintln!("incident {}, {}: {}", incident.id, incident.kind, incident.text);
        let recently = AFTERMATH + 2 * self.site.layout.interval;
        let was_faulty = |name: &str| self.groups.iter().any(|group| group.name == name && group.was_faulty(recently));
        let is_true = if incident.kind == IncidentKind::NodeDown {
            self.disturbed.is_some_and(|it| it.elapsed() < recently)
        } else {
            !incident.groups.is_empty() && incident.groups.iter().all(|name| was_faulty(name))
        };
        if is_true { ("true incidents", true) } else { ("false incidents", false) }
    }

    /// Starts new pods in each simulated group, and stops the oldest.
    fn replace_pods(&mut self, number: usize) {
        let start = |group| {
            let seed = 100 + number * TEMPLATES.len() + group;
            let options = options(group, self.group_size / 10, seed, self.site.layout.interval);
            self.site.cluster[SURVIVOR].simulate_agents(&format!("{options} --label k8s.pod.name=pod-{seed}-{{#}}"))
        };
        self.pods.push_back(Vec::from_iter((1..=SIMULATED_GROUPS).map(start)));
        for pods in self.pods.drain(..self.pods.len().saturating_sub(POD_PERIODS)).flatten() {
            pods.signal(Signal::INT);
            pods.wait_for_exit();
            *self.counts.entry(("pods replaced", true)).or_default() += self.group_size / 10;
        }
    }

    /// Takes a sample from the real collectors. It may be empty only if they are being changed.
    fn take_sample(&mut self) {
        let group = &self.groups[0];
        let line = format!("samples take {} --signal traces --records 100 --for 15s -o json", group.name);
        let printed = self.site.cluster[SURVIVOR].try_run(&Vec::from_iter(line.split(' ')));
        let has_records = serde_json::from_str::<Sample>(&printed.out).is_ok_and(|sample| sample.records > 0);
        if !has_records {
            eprintln!("a sample is empty: {}", printed.printed());
        }
        self.count(match (has_records, group.is_changing()) {
            (true, _) => ("samples with records", true),
            (false, true) => ("empty samples during a rollout", true),
            (false, false) => ("empty samples", false),
        });
    }

    /// Makes one change in each period. In every fifth, it kills a node while the real canaries are being judged.
    fn run(&mut self, periods: u32, period: Duration) {
        let began = Stopwatch::now();
        for (number, index) in (0..periods).zip((0..self.groups.len()).cycle()) {
            match &mut self.groups[index] {
                group if !group.is_changing() => group.change(&self.site.cluster[SURVIVOR], &self.signer),
                _ => self.count(("changes left out for an open rollout", true)),
            }
            self.replace_pods(number as usize);
            self.take_sample();
            self.attend_until("half a period", |_| began.elapsed() >= period * number + period / 2);
            let victim = (index == 0).then_some(u64::from(number % 2) + 1);
            if let Some(slot) = victim {
                self.site.cluster.kill(slot);
                self.disturbed = Some(Stopwatch::now());
                self.count(("nodes killed", true));
            }
            self.attend_until("a period", |_| began.elapsed() >= period * (number + 1));
            if let Some(slot) = victim {
                self.site.cluster.start_again(slot);
                self.disturbed = Some(Stopwatch::now());
            }
            self.usage.push(usage(&self.site.cluster[SURVIVOR]));
        }
        self.attend_until("all rollouts end", |soak| !soak.groups.iter().any(Group::is_changing));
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

/// Returns the options of simulated members of the group with this number.
fn options(number: usize, count: usize, seed: usize, interval: Duration) -> String {
    format!(
        "--profile supervisor --count {count} --seed {seed} --rate 25 --label site=group-{number} --own-metrics \
         --export-seconds {}",
        interval.as_secs_f64()
    )
}

/// Connects the permanent agents of a group: a third to the survivor, and the others to either of the nodes that are killed.
fn simulate(cluster: &Cluster, number: usize, agents: usize, interval: Duration) -> [Process; 2] {
    let [moving, staying] = [(agents - agents / 3, 0), (agents / 3, 1)]
        .map(|(count, seed)| options(number, count, 2 * number + seed, interval));
    let moving = format!("{moving} --opamp-url {}", cluster[2].opamp_url());
    [cluster[1].simulate_agents(&moving), cluster[SURVIVOR].simulate_agents(&staying)]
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
fn resources_level_off_good_revisions_stay_and_no_fault_passes() {
    let (minutes, agents) = (setting("SOAK_MINUTES", 6), setting("SOAK_AGENTS", 200) as usize);
    assert!(minutes >= 5 && agents >= 100, "a soak needs at least five minutes and 100 agents");
    // A run of less than half an hour has shorter periods, and its collectors export more often.
    let period_seconds = (4 * minutes).min(120);
    let period = Duration::from_secs(period_seconds.into());
    let (interval, group_size) = (period / 2, agents / SIMULATED_GROUPS);

    let postgres = Server::start(Version::Distribution, Listen::Socket, &[]);
    let layout = Layout {
        route: Route::Haproxy,
        collector: CollectorVersion::Common,
        collectors: REAL_SUPERVISORS,
        interval,
        apply_timeout: Duration::from_secs(10),
    };
    let (signer, url) = (Signer::new(&AMPORA), format!("postgres.url={}", postgres.database().url));
    // With their default limits, the log and the pods that have left would still be growing after an hour.
    let forget = format!("agents.forget_after_seconds={}", 3 * period_seconds);
    let site = Site::start_as(&trusting(&signer), layout, &[&url, "cluster.log_max_entries=1000", &forget]);
    (0..REAL_SUPERVISORS)
        .for_each(|index| site.traffic.log_to(&site.dir.path().join(format!("agent-{index}/app.log"))));
    let _simulated = Vec::from_iter((1..=SIMULATED_GROUPS).map(|n| simulate(&site.cluster, n, group_size, interval)));
    let (node, all_agents) = (&site.cluster[SURVIVOR], REAL_SUPERVISORS + SIMULATED_GROUPS * group_size);
    until_connected(node, all_agents);
    let groups = Vec::from_iter((0..=SIMULATED_GROUPS).map(|number| Group::deploy(node, number)));
    within(ROLLOUT_TIMEOUT).every(POLL).until("the first revisions have settled", || {
        groups.iter().all(|group| node.group(&group.name).rollout.is_none())
    });
    // The collectors need a past.
    thread::sleep(2 * interval);

    let (pods, disturbed, incidents, counts, usage) = Default::default();
    let mut soak = Soak { site, signer, groups, group_size, pods, disturbed, incidents, counts, usage };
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
