//! A cluster grows from three to five nodes behind `HAProxy`, with default settings, while collectors are under traffic.

use std::time::Duration;

use ampora_api_types::cluster::SHOW_CLUSTER;
use ampora_test_kit::proxy::cluster::SpareNode;
use ampora_test_kit::{Process, eventually, free_port, within};
use serde_json::json;

use super::trials::Trials;
use super::{GOOD, SHORT};
use crate::interop::data_gate::site::{Layout, Route, Site};
use crate::interop::data_gate::traffic::Pattern;

const COLLECTORS: usize = 8;
const SIMULATED: usize = 280;
const BEHIND_GATEWAYS: usize = 12;
const SHARE: usize = (COLLECTORS + SIMULATED + BEHIND_GATEWAYS) / 5;

/// Returns a version that sends each item once, in the encoding whose items the backend counts.
fn good() -> String {
    GOOD.replace(", otlp_http/archive]", "]")
        .replace("    headers:", "    encoding: json\n    compression: none\n    headers:")
}

/// Five nodes, of which the last two have just joined.
struct GrownSite {
    trials: Trials,
    _simulators: [Process; 2],
}

impl GrownSite {
    fn start() -> Self {
        let spares = [(); 2].map(|()| SpareNode { opamp: free_port(), admin: free_port() });
        // Many collectors start at once, which takes time.
        let apply_timeout = Duration::from_secs(20);
        let layout = Layout { route: Route::HaproxyWithSpares(spares), collectors: COLLECTORS, apply_timeout, ..SHORT };
        let mut trials = Trials::new(Site::start(layout, &[]), &good());
        trials.until_settled();
        let site = &mut trials.site;
        site.node().put("/groups/simulated", &json!({"selector": "simulated", "priority": 10})).expect_success();
        let simulators = [(SIMULATED, 1), (BEHIND_GATEWAYS, 2)].map(|(count, per_socket)| {
            let options = format!(
                "agents simulate --opamp-url ws://{}/v1/opamp --count {count} --per-socket {per_socket} --seed {count} \
                 --label simulated={per_socket}",
                site.opamp
            );
            let log = site.dir.path().join(format!("simulate-{count}.log"));
            Process::with_log(site.node().command().args(options.split(' ')), &log)
        });
        site.node().until("/summary", "all agents", |summary| summary["agents"]["healthy"] == 5 * SHARE);
        let join = site.node().join_setting(2);
        for (slot, SpareNode { opamp, admin }) in (4..).zip(spares) {
            site.cluster.start(
                slot,
                &[&join, &format!("opamp.listen=127.0.0.1:{opamp}"), &format!("admin.listen=127.0.0.1:{admin}")],
            );
        }
        Self { trials, _simulators: simulators }
    }

    fn until_each_node_has(&self, agents: usize) {
        within(Duration::from_secs(900)).every(Duration::from_secs(2)).until("the new nodes have agents", || {
            let nodes = self.trials.site.node().call(&SHOW_CLUSTER.call()).nodes;
            let sessions = Vec::from_iter(nodes.iter().map(|node| node.sessions));
            if sessions.iter().filter(|count| **count >= agents).count() == 5 {
                Ok(())
            } else {
                Err(format!("{sessions:?}"))
            }
        });
    }

    /// Returns how often the agents of a filter have been asked to reconnect, according to their history.
    fn moves_of(&self, filter: &str) -> usize {
        let node = self.trials.site.node();
        let uids = node.run(&["agents", "list", "--filter", filter, "--output", "name"]);
        assert!(!uids.is_empty(), "{filter}");
        let histories = uids.lines().map(|uid| node.get(&format!("/agents/{uid}/history?limit=200")).to_string());
        histories.map(|history| history.matches(r#""drained""#).count()).sum()
    }
}

#[test]
fn new_nodes_get_their_share_without_a_restart_a_loss_or_an_incident() {
    let grown = GrownSite::start();
    let site = &grown.trials.site;
    let processes = site.processes();
    grown.until_each_node_has(SHARE - 10);
    assert!(grown.moves_of("canary") > 0, "no real collector was moved");
    assert_eq!(grown.moves_of("simulated=2"), 0, "a gateway was moved");
    assert_eq!(site.processes(), processes);
    assert_eq!(site.node().get("/incidents?state=all")["items"], json!([]));
    site.traffic.set_pattern(Pattern::Nothing);
    eventually("the backend has all data", || site.traffic.delivered() >= site.traffic.accepted());
}

#[test]
fn a_faulty_rollout_is_stopped_while_other_agents_move_and_its_own_stay() {
    let grown = GrownSite::start();
    let trials = &grown.trials;
    grown.until_each_node_has(10);
    let id = trials.start_at_once(&good().replace("known-for-logs", "unknown"), |_| ());
    assert!(trials.until_decided(&id, "a backend that answers 401").counts.failed > 0);
    trials.until_rolled_back(&id);

    // The first stage of a good version waits for an operator, so that its rollout stays open.
    let id = trials.start_at_once(&good().replace("oslo", "bergen"), |_| ());
    assert_eq!(trials.until_decided(&id, "a good version").counts.failed, 0);
    let moves = grown.moves_of("canary");
    grown.until_each_node_has(SHARE - 10);
    assert_eq!(grown.moves_of("canary"), moves);
}
