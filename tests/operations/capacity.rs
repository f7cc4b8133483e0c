//! Drives each resource in `GET /capacity` to its limit. The runbook tests cover the disk and the backups.

use serde_json::Value;

use super::{TIMEOUT, run_local, simulate_agents, wait_for};
use crate::support::cluster::Cluster;
use crate::support::eventually;

pub(super) fn capacity_item<'a>(capacity: &'a Value, name: &str) -> &'a Value {
    let mut items = capacity["items"].as_array().unwrap().iter();
    items.find(|item| item["name"] == name).unwrap()
}

/// Checks at node 1 that `cause` raises the usage of the named resources from below 80 % to at least `share`.
fn assert_reaches<T>(cluster: &mut Cluster, names: &[&str], share: f64, cause: impl FnOnce(&mut Cluster) -> T) -> T {
    let share_of = |body: &Value, name| capacity_item(body, name)["share"].as_f64();
    wait_for(cluster, 1, "/capacity", |body| {
        names.iter().all(|name| share_of(body, name).is_some_and(|share| share < 0.8))
    });
    let result = cause(cluster);
    wait_for(cluster, 1, "/capacity", |body| names.iter().all(|name| share_of(body, name) >= Some(share)));
    // Retry, because an overloaded node may not respond before the command times out.
    eventually("`check capacity` names each resource", TIMEOUT, || {
        let (code, printed) = run_local(&cluster.home_of(1), "check capacity");
        assert_eq!(code, Some(1), "{printed}");
        names.iter().all(|name| printed.contains(&format!("\n{name} ("))).then_some(())
    });
    result
}

#[test]
fn sessions_and_agents_reach_their_limits() {
    let mut cluster = Cluster::one_with(&["opamp.max_connections=4", "agents.max=4"]);
    assert_reaches(&mut cluster, &["sessions", "agents"], 1.0, |cluster| simulate_agents(cluster.node(1), "--count 4"));
}

mod nightly {
    use std::process::{Command, Stdio};

    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    use serde_json::json;

    use super::*;
    use crate::operations::output;
    use crate::support::postgres::{Listen, Server, Version};
    use crate::support::{Running, ampora};

    fn join(cluster: &mut Cluster, setting: &str) {
        let join = format!("cluster.join={}", cluster.join_token(1, &json!({})));
        cluster.start(2, &["--set", &join, "--set", setting]);
    }

    #[test]
    fn memory_open_files_and_the_log_reach_their_limits() {
        let mut cluster = Cluster::one_with(&["cluster.log_max_entries=1000"]);
        assert_reaches(&mut cluster, &["memory"], 1.0, |cluster| join(cluster, "node.memory_limit_bytes=67108864"));
        // A node above its memory limit refuses agents, so it restarts without the limit.
        cluster.stop(2);
        cluster.start(2, &[]);
        let many_agents = assert_reaches(&mut cluster, &["files"], 0.9, |cluster| {
            let pid = cluster.node(2).pid();
            let open = std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count() as u64;
            let limit = Some(open + 220);
            prlimit(Pid::from_raw(pid.cast_signed()), Resource::Nofile, Rlimit { current: limit, maximum: limit })
                .unwrap();
            simulate_agents(cluster.node(2), "--count 205 --seed 2")
        });
        wait_for(&cluster, 1, "/capacity", |body| capacity_item(body, "files")["node_id"] == 2);
        drop(many_agents);
        assert_reaches(&mut cluster, &["log"], 1.0, |cluster| {
            cluster.kill(2);
            (0..1000).for_each(|_| cluster.put_group(1, "again"));
        });
        wait_for(&cluster, 1, "/capacity", |body| body["incomplete"][0]["node_id"] == 2);
    }

    #[test]
    fn postgres_usage_and_clock_skew_reach_their_limits() {
        let postgres = Server::start(Version::Distribution, Listen::Socket, &["max_connections=40"]);
        let mut cluster = Cluster::one_with(&[&format!("postgres.url={}", postgres.database().url)]);
        assert_reaches(&mut cluster, &["postgres_connections"], 1.0, |cluster| {
            join(cluster, "postgres.max_pool_size=20")
        });
        // The node restarts with its clock ten minutes ahead, so its unexported event appears to be ten minutes old.
        assert_reaches(&mut cluster, &["postgres_lag", "clock_skew"], 1.0, |cluster| {
            postgres.kill();
            let _agents = simulate_agents(cluster.node(2), "--count 1");
            wait_for(cluster, 1, "/capacity", |body| capacity_item(body, "postgres_lag")["used"].as_u64() > Some(0));
            cluster.stop(2);
            let (_, library) = output(Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]));
            let node = ampora(&cluster.home_of(2))
                .args(["serve", "--data-dir", "data"])
                .args(cluster.args_of(2))
                .env("LD_PRELOAD", library.trim())
                .env("FAKETIME", "+10m")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn();
            Running(node.unwrap())
        });
    }

    #[test]
    fn report_lag_reaches_its_limit_when_the_log_stalls() {
        let mut cluster = Cluster::of_three();
        let _agents = simulate_agents(cluster.node(1), "--count 30 --rate 6 --profile crash-looping");
        wait_for(&cluster, 1, "/cluster", |view| view["agents"] == 30);
        assert_reaches(&mut cluster, &["report_lag"], 1.0, |cluster| [2, 3].map(|slot| cluster.kill(slot)));
    }
}
