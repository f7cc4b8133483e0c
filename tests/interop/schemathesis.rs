//! Tests the REST API against its OpenAPI document. schemathesis generates valid and invalid requests and sequences
//! of requests, and checks every response.
//!
//! The seed is fixed.

use std::time::Duration;

use serde_json::json;

use super::clients::build;
use super::process::Process;
use super::testbed::{Testbed, pipeline};
use super::wait::{TIMEOUT, until};

/// Time limit for the run: ten times its duration on an idle machine.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// Number of agents.
const AGENTS: &str = "5";

/// Creates objects of every kind, so that requests refer to existing objects.
async fn create_fixtures(testbed: &Testbed) -> Process {
    for marker in ["first", "second"] {
        testbed.rest().create_version("edge", &pipeline(marker)).await;
    }
    testbed.rest().assign("edge").await;
    let url = format!("ws://{}/v1/opamp", testbed.server.opamp);
    let arguments = ["simulate", "agents", "--opamp-url", &url, "--count", AGENTS];
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_ampora"));
    let agents = Process::start("simulate", program, &arguments, &testbed.client_dir("agents"));
    until("the agents are connected", TIMEOUT, async || {
        let found = testbed.rest().agents().await.len().to_string();
        if found == AGENTS { Ok(()) } else { Err(found) }
    })
    .await;
    let restart = json!({"action": {"restart": {}}, "target": {"selector": "*"}});
    testbed.rest().post("/dispatches", &restart).await.expect_status(202);
    agents
}

#[tokio::test(flavor = "multi_thread")]
async fn every_response_conforms_to_the_document() {
    let program = build("schemathesis").join("schemathesis");
    let testbed = Testbed::new(&["admin.trusted_proxies=127.0.0.0/8"]).await;
    let _agents = create_fixtures(&testbed).await;
    let (url, token) = testbed.rest().url_and_token();
    let dir = testbed.client_dir("schemathesis");
    let run = Process::start("schemathesis", &program, &[&url, &token], &dir);
    let log = dir.join("schemathesis.log");
    let ended = run.wait_for_exit_within(RUN_TIMEOUT).await;
    let printed = std::fs::read_to_string(log).unwrap();
    assert!(ended.success(), "{printed}");
    // all phases were run, and the token is still valid
    for phase in ["Examples", "Coverage", "Fuzzing", "Stateful"] {
        assert!(printed.contains(&format!("✅ {phase}")), "{phase}: {printed}");
    }
    testbed.rest().get("/cluster").await.expect_status(200);
}
