//! Rolls out collectors that refuse their configuration, exit, or lose data, on three nodes and under traffic.

use std::fs;
use std::time::Duration;

use ampora_api_types::packages::AgentCollector;
use ampora_api_types::rollouts::{Gate, RolloutState};
use ampora_test_kit::{Signal, Signer, TIMEOUT, eventually};

use super::trials::Trials;
use super::{GOOD, SHORT};
use crate::AMPORA;
use crate::interop::clients::{CollectorVersion, Supervisor};
use crate::interop::data_gate::site::{GROUP, Layout, Route, Site};
use crate::interop::packages::{outcome, trusting, until_all_run, upload_wrapper};

/// A site whose hosts run the package `otelcol@0.164.0`.
struct Hosts {
    trials: Trials,
    signer: Signer,
}

impl Hosts {
    fn start() -> Self {
        let (signer, layout) = (Signer::new(&AMPORA), Layout { route: Route::FirstOfThreeNodes, ..SHORT });
        let hosts = Self { trials: Trials::new(Site::start_as(&trusting(&signer), layout, &[]), GOOD), signer };
        let (site, package) = (&hosts.trials.site, "otelcol@0.164.0");
        hosts.trials.until_settled();
        hosts.upload_wrapper(package, "");
        site.node().run(&["groups", "put", GROUP, "--collector", package]);
        until_all_run(site, package);
        // A new collector may change every receiver, so the data gate needs two minutes.
        site.node().within(4 * TIMEOUT).until_group(GROUP, "the rollout has ended", |group| group.rollout.is_none());
        std::thread::sleep(2 * layout.interval + Duration::from_secs(10));
        hosts
    }

    fn upload_wrapper(&self, package: &str, line: &str) {
        upload_wrapper(&self.signer, self.trials.site.node(), package, line);
    }

    /// Starts the rollout of a package to half of the hosts, and returns its ID.
    fn roll_out(&self, package: &str) -> String {
        let node = self.trials.site.node();
        node.run(&["groups", "put", GROUP, "--collector", package, "--plan", "50,100", "--soak", "10m"]);
        node.group(GROUP).rollout.unwrap()
    }

    fn failure(&self) -> AgentCollector {
        eventually("a failure", || {
            self.trials
                .site
                .node()
                .agents()
                .into_iter()
                .map(|agent| agent.collector)
                .find(|collector| collector.error.is_some())
        })
    }
}

#[test]
fn a_collector_that_refuses_the_configuration_never_stops_the_running_one() {
    let hosts = Hosts::start();
    let (site, old) = (&hosts.trials.site, CollectorVersion::V0149.build("collector").join("otelcol"));
    hosts.signer.upload(site.node(), "otelcol@0.149.0", &old).succeeded();
    let (processes, refused) = (site.processes(), site.traffic.refused());
    let id = hosts.roll_out("otelcol@0.149.0");
    let failure = hosts.failure();
    assert!(failure.error.as_deref() == Some("refused") && failure.message.contains("unknown type"), "{failure:?}");
    assert_eq!(outcome(site, &id), RolloutState::RolledBack);
    assert_eq!((site.processes(), site.traffic.refused()), (processes, refused));
}

#[test]
fn a_collector_that_exits_goes_back_without_a_network() {
    let hosts = Hosts::start();
    let site = &hosts.trials.site;
    let [started, cut] = ["started", "cut"].map(|name| site.dir.path().join(name));
    let line = format!(
        "pwd >{}; until [ -e {} ]; do sleep 0.1; done; echo no such device; exit 3",
        started.display(),
        cut.display()
    );
    hosts.upload_wrapper("otelcol@0.165.0", &line);
    let id = hosts.roll_out("otelcol@0.165.0");
    let home =
        eventually("the new collector starts", || fs::read_to_string(&started).ok().filter(|it| it.ends_with('\n')));
    let port = site.ports[home.trim().rsplit('-').next().unwrap().parse::<usize>().unwrap()];
    let is_open = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    assert!(!is_open());
    (1..=3).for_each(|slot| site.cluster[slot].process.signal(Signal::STOP));
    fs::write(cut, "").unwrap();
    eventually("the old collector receives again", is_open);
    (1..=3).for_each(|slot| site.cluster[slot].process.signal(Signal::CONT));
    let failure = hosts.failure();
    assert!(failure.error.as_deref() == Some("exited") && failure.message.contains("no such device"), "{failure:?}");
    assert_eq!(outcome(site, &id), RolloutState::RolledBack);
}

#[test]
fn a_collector_that_loses_data_is_stopped_by_the_data_gate() {
    let hosts = Hosts::start();
    let site = &hosts.trials.site;
    hosts.upload_wrapper("otelcol@0.165.0", "set -- \"$@\" --set=exporters.otlp_http/logs.headers.x-tenant=unknown");
    let offers = Vec::from_iter(site.supervisors.iter().map(Supervisor::offers));
    let rollout = hosts.trials.until_rolled_back(&hosts.roll_out("otelcol@0.165.0"));
    assert!(
        rollout.gate == Some(Gate::Data) && rollout.reason.as_ref().unwrap().contains("loses logs"),
        "{rollout:#?}"
    );
    assert_eq!(site.supervisors.iter().zip(offers).filter(|(it, before)| it.offers() == *before).count(), 2);
    assert_eq!(site.node().group(GROUP).settled.unwrap().collector.as_deref(), Some("otelcol@0.164.0"));
}
