//! Tests the REST API against its OpenAPI document. schemathesis generates valid and invalid requests and sequences
//! of requests, and checks every response.
//!
//! The seed is fixed.

use std::time::Duration;

use ampora_test_kit::{Process, eventually, requests, within};

use crate::interop::clients::build;
use crate::interop::testbed::{Testbed, pipeline};

/// Time limit for the run: ten times its duration on an idle machine.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// Number of agents.
const AGENTS: usize = 5;

/// Creates objects of every kind, so that requests refer to existing objects.
fn create_fixtures(testbed: &Testbed) -> Process {
    for marker in ["first", "second"] {
        testbed.node.create_version("edge", &pipeline(marker));
    }
    testbed.assign();
    let agents = testbed.node.simulate_agents(&format!("--count {AGENTS}"));
    eventually("the agents are connected", || testbed.node.agents().len() == AGENTS);
    testbed.node.call(&requests::restart(requests::agents_of("*")));
    agents
}

#[test]
fn every_response_conforms_to_the_document() {
    let program = build("schemathesis").join("schemathesis");
    let testbed = Testbed::new(&["admin.trusted_proxies=127.0.0.0/8"]);
    let _agents = create_fixtures(&testbed);
    let words = [program.to_str().unwrap(), &testbed.node.admin_url(), &testbed.node.token];
    let run = Process::with_children(&testbed.client_dir("schemathesis"), "schemathesis", &words);
    let ended = within(RUN_TIMEOUT).until("the end of the run", || run.exit_status());
    let printed = run.log();
    assert!(ended.success(), "{printed}");
    // all phases were run, and the token is still valid
    for phase in ["Examples", "Coverage", "Fuzzing", "Stateful"] {
        assert!(printed.contains(&format!("✅ {phase}")), "{phase}: {printed}");
    }
    testbed.node.cluster();
}
