//! No trouble of Ampora harms a collector.
//!
//! A collector sends a last export while it shuts down, and a slow or discouraging answer fails its next configuration.
//! Each trouble therefore begins after a new version has been offered, and before the supervisors act on the offer.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ampora_api_types::agents::AgentListQuery;
use ampora_api_types::client::CallError;
use ampora_test_kit::requests::{list_rows, put_empty_group};
use ampora_test_kit::{Signal, eventually, sum_of_samples};

use super::{GOOD, SHORT};
use crate::interop::clients::Supervisor;
use crate::interop::data_gate::site::{GROUP, Layout, Route, Site};

/// The time within which a collector must have shut down. By default, a supervisor fails a configuration after it.
const SHUTDOWN_MAX: Duration = Duration::from_secs(5);

/// No export finds an open connection or room for one, and nodes accept new connections slowly.
const SCARCE: [&str; 2] = ["opamp.max_telemetry_connections=0", "opamp.accept_rate_per_second=5"];

const NODES: [u64; 3] = [1, 2, 3];

#[derive(Clone, Copy, Debug)]
enum Trouble {
    StoppingNode,
    KilledNode,
    LostQuorum,
    /// A node starts, and waits for the others.
    StartingNode,
    Overload,
    /// The nodes accept connections and never answer. Only a proxy can shield collectors from that.
    FrozenNodes,
}

/// Lets the supervisors act on their offers, and waits until each has replaced its collector in time.
fn restart_collectors(supervisors: &[Supervisor], trouble: Trouble) {
    let before: Vec<_> = supervisors.iter().map(|supervisor| supervisor.shutdowns().len()).collect();
    supervisors.iter().for_each(|supervisor| supervisor.signal(Signal::CONT));
    for (supervisor, before) in supervisors.iter().zip(before) {
        let took = eventually(&format!("{trouble:?}: a shutdown"), || supervisor.shutdowns().get(before).copied());
        eprintln!("{trouble:?}: the collector shut down in {took:.1?}");
        assert!(took < SHUTDOWN_MAX, "{trouble:?}: the shutdown took {took:?}");
    }
}

/// Begins exports with an agent's credential and does not finish them, so that they hold all its room on a node.
fn crowd_out(node: SocketAddr, credential: &str) -> Vec<TcpStream> {
    let begin = |bytes: usize| {
        let head = format!(
            "POST /v1/metrics HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {credential}\r\n\
             Content-Type: application/x-protobuf\r\nContent-Length: {}\r\n\r\n",
            bytes + 1
        );
        let mut stream = TcpStream::connect(node).unwrap();
        // The node answers as soon as there is no room.
        drop(stream.write_all(&[head.as_bytes(), &vec![0; bytes]].concat()));
        stream
    };
    [1_000_000; 3].into_iter().chain([0; 50]).map(begin).collect()
}

fn restart_under_overload(site: &Site) {
    let file = site.supervisors[0].collector_file();
    let credential = file.split_whitespace().find(|word| word.starts_with("ampora_own_")).unwrap();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for slot in NODES {
            let (node, is_over) = (&site.cluster[slot], &is_over);
            scope.spawn(move || {
                // The loop is bounded, because a failed test never sets the flag.
                for _ in (0..30).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    let _exports = crowd_out(node.opamp_addr, credential);
                    thread::sleep(Duration::from_secs(4));
                }
            });
            let dropped = || sum_of_samples(&node.metrics(), "ampora_flow_exports_total", &["\"overload\""]);
            eventually("the node drops exports", || dropped() > 0.0);
        }
        restart_collectors(&site.supervisors, Trouble::Overload);
        is_over.store(true, Ordering::Relaxed);
    });
}

/// Causes the trouble, restarts the collectors, and ends the trouble.
fn restart_during(site: &mut Site, trouble: Trouble) {
    let (cluster, restart) = (&mut site.cluster, || restart_collectors(&site.supervisors, trouble));
    match trouble {
        Trouble::StoppingNode => {
            cluster[1].process.signal(Signal::TERM);
            restart();
            cluster.wait_for_exit(1);
            cluster.start_again(1);
        }
        Trouble::KilledNode => {
            cluster.kill(1);
            restart();
            cluster.start_again(1);
        }
        Trouble::LostQuorum => {
            [2, 3].into_iter().for_each(|slot| cluster.kill(slot));
            let write = put_empty_group("unwritten");
            let error = cluster[1].try_call(&write).expect_err("the node has a quorum");
            let codes = ["not_leader", "outcome_unknown", "unavailable"];
            assert!(matches!(&error, CallError::Refused(problem) if codes.contains(&&*problem.code)), "{error}");
            restart();
            cluster.start_together(&[2, 3]);
        }
        Trouble::StartingNode => {
            let admin = cluster[1].admin_addr;
            NODES.into_iter().for_each(|slot| cluster.kill(slot));
            let starting = cluster.spawn(1);
            eventually("the node has bound its addresses", || TcpStream::connect(admin));
            restart();
            cluster.start_together(&[2, 3]);
            cluster.admit(1, starting);
        }
        Trouble::Overload => restart_under_overload(site),
        Trouble::FrozenNodes => {
            NODES.into_iter().for_each(|slot| cluster[slot].process.signal(Signal::STOP));
            restart();
            NODES.into_iter().for_each(|slot| cluster[slot].process.signal(Signal::CONT));
        }
    }
    site.cluster[1].wait_for_three_voters();
}

fn check(route: Route) {
    let mut site = Site::start(Layout { route, collectors: 3, ..SHORT }, &SCARCE);
    let hash = site.deploy(GOOD);
    site.until_running(&hash);
    site.until_flowing();

    let collectors = site.processes();
    for slot in NODES {
        site.cluster.stop(slot);
        site.cluster.start_again(slot);
        site.cluster[slot].wait_for_three_voters();
    }
    site.until_running(&hash);
    site.until_flowing();
    assert_eq!(site.processes(), collectors, "a restart of the nodes has restarted a collector");

    use Trouble::{FrozenNodes, KilledNode, LostQuorum, Overload, StartingNode, StoppingNode};
    let behind_proxy = (route != Route::FirstOfThreeNodes).then_some(FrozenNodes);
    for trouble in [StoppingNode, KilledNode, LostQuorum, StartingNode, Overload].into_iter().chain(behind_proxy) {
        site.supervisors.iter().for_each(|supervisor| supervisor.signal(Signal::STOP));
        let hash = site.deploy(&GOOD.replace("oslo", &format!("{trouble:?}")));
        let id =
            site.node().until_group(GROUP, "the rollout has begun", |group| group.rollout.is_some()).rollout.unwrap();
        let query = AgentListQuery { filter: Some(format!("offered_in={id}")), ..AgentListQuery::default() };
        let offered = list_rows().query(&query);
        site.node().call_until(&offered, "all are offered the version", |list| list.items.len() == collectors.len());

        restart_during(&mut site, trouble);
        site.until_running(&hash);
        site.until_flowing();
        let rollout = site.node().rollout(&id);
        assert_eq!((rollout.counts.failed, &rollout.gate), (0, &None), "{trouble:?}: {rollout:#?}");
    }
}

#[test]
fn no_trouble_harms_collectors_that_connect_to_a_node() {
    check(Route::FirstOfThreeNodes);
}

#[test]
fn no_trouble_harms_collectors_behind_nginx() {
    check(Route::Nginx);
}

#[test]
fn no_trouble_harms_collectors_behind_haproxy() {
    check(Route::Haproxy);
}
