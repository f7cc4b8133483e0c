//! A real Prometheus scrapes three nodes while the test causes the condition of every alert.
//!
//! To make alerts fire quickly, the test removes the `for` clauses and applies [`SCALED_DOWN`] to the rules. The
//! `promtool` unit tests cover the original numbers.

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::notifications::{PUT_NOTIFICATION, PutNotification};
use ampora_proto::wire::{AgentDescription, AgentToServer};
use ampora_test_kit::Signal;
use ampora_test_kit::postgres::{Listen, Server, Version, sql_at};
use ampora_test_kit::requests::{assigning_at_once, put_group};
use ampora_test_kit::{Agent, Api, Cluster, Process, Signer, TestProvider, script_of_size, source};
use prost::Message;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{items, output, text, wait_for};
use crate::AMPORA;
use crate::cli::host::{Host, SECRET, exchange_token};
use crate::cluster::clocks::MachineClock;
use crate::listeners::certificates::{Authority, Home};

const RULES: &str = include_str!("../../../deploy/prometheus/ampora-rules.yml");
const DASHBOARD: &str = include_str!("../../../deploy/grafana/ampora.json");

/// Thresholds and ranges that would need a large fleet or a long wait, each paired with a smaller replacement.
const SCALED_DOWN: [(&str, &str); 9] = [
    ("[5m]", "[10s]"),
    ("> 3e9\n", "> 1e7\n"),
    ("> 1000\n", "> 3\n"),
    ("> 500\n", "> 1\n"),
    ("> 300\n", "> 3\n"),
    ("> 30\n", "> 0\n"),
    ("> 6\n", "> 0\n"),
    ("> 5\n", "> 1\n"),
    ("> 0.5\n", "> 0.001\n"),
];

fn scaled_down_rules() -> String {
    let mut rules: String = RULES.split_inclusive('\n').filter(|line| !line.trim().starts_with("for:")).collect();
    for (original, scaled) in SCALED_DOWN {
        assert!(rules.contains(original), "{original}");
        rules = rules.replace(original, scaled);
    }
    rules
}

struct Prometheus {
    _process: Process,
    address: String,
    home: TempDir,
}

impl Prometheus {
    /// Starts a Prometheus without targets.
    fn start(rules: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.yml"],
            "scrape_configs": [{"job_name": "ampora", "file_sd_configs": [{"files": ["targets.json"]}]}],
        });
        fs::write(home.path().join("rules.yml"), rules).unwrap();
        fs::write(home.path().join("prometheus.yml"), config.to_string()).unwrap();
        let address = TcpListener::bind("127.0.0.9:0").unwrap().local_addr().unwrap().to_string();
        let process = Process::spawn(
            Command::new("prometheus")
                .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
                .args(["--log.level=error", "--web.listen-address", &address])
                .current_dir(&home),
        );
        Self { _process: process, address, home }
    }

    fn scrape(&self, cluster: &Cluster) {
        self.discover(&[1, 2, 3].map(|slot| cluster[slot].admin_addr));
        wait_for("three nodes are scraped", || self.has_result("sum(up) == 3"));
    }

    /// Replaces the targets, as service discovery does.
    fn discover(&self, targets: &[SocketAddr]) {
        let text = json!([{"targets": targets}]).to_string();
        ampora_files::replace(&self.home.path().join("targets.json"), text.as_bytes()).unwrap();
    }

    /// Returns whether a query has a result.
    fn has_result(&self, query: &str) -> bool {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "--data-urlencode", &format!("query={query}")]);
        let response = output(curl.arg(format!("{}/api/v1/query", self.address))).unwrap_or_default();
        let response: Value = serde_json::from_str(&response).unwrap_or_default();
        !items(&response["data"]["result"]).is_empty()
    }

    /// Returns whether an alert has fired. Its name may be followed by a space and the kind of an incident.
    fn has_fired(&self, alert: &str) -> bool {
        let (alert, kind) = alert.split_once(' ').unwrap_or((alert, ".*"));
        self.has_result(&format!("ALERTS{{alertname='Ampora{alert}', kind=~'{kind}', alertstate='firing'}}[1h]"))
    }

    fn wait_for_alerts(&self, alerts: &[&str]) {
        for alert in alerts {
            wait_for(alert, || self.has_fired(alert));
        }
    }

    /// Checks that the alerts fire after `cause`, and not before.
    fn assert_fires_after<T>(&self, alerts: &[&str], cause: impl FnOnce() -> T) -> T {
        for alert in alerts {
            assert!(!self.has_fired(alert), "{alert} fired without a cause");
        }
        let result = cause();
        self.wait_for_alerts(alerts);
        result
    }
}

/// Returns the alert name after each occurrence of `prefix` in `text`.
fn alert_names<'a>(text: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let suffixes = text.split(prefix).skip(1);
    suffixes.filter_map(|rest| rest.split(['\n', ',', '`']).next()).collect()
}

#[test]
fn every_alert_has_a_unit_test_and_a_runbook_line() {
    let tests = source("deploy/prometheus/ampora-rules-test.yml");
    output(Command::new("promtool").args(["test", "rules"]).arg(&tests)).unwrap();
    let alerts = alert_names(RULES, "alert: Ampora");
    assert_eq!(alert_names(&fs::read_to_string(tests).unwrap(), "alertname: Ampora"), alerts);
    let runbook = fs::read_to_string(source("docs/guides/monitoring.md")).unwrap();
    assert_eq!(alert_names(&runbook, "\n| `Ampora"), alerts);
}

#[test]
fn every_alert_fires_and_every_panel_has_data() {
    let prometheus = Prometheus::start(&scaled_down_rules());
    let postgres = Server::start(Version::Distribution, Listen::Socket, &[]);
    let url = postgres.database().url;
    let mut cluster = AMPORA.cluster_of_three(&[
        &format!("postgres.url={url}"),
        "opamp.max_connections=20",
        "backup.directory=missing",
        "backup.interval_seconds=10",
        "notifications.allowed_networks=127.0.0.1",
    ]);
    prometheus.wait_for_alerts(&["NotScraped"]);
    prometheus.scrape(&cluster);
    let region = AMPORA.cluster_of_one(&[]);
    crate::regions::connect(&region, "eu", &cluster, &ampora_test_kit::requests::invitation("us"));
    prometheus.assert_fires_after(&["RegionUnreachable"], || drop(region));
    trigger_agent_alerts(&prometheus, &cluster);
    trigger_data_alerts(&prometheus, &cluster);
    cluster[1].run(&["groups", "put", "empty", "--selector", "conf=none", "--config", "edge"]);
    cluster[1].run(&["rollouts", "pause", "--all"]);
    prometheus.wait_for_alerts(&["RolloutPaused"]);
    trigger_issuer_alert(&prometheus, &cluster);
    trigger_postgres_alerts(&prometheus, &cluster, &postgres, &url);
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    for target in items(&dashboard["panels"]).iter().flat_map(|panel| items(&panel["targets"])) {
        let query = text(&target["expr"]).replace("$job", "ampora").replace("$namespace", "");
        wait_for(&query, || prometheus.has_result(&query.replace("$__rate_interval", "1h")));
    }
    trigger_node_alerts(&prometheus, &mut cluster);
    trigger_certificate_alert(&prometheus);
    trigger_incident_and_package_alerts(&prometheus);
    trigger_cluster_alerts(&prometheus);
    // Nothing makes a node panic on purpose, so only `promtool` sees this alert fire.
    let mut alerts = alert_names(RULES, "alert: Ampora");
    assert!(alerts.remove("TaskPanicked"));
    assert!(prometheus.has_result("ampora_task_panics_total{task='rollout'}[1h]"));
    assert!(!prometheus.has_fired("TaskPanicked"));
    prometheus.wait_for_alerts(&Vec::from_iter(alerts));
}

fn trigger_agent_alerts(prometheus: &Prometheus, cluster: &Cluster) {
    let excess_agents = prometheus.assert_fires_after(&["NodeFull", "MessagesRejected"], || {
        cluster[1].simulate_agents("--count 22 --profile refusing --label conf=edge --seed 1")
    });
    // With a revision to go back to, the refused one harms no agent, and its alert is not critical.
    cluster[1].assign("edge", "good: 0\n");
    cluster[1].until("/rollouts", "the first revision has settled", |list| list["items"][0]["state"] == "succeeded");
    prometheus.assert_fires_after(&["Incident rollout_stopped", "NotificationsDelayed"], || {
        let nobody = PutNotification { url: Some("http://127.0.0.1:1/".to_owned()), ..PutNotification::default() };
        cluster[1].call(&PUT_NOTIFICATION.at(["chat"]).body(&nobody));
        cluster[1].assign("edge", "bad: simulate-bad\n")
    });
    cluster[1].assign("edge", "good: 1\n");
    let mut unhealthy = Agent::connected("unhealthy", cluster[2].opamp_addr);
    unhealthy.report_unhealthy("broken");
    prometheus.wait_for_alerts(&["Incident agents_failing"]);
    drop(excess_agents);
    cluster[1].until_cluster("the agents are gone", |view| view.agents_by_state.disconnected > 10);
    prometheus.assert_fires_after(&["DispatchesMissAgents"], || {
        let line = "agents restart --selector conf=edge --include-offline --no-wait --yes";
        cluster[1].run(&Vec::from_iter(line.split(' ')))
    });
    let _many_agents = cluster[2].simulate_agents("--count 300 --per-socket 50 --label conf=edge --seed 3");
    let mut versions = 2..;
    wait_for("ReportsDelayed", || {
        cluster[1].assign("edge", &format!("good: {}\n", versions.next().unwrap()));
        prometheus.has_fired("ReportsDelayed")
    });
}

fn trigger_data_alerts(prometheus: &Prometheus, cluster: &Cluster) {
    let yaml = "receivers: {otlp: {protocols: {http: {}}}}\nexporters: {debug: {}} # simulate-loss\n\
                service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}\n";
    // The gate pauses the rollout, but the agents of a first revision have nothing to go back to.
    let _agents = prometheus.assert_fires_after(&["CriticalIncident rollout_stopped"], || {
        cluster[3].create_version("lossy", yaml);
        let group = PutGroup { flow: Some(Switch::On), ..assigning_at_once("lossy", "conf=lossy") };
        cluster[3].call(&put_group("lossy", &group));
        cluster[3].simulate_agents("--count 2 --label conf=lossy --own-metrics --export-seconds 1 --seed 5")
    });
    prometheus.assert_fires_after(&["CriticalIncident data_loss"], || cluster[3].run(&["rollouts", "resume", "lossy"]));
}

fn trigger_issuer_alert(prometheus: &Prometheus, cluster: &Cluster) {
    let provider = TestProvider::start();
    let binding =
        json!({"issuer": provider.url, "audience": TestProvider::CLIENT_ID, "claims": {"sub": "1"}, "role": "viewer"});
    cluster[1].put("/role-bindings/ci", &binding).expect_success();
    let mut job = Api::clone(&cluster[1]);
    job.token = provider.jwt(&json!({}));
    provider.set_down(true);
    prometheus.assert_fires_after(&["IssuerUnreachable"], || job.try_get("/groups").expect_status(502));
}

fn trigger_postgres_alerts(prometheus: &Prometheus, cluster: &Cluster, postgres: &Server, url: &str) {
    let _agents = cluster[1].simulate_agents("--count 15 --profile crash-looping --seed 4");
    prometheus.wait_for_alerts(&["FleetChatty"]);
    sql_at(
        url,
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.2); RETURN NULL; END'; \
         CREATE TRIGGER slow BEFORE INSERT OR UPDATE ON history_cursor EXECUTE FUNCTION slow()",
    );
    prometheus.wait_for_alerts(&["PostgresSlow"]);
    postgres.kill();
    wait_for("history is degraded", || {
        prometheus.has_result("ALERTS{alertname='AmporaNodeDegraded', subsystem='history'}")
    });
    prometheus.wait_for_alerts(&["HistoryDelayed"]);
    postgres.start_again();
    // Simulate a restore of an older database, which lacks events that the node has already deleted from its spool.
    wait_for("HistoryLost", || {
        sql_at(url, "UPDATE history_cursor SET seq = 0 WHERE lineage IS NOT NULL");
        prometheus.has_fired("HistoryLost")
    });
}

fn trigger_node_alerts(prometheus: &Prometheus, cluster: &mut Cluster) {
    cluster.keep_addresses(1);
    cluster.kill(1);
    wait_for("a node is down", || prometheus.has_result("ALERTS{alertname='AmporaNodeDown'}"));
    prometheus.wait_for_alerts(&["LeaseFlapping"]);
    prometheus.assert_fires_after(&["CertificateExpires"], || {
        let pair = Authority::new().sign(2020);
        for (name, content) in [
            ("cert.pem", &*pair.certificate),
            ("key.pem", &*pair.key),
            ("ampora.yaml", "opamp: {tls: {cert_file: cert.pem, key_file: key.pem}}"),
        ] {
            fs::write(cluster.home_of(1).join(name), content).unwrap();
        }
        cluster.start_again(1);
    });

    cluster[2].wait_for_three_voters();
    cluster.kill(1);
    let lagging = "ALERTS{alertname='AmporaReplicationLagging', peer='1'}";
    let mut groups = 0..;
    wait_for("the dead node lags", || {
        cluster[2].put_group(&format!("group-{}", groups.next().unwrap()));
        prometheus.has_result(lagging)
    });
    cluster[2].run(&["cluster", "remove", "1"]);
    wait_for("a removed node does not lag", || !prometheus.has_result(lagging));

    // Pause the only remaining follower, so that the leader loses its quorum.
    let follower = if cluster[2].leader() == 2 { 3 } else { 2 };
    cluster[follower].process.signal(Signal::STOP);
    wait_for("there is no leader", || prometheus.has_result("ALERTS{alertname='AmporaNoLeader'}"));
}

/// Scrapes a node of its own, whose only agent polls with its secret while its new certificate runs out.
fn trigger_certificate_alert(prometheus: &Prometheus) {
    let files = Home::new();
    let node = files.start(&["opamp"], &["opamp.auth=token", "agents.certificate_lifetime_seconds=1"]);
    prometheus.discover(&[node.admin_addr]);
    let (host, url) =
        (Host::new(files.dir(), ["/bin/true"; 2].map(Into::into)), format!("https://{}", node.opamp_addr));
    let uid = host.enroll(&format!("--url={url} --ca-file=ca.pem"), &exchange_token(&node));
    let secret = host.read(SECRET);
    host.enroll("--certificate", "");
    let (instance_uid, agent_description) = (uid.as_bytes().to_vec().into(), Some(AgentDescription::default()));
    let message = AgentToServer { instance_uid, agent_description, ..AgentToServer::default() };
    fs::write(files.path("message"), message.encode_to_vec()).unwrap();
    assert!(!prometheus.has_fired("AgentCertificatesExpire"));
    wait_for("AgentCertificatesExpire", || {
        let mut curl = Command::new("curl");
        // OpenSSL takes a certificate with the name of its authority, as those of the tests have, for self-signed.
        curl.args(["--noproxy", "*", "--insecure", "--fail", "--oauth2-bearer", &secret, "--output", "reply"]);
        curl.args(["--header", "content-type: application/x-protobuf", "--data-binary", "@message"]);
        output(curl.arg(format!("{url}/v1/opamp")).current_dir(files.dir())).unwrap();
        prometheus.has_fired("AgentCertificatesExpire")
    });
}

/// Scrapes two nodes of their own. One loses its agents and a package, and the other keeps refusing a cloned host.
fn trigger_incident_and_package_alerts(prometheus: &Prometheus) {
    let (open, guarded) = (AMPORA.start(&[]), AMPORA.start(&["opamp.auth=token", "rollout.confirm_timeout_seconds=1"]));
    prometheus.discover(&[open.admin_addr]);
    open.assign("quiet", "a: 1\n");
    open.run(&["groups", "put", "quiet", "--silence-after", "5s"]);
    let agents = open.simulate_agents("--count 2 --label conf=quiet --seed 6");
    open.until("/groups/quiet", "the agents run the revision", |group| group["up_to_date"] == 2);
    Signer::new(&AMPORA).upload_script(&open, "otelcol@1.0.0", &script_of_size(100)).succeeded();
    prometheus.assert_fires_after(&["PackageMissing"], || {
        let files = fs::read_dir(open.data_dir().join("packages")).unwrap();
        files.for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
    });
    drop(agents);
    prometheus.wait_for_alerts(&["CriticalIncident silence"]);

    prometheus.discover(&[guarded.admin_addr]);
    let host = Host::new(&guarded.home().join("host"), ["/bin/true"; 2].map(Into::into));
    let mut clones = host.enroll_and_clone(&guarded);
    wait_for("Incident", || {
        for agent in &mut clones {
            agent.try_hello();
        }
        prometheus.has_fired("Incident agents_refused")
    });
}

/// Scrapes another cluster, whose third node gets a wrong clock, crashes again and again, and returns with an empty disk.
fn trigger_cluster_alerts(prometheus: &Prometheus) {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let clock = MachineClock::new("+0");
    cluster.program = clock.program();
    cluster.keep_addresses(3);
    prometheus.scrape(&cluster);
    prometheus.assert_fires_after(&["NodeRestarting"], || {
        for restarts in 1..=4 {
            cluster.kill(3);
            cluster.start_again(3);
            let seen = format!(
                "changes(process_start_time_seconds{{instance='{}'}}[30m]) >= {restarts}",
                cluster[3].admin_addr
            );
            wait_for("the restart is scraped", || prometheus.has_result(&seen));
        }
    });
    prometheus.assert_fires_after(&["ClockWrong"], || clock.set("+2h"));

    cluster.kill(3);
    prometheus.discover(&[cluster[1].admin_addr, cluster[2].admin_addr]);
    wait_for("a member without a target is down", || {
        prometheus.has_result("ALERTS{alertname='AmporaNodeDown', instance=''}")
    });
    let stranger = AMPORA.start(&[]);
    let is_split = || prometheus.has_result("ALERTS{alertname='AmporaClusterSplit'}");
    assert!(!is_split());
    prometheus.discover(&[cluster[1].admin_addr, cluster[2].admin_addr, stranger.admin_addr]);
    wait_for("ClusterSplit", is_split);
}

/// The rules are the shipped ones. No alert may be left pending either.
#[test]
fn a_rolling_restart_raises_no_alert() {
    let prometheus = Prometheus::start(RULES);
    let mut cluster = AMPORA.cluster_of_three(&[]);
    prometheus.scrape(&cluster);
    let _agents = cluster[1].simulate_agents("--count 10 --label conf=edge");
    cluster[1].assign("edge", "good: 1\n");
    for slot in [1, 2, 3] {
        cluster.keep_addresses(slot);
        cluster.stop(slot);
        wait_for("the node is missed", || prometheus.has_result("up == 0"));
        cluster.start_again(slot);
        wait_for("the node is scraped again", || prometheus.has_result("count(ampora_agents{state='connected'}) == 3"));
    }
    cluster[1].until_cluster("the agents are back", |view| view.agents_by_state.healthy == 10);
    wait_for("no alert is pending", || prometheus.has_result("absent(ALERTS)"));
    assert!(!prometheus.has_result("ALERTS{alertstate='firing'}[1h]"));
}
