//! Upgrades real collectors under `ampora-supervisor`, with traffic and three nodes. `data_gate/nightly/upgrades.rs` has
//! the collectors that must not spread.

use std::process::Command;
use std::time::Duration;

use ampora_api_types::agents::{Agent, AgentState};
use ampora_api_types::packages::CollectorState;
use ampora_api_types::rollouts::{PROMOTE_ROLLOUT, PromoteQuery, RolloutState};
use ampora_test_kit::{Node, Output, Signal, Signer, TIMEOUT, eventually, is_healthy, runs_desired};

use super::clients::{CollectorVersion, Settings, Supervisor, SupervisorKind, Transport};
use super::data_gate::site::{GROUP, Layout, Route, Site};
use super::testbed::{Testbed, pipeline};
use crate::AMPORA;

const LAYOUT: Layout = Layout {
    route: Route::Nginx,
    collector: CollectorVersion::V0149,
    collectors: 3,
    interval: Duration::from_secs(2),
    apply_timeout: Duration::from_secs(3),
};

const FOR_BOTH: &str = "\
receivers: {otlp: {protocols: {http: {endpoint: '127.0.0.1:${env:RECEIVER_PORT}'}}}}
exporters: {debug: {}}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [debug]}
    logs: {receivers: [otlp], exporters: [debug]}
";

/// The old collector lacks this exporter.
const BACKEND: &str =
    "otlp_http: {endpoint: 'http://${env:BACKEND}', encoding: json, compression: none, headers: {x-tenant: known}}";

pub(super) fn trusting(signer: &Signer) -> SupervisorKind {
    SupervisorKind::Ours(vec![format!("--trust={}", signer.public_key().display())])
}

/// Waits until all agents run a package, and returns them as they are listed at that moment.
pub(super) fn until_all_run(site: &Site, package: &str) -> Vec<Agent> {
    let runs = |agent: &Agent| {
        let is_meant = agent.collector.desired.as_deref() == Some(package);
        let is_well = agent.state == AgentState::Connected.into() && is_healthy(agent) == Some(true);
        is_well && runs_desired(agent) && is_meant && agent.collector.state == CollectorState::Running
    };
    site.node().within(5 * TIMEOUT).until_agents("all run the package", |agents| agents.iter().all(runs))
}

/// Uploads the real collector behind a script, which runs `line` before a start but not before a check.
pub(super) fn upload_wrapper(signer: &Signer, node: &Node, package: &str, line: &str) {
    let program = CollectorVersion::Common.build("collector").join("otelcol");
    let text = format!("#!/bin/sh\ncase $1 in --config*) {line};; esac\nexec {} \"$@\"\n", program.display());
    signer.upload_script(node, package, &text).succeeded();
}

/// Returns the state in which the open rollout of the group ends or stops.
pub(super) fn outcome(site: &Site, id: &str) -> RolloutState {
    let is_over = |state: &RolloutState| {
        ![RolloutState::Running, RolloutState::Soaking, RolloutState::RollingBack].contains(state)
    };
    site.node().within(5 * TIMEOUT).until_rollout(id, "the rollout has ended", |it| is_over(&it.state)).state
}

/// Upgrades the collectors and their files in two stages, despite kills, and rolls both back. `end_stage` is called
/// with the rollout's ID and the index of each stage, once the agents of that stage run the new collector.
fn check_upgrade(end_stage: fn(&Site, &str, i8)) {
    let signer = Signer::new(&AMPORA);
    let (kind, new) = (trusting(&signer), CollectorVersion::Common.build("collector"));
    let dir = tempfile::tempdir().unwrap();
    let archive = dir.path().join("otelcol.tar.gz");
    Output::of(Command::new("tar").args(["-I", "gzip -1", "-cf"]).arg(&archive).arg("-C").arg(new).arg("otelcol")).ok();
    // A download takes ten seconds or more, so that the kills interrupt it.
    let rate = format!("packages.bytes_per_second={}", archive.metadata().unwrap().len() / 10);
    let mut site = Site::start_as(&kind, LAYOUT, &[&rate]);
    site.until_running(&site.deploy(FOR_BOTH));
    signer.upload(site.node(), "otelcol@0.164.0", &archive).succeeded();
    site.node().create_version("edge", &FOR_BOTH.replace("debug: {}", BACKEND).replace("[debug]", "[otlp_http]"));
    let (uids, processes) = (Vec::from_iter(site.node().agents().iter().map(|it| it.instance_uid)), site.processes());

    let upgrade = ["--collector", "otelcol@0.164.0", "--config", "edge@2", "--plan", "34,100", "--soak", "5s"];
    site.node().run(&[&["groups", "put", GROUP][..], &upgrade].concat());
    let id = site.node().group(GROUP).rollout.unwrap();
    let is_under_way = |agent: &Agent| agent.collector.percent > Some(0);
    site.node().until_agents("a download is under way", |agents| agents.iter().any(is_under_way));
    assert_eq!(site.processes(), processes, "a download restarts nothing");
    site.cluster.kill(site.node().leader());
    site.supervisors[0].signal(Signal::KILL);
    site.supervisors[0] = Supervisor::launch_as(&kind, &site.dir.path().join("agent-0"), LAYOUT.collector);

    site.node()
        .within(3 * TIMEOUT)
        .until_rollout(&id, "the canaries run it", |rollout| rollout.stages[0].up_to_date >= 2);
    end_stage(&site, &id, 0);
    let agents = until_all_run(&site, "otelcol@0.164.0");
    end_stage(&site, &id, 1);
    assert_eq!(
        Vec::from_iter(agents.iter().map(|it| (it.instance_uid, &*it.agent_version))),
        Vec::from_iter(uids.iter().map(|uid| (*uid, "0.164.0")))
    );
    eventually("the backend gets data", || site.traffic.delivered() > 0);
    assert_eq!((outcome(&site, &id), site.node().rollout(&id).stages.len()), (RolloutState::Succeeded, 2));

    site.node().run(&["rollouts", "rollback", GROUP, "--to-revision", "1"]);
    let is_back =
        |agent: &Agent| &*agent.agent_version == "0.149.0" && runs_desired(agent) && is_healthy(agent) == Some(true);
    site.node().within(2 * TIMEOUT).until_agents("the old collector is back", |agents| agents.iter().all(is_back));
    assert!(site.supervisors.iter().all(|it| !it.collector_file().contains("otlp_http")));
}

/// A new collector may change every receiver, so each stage would wait two minutes for its data. The promotions leave
/// only the wait before the success.
#[test]
fn collector_and_configuration_change_together_despite_kills_and_return_together() {
    check_upgrade(|site, id, index| {
        // On a slow machine, the stage may have ended by itself.
        drop(site.node().outcome(&PROMOTE_ROLLOUT.at([id]).query(&PromoteQuery { stage_index: Some(index) })));
    });
}

#[test]
fn a_stock_member_gets_only_the_files_that_its_own_collector_can_run() {
    let (testbed, signer) = (Testbed::new(&[]), Signer::new(&AMPORA));
    let settings = Settings { kind: SupervisorKind::Stock, ..Settings::new(&testbed.opamp, Transport::WebSocket) };
    let (supervisor, node) = (Supervisor::with(&testbed.client_dir("stock"), &settings), &testbed.node);
    let uid = testbed.wait_for_uid();
    testbed.deploy(&pipeline("first"));
    testbed.wait_applied(&uid, TIMEOUT);
    signer.upload_script(node, "otelcol@1.0.0", "#!/bin/sh\n").succeeded();
    node.create_version(
        "edge",
        &pipeline("second").replace("debug", "otlp_http").replace("verbosity: basic", "endpoint: 'https://a.example'"),
    );
    let printed =
        node.try_run(&["groups", "put", "everyone", "--collector", "otelcol@1.0.0", "--config", "edge@2"]).printed();
    assert!(printed.contains("withheld from 1 agent"), "{printed}");
    node.until_agent(&uid, "the files are withheld", |agent| {
        agent.config.error.contains("lacks the exporter otlp_http")
    });
    assert_eq!(supervisor.offers(), 1);
    testbed.deploy(&pipeline("third"));
    testbed.wait_effective(&uid, "third");
}

mod nightly {
    #[test]
    fn the_stages_of_an_upgrade_pass_by_themselves_despite_kills() {
        super::check_upgrade(|_, _, _| ());
    }
}
