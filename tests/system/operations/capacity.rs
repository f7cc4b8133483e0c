//! Drives each resource in `GET /capacity` to its limit. The runbook tests cover the disk and the backups.

use ampora_api_types::capacity::{Capacity, CapacityItem, SHOW_CAPACITY};
use ampora_test_kit::{Cluster, TIMEOUT, within};

use super::{run_local, wait_for};
use crate::AMPORA;

pub(super) fn capacity_item<'a>(capacity: &'a Capacity, name: &str) -> &'a CapacityItem {
    capacity.items.iter().find(|item| item.name == name).unwrap()
}

/// Checks at node 1 that `cause` raises the usage of the named resources from below 80 % to at least `share`.
fn assert_reaches<T>(cluster: &mut Cluster, names: &[&str], share: f64, cause: impl FnOnce(&mut Cluster) -> T) -> T {
    let share_of = |body: &Capacity, name| capacity_item(body, name).share;
    wait_for(&cluster[1], &SHOW_CAPACITY.call(), |body| {
        names.iter().all(|name| share_of(body, name).is_some_and(|share| share < 0.8))
    });
    let result = cause(cluster);
    wait_for(&cluster[1], &SHOW_CAPACITY.call(), |body| names.iter().all(|name| share_of(body, name) >= Some(share)));
    // Retry, because an overloaded node may not respond before the command times out.
    within(2 * TIMEOUT).until("`cluster capacity` names each resource", || {
        let (code, printed) = run_local(&cluster.home_of(1), "cluster capacity");
        assert_eq!(code, Some(1), "{printed}");
        names.iter().all(|name| printed.contains(&format!("\n{name} (")))
    });
    result
}

#[test]
fn sessions_and_agents_reach_their_limits() {
    let mut cluster = AMPORA.cluster_of_one(&["opamp.max_connections=4", "agents.max=4"]);
    assert_reaches(&mut cluster, &["sessions", "agents"], 1.0, |cluster| cluster[1].simulate_agents("--count 4"));
}

#[test]
fn the_agents_of_a_gateway_count_as_one_session() {
    let node = AMPORA.start(&["opamp.max_connections=4", "agents.max=8"]);
    let _agents = node.simulate_agents("--count 8 --per-socket 8");
    wait_for(&node, &SHOW_CAPACITY.call(), |body| {
        ["agents", "sessions"].map(|name| capacity_item(body, name).used) == [Some(8), Some(1)]
    });
}

mod nightly {
    use ampora_api_types::cluster::SHOW_CLUSTER;
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    use super::*;
    use ampora_test_kit::postgres::{Listen, Server, Version};

    fn join(cluster: &mut Cluster, setting: &str) {
        let join = cluster[1].join_setting(1);
        cluster.start(2, &[&join, setting]);
    }

    #[test]
    fn memory_open_files_and_the_log_reach_their_limits() {
        let mut cluster = AMPORA.cluster_of_one(&["cluster.log_max_entries=1000"]);
        assert_reaches(&mut cluster, &["memory"], 1.0, |cluster| join(cluster, "node.memory_limit_bytes=67108864"));
        // A node above its memory limit refuses agents, so it restarts without the limit.
        cluster.stop(2);
        cluster.start(2, &[]);
        let many_agents = assert_reaches(&mut cluster, &["files"], 0.9, |cluster| {
            let pid = cluster[2].process.pid();
            let open = std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count() as u64;
            let limit = Some(open + 220);
            prlimit(Pid::from_raw(pid.cast_signed()), Resource::Nofile, Rlimit { current: limit, maximum: limit })
                .unwrap();
            cluster[2].simulate_agents("--count 205 --seed 2")
        });
        wait_for(&cluster[1], &SHOW_CAPACITY.call(), |body| capacity_item(body, "files").node_id == Some(2));
        drop(many_agents);
        assert_reaches(&mut cluster, &["log"], 1.0, |cluster| {
            cluster.kill(2);
            (0..1000).for_each(|_| cluster[1].put_group("again"));
        });
        wait_for(&cluster[1], &SHOW_CAPACITY.call(), |body| {
            body.incomplete.first().is_some_and(|node| node.node_id == 2)
        });
    }

    #[test]
    fn postgres_usage_and_clock_skew_reach_their_limits() {
        let postgres = Server::start(Version::Distribution, Listen::Socket, &["max_connections=40"]);
        let mut cluster = AMPORA.cluster_of_one(&[&format!("postgres.url={}", postgres.database().url)]);
        assert_reaches(&mut cluster, &["postgres_connections"], 1.0, |cluster| {
            join(cluster, "postgres.max_pool_size=20")
        });
        // The node restarts with its clock ten minutes ahead, so its unexported event appears to be ten minutes old.
        let clock = crate::cluster::clocks::MachineClock::new("+10m");
        assert_reaches(&mut cluster, &["postgres_lag", "clock_skew"], 1.0, |cluster| {
            postgres.kill();
            let _agents = cluster[2].simulate_agents("--count 1");
            wait_for(&cluster[1], &SHOW_CAPACITY.call(), |body| capacity_item(body, "postgres_lag").used > Some(0));
            cluster.stop(2);
            cluster.program = clock.program();
            cluster.spawn(2)
        });
    }

    #[test]
    fn report_lag_reaches_its_limit_when_the_log_stalls() {
        let mut cluster = AMPORA.cluster_of_three(&[]);
        let _agents = cluster[1].simulate_agents("--count 30 --rate 6 --profile crash-looping");
        wait_for(&cluster[1], &SHOW_CLUSTER.call(), |view| view.agents == 30);
        assert_reaches(&mut cluster, &["report_lag"], 1.0, |cluster| [2, 3].map(|slot| cluster.kill(slot)));
    }
}
