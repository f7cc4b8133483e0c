//! Runs all clients at the same time against one server, which is repeatedly stopped, killed and overloaded.

use std::time::Duration;

use ampora_api_types::agents::AgentState;
use ampora_test_kit::{Stopwatch, runs_desired, within};

use crate::interop::clients::{Supervisor, Transport};
use crate::interop::library::{Agent, Library};
use crate::interop::testbed::{Testbed, pipeline};

/// Minimum duration of the test. Every fault happens at least once.
const DURATION_MIN: Duration = Duration::from_secs(120);

/// Time limit for all agents to reconnect and be configured after a fault. The Node.js client backs off for 30 s after
/// its first failure, and longer after the second.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(150);

/// Simulates overload: the server accepts only one connection, so all other agents have to wait.
const OVERLOAD_SETTING: &str = "opamp.max_connections=1";

/// Number of agents that report no rejection: the accepted agent, and Java over HTTP, which waits silently.
const WITHOUT_REJECTION: usize = 2;

const LIBRARIES: [(Library, Transport); 8] = [
    (Library::Go025, Transport::WebSocket),
    (Library::Go025, Transport::Http),
    (Library::Go023, Transport::WebSocket),
    (Library::Go023, Transport::Http),
    (Library::Node, Transport::Http),
    (Library::Python, Transport::Http),
    (Library::Java, Transport::WebSocket),
    (Library::Java, Transport::Http),
];

/// A way to disrupt the server.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Stopped,
    Killed,
    Overloaded,
}

/// One agent for each entry in `LIBRARIES`, with its instance UID, and one supervisor.
struct Clients {
    agents: Vec<(Agent, String)>,
    supervisor: Supervisor,
}

impl Clients {
    fn start(testbed: &Testbed) -> Self {
        let opamp = &testbed.opamp;
        let dir = testbed.client_dir("supervisor");
        let supervisor = Supervisor::start(&dir, opamp, Transport::WebSocket);
        let mut agents = Vec::new();
        for (library, transport) in LIBRARIES {
            let dir = testbed.client_dir(&format!("{}-{}", library.name(), transport.name()));
            let agent = Agent::start_with_short_interval(&dir, opamp, library, transport);
            let uid = agent.uid();
            agents.push((agent, uid));
        }
        Self { agents, supervisor }
    }

    /// Returns the number of failed connections or requests for each agent.
    fn failures(&self) -> Vec<usize> {
        let agents = self.agents.iter();
        agents.map(|(agent, _)| agent.failures()).collect()
    }

    /// Waits until at least `count` agents have more failures than in `before`.
    fn wait_for_failures(&self, before: &[usize], count: usize) {
        within(RECOVERY_TIMEOUT).until("agents report connection failures", || {
            let failures = self.failures();
            let increased = failures.iter().zip(before).filter(|(now, then)| now > then);
            let text = format!("{before:?}, {failures:?}");
            (increased.count() >= count).then_some(()).ok_or(text)
        });
    }

    /// Waits until all agents run a configuration that contains `marker` and have reported it to the server. No agent
    /// may have changed its identity.
    fn wait_for_config(&self, testbed: &Testbed, marker: &str) {
        let expected = LIBRARIES.len() + 1;
        within(RECOVERY_TIMEOUT).until("all agents are configured", || {
            let records = testbed.node.agents();
            let pending = records.iter().filter(|record| {
                record.state != AgentState::Connected.into() || record.agent_type.is_empty() || !runs_desired(record)
            });
            let pending: Vec<_> = pending.map(|record| format!("{} {:#?}", record.agent_type, record.config)).collect();
            let outdated = self.agents.iter().map(|(agent, _)| agent);
            let outdated = outdated.filter(|agent| !agent.applied_config().contains(marker));
            let outdated: Vec<_> = outdated.map(|agent| agent.library).collect();
            (records.len() == expected && pending.is_empty() && outdated.is_empty())
                .then_some(())
                .ok_or_else(|| format!("{} known, late: {pending:#?}, {outdated:?}", records.len()))
        });
        let records = testbed.node.agents();
        for (agent, uid) in &self.agents {
            agent.assert_no_errors();
            assert!(records.iter().any(|record| record.instance_uid.to_string() == *uid), "{agent:?}");
        }
        let supervisor = records.iter().find(|record| &*record.agent_type == "otelcol");
        testbed.wait_effective(&supervisor.unwrap().instance_uid.to_string(), marker);
        assert!(self.supervisor.collector().is_some());
    }
}

/// Checks that no agent has sent an invalid message.
fn assert_nothing_malformed(testbed: &Testbed) {
    let (other_rejections, _) = testbed.rejection_counts();
    assert_eq!(other_rejections, 0.0, "messages were rejected for other reasons than overload");
}

/// Causes a fault, and starts the server again while the agents still try to reconnect.
fn inject_fault(fault: Fault, testbed: &mut Testbed, clients: &Clients) {
    let before = clients.failures();
    match fault {
        Fault::Stopped | Fault::Overloaded => testbed.node.stop(),
        Fault::Killed => testbed.node.kill(),
    }
    clients.wait_for_failures(&before, LIBRARIES.len());
    if matches!(fault, Fault::Overloaded) {
        testbed.node.settings.push(OVERLOAD_SETTING.to_owned());
        testbed.node.start_again();
        clients.wait_for_failures(&clients.failures(), LIBRARIES.len() - WITHOUT_REJECTION);
        let (other_rejections, refused) = testbed.rejection_counts();
        assert_eq!(other_rejections, 0.0);
        assert!(refused > 0.0, "no agent was rejected");
        testbed.node.stop();
        testbed.node.settings.pop();
    }
    testbed.node.start_again();
}

#[test]
fn clients_survive_all_faults() {
    let began = Stopwatch::now();
    let mut testbed = Testbed::new(&[]);
    testbed.deploy(&pipeline("round-0"));
    let clients = Clients::start(&testbed);
    clients.wait_for_config(&testbed, "round-0");
    let faults = [Fault::Overloaded, Fault::Stopped, Fault::Killed];
    for (round, fault) in (1..).zip(faults.into_iter().cycle()) {
        if round > faults.len() && began.elapsed() >= DURATION_MIN {
            break;
        }
        assert_nothing_malformed(&testbed);
        inject_fault(fault, &mut testbed, &clients);
        let marker = format!("round-{round}");
        testbed.deploy(&pipeline(&marker));
        clients.wait_for_config(&testbed, &marker);
    }
    assert_nothing_malformed(&testbed);
}
