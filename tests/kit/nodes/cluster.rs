//! A cluster of real processes, each with a home and a loopback address of its own.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Index;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use tempfile::TempDir;

use crate::{Net, Node, Output, Program, Signal, StartingNode};

/// A cluster of real processes. Indexing it returns a running node.
///
/// Tests address a node by its *slot*: the number N in the name of its home and in 127.0.0.N. Node IDs follow the order
/// of joining, so they equal the slots if the nodes are started in order.
pub struct Cluster {
    /// The program of the nodes that are started from now on.
    pub program: Program,
    // Declared before `home` so that it is dropped first, because a failed test prints the logs of the nodes.
    nodes: BTreeMap<u64, Node>,
    home: TempDir,
    /// The settings of all nodes.
    shared_settings: Vec<String>,
    /// The additional settings of each slot.
    own_settings: BTreeMap<u64, Vec<String>>,
    /// The network between the nodes, or `None` if they connect directly.
    net: Option<Net>,
}

impl Program {
    /// Starts a cluster of one node. Nodes that are started later have the same settings.
    pub fn cluster_of_one(&self, settings: &[&str]) -> Cluster {
        Cluster::create(self, settings, None)
    }

    /// Starts a cluster of three voters.
    pub fn cluster_of_three(&self, settings: &[&str]) -> Cluster {
        let mut cluster = self.cluster_of_one(settings);
        cluster.join_two();
        cluster
    }

    /// Starts a cluster of three voters on a network that the test can interrupt.
    pub fn cluster_on_a_net(&self, settings: &[&str]) -> Cluster {
        let mut cluster = Cluster::create(self, settings, Some(Net::between(&[1, 2, 3])));
        cluster.join_two();
        cluster
    }
}

impl Index<u64> for Cluster {
    type Output = Node;

    fn index(&self, slot: u64) -> &Node {
        &self.nodes[&slot]
    }
}

impl Cluster {
    fn create(program: &Program, settings: &[&str], net: Option<Net>) -> Self {
        let mut cluster = Self {
            program: program.clone(),
            nodes: BTreeMap::new(),
            home: tempfile::tempdir().unwrap(),
            shared_settings: settings.iter().map(|&setting| setting.to_owned()).collect(),
            own_settings: BTreeMap::new(),
            net,
        };
        cluster.start(1, &[]);
        cluster
    }

    /// Adds the voters 2 and 3.
    pub fn join_two(&mut self) {
        let join = self[1].join_setting(2);
        self.start(2, &[&join]);
        self.start(3, &[&join]);
        // Until the change of membership is complete, killing node 1 would lose the quorum.
        self[1].wait_for_log("SetVoters({NodeId(1), NodeId(2), NodeId(3)})");
        self[1].wait_for_three_voters();
    }

    /// Returns the home of a slot, and creates it if necessary.
    pub fn home_of(&self, slot: u64) -> PathBuf {
        let home = self.home.path().join(slot.to_string());
        fs::create_dir_all(&home).unwrap();
        home
    }

    /// Returns the network between the nodes.
    pub fn net(&self) -> &Net {
        self.net.as_ref().unwrap()
    }

    /// Returns the slot of a running node other than `excluded`.
    pub fn other_node(&self, excluded: u64) -> u64 {
        self.nodes.keys().copied().find(|slot| *slot != excluded).unwrap()
    }

    /// Replaces the settings that a slot has in addition to those of the cluster, from its next start on.
    pub fn configure(&mut self, slot: u64, settings: &[&str]) {
        self.own_settings.insert(slot, settings.iter().map(|&setting| setting.to_owned()).collect());
    }

    /// Calls `start` with the home and all settings of a slot.
    fn launch<T>(&self, slot: u64, start: fn(&Program, &Path, &[&str]) -> T) -> T {
        let listeners = ["opamp", "admin", "peer"].map(|listener| format!("{listener}.listen=127.0.0.{slot}:0"));
        let relay = self.net.as_ref().map(|net| net.settings(slot));
        let settings = listeners.iter().chain(relay.iter().flatten());
        let settings = settings.chain(&self.shared_settings).chain(self.own_settings.get(&slot).into_iter().flatten());
        start(&self.program, &self.home_of(slot), &Vec::from_iter(settings.map(String::as_str)))
    }

    /// Starts a node with additional settings, and waits until it is ready.
    pub fn start(&mut self, slot: u64, settings: &[&str]) {
        self.configure(slot, settings);
        self.start_again(slot);
    }

    /// Starts a node with its previous settings, and waits until it is ready.
    pub fn start_again(&mut self, slot: u64) {
        self.start_together(&[slot]);
    }

    /// Starts nodes that need each other to become ready.
    pub fn start_together(&mut self, slots: &[u64]) {
        let starting: Vec<_> = slots.iter().map(|slot| (*slot, self.spawn(*slot))).collect();
        for (slot, node) in starting {
            self.admit(slot, node);
        }
    }

    /// Starts a node with its previous settings, and does not wait.
    pub fn spawn(&self, slot: u64) -> StartingNode {
        self.launch(slot, Program::spawn)
    }

    /// Waits until a node from [`Self::spawn`] is ready, and adds it to the running nodes.
    pub fn admit(&mut self, slot: u64, node: StartingNode) {
        self.nodes.insert(slot, node.ready());
    }

    /// Starts a node with additional settings that must exit with code 1. Returns its error output.
    pub fn start_failing(&mut self, slot: u64, settings: &[&str]) -> String {
        let previous = self.own_settings.remove(&slot).unwrap_or_default();
        self.configure(slot, settings);
        let printed = self.launch(slot, Program::start_failing);
        self.own_settings.insert(slot, previous);
        printed
    }

    /// Makes later starts of a running node use its current addresses for agents and operators.
    pub fn keep_addresses(&mut self, slot: u64) {
        let settings = self[slot].address_settings();
        self.own_settings.entry(slot).or_default().extend(settings);
    }

    /// Kills a node without a shutdown.
    pub fn kill(&mut self, slot: u64) {
        self.nodes.remove(&slot).unwrap().kill();
    }

    /// Shuts a node down, and asserts that it ends successfully.
    pub fn stop(&mut self, slot: u64) {
        self.nodes.remove(&slot).unwrap().stop();
    }

    /// Waits until a node has ended by itself. Returns its exit status and its log.
    pub fn wait_for_exit(&mut self, slot: u64) -> (ExitStatus, String) {
        let node = self.nodes.remove(&slot).unwrap();
        (node.process.wait_for_exit(), node.log())
    }

    /// Copies the data directory of a running node, like a snapshot of its disk. The node is paused meanwhile.
    pub fn snapshot(&self, slot: u64) -> PathBuf {
        let (node, copy) = (&self[slot], self.home_of(slot).join("copy"));
        node.process.signal(Signal::STOP);
        Output::of(Command::new("cp").arg("-a").args([&node.data_dir(), &copy])).ok();
        node.process.signal(Signal::CONT);
        copy
    }

    /// Replaces the data directory of a stopped node by a copy.
    pub fn restore_disk(&self, slot: u64, copy: &Path) {
        let data = self.home_of(slot).join("data");
        fs::remove_dir_all(&data).unwrap();
        fs::rename(copy, data).unwrap();
    }
}
