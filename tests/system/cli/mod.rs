//! Tests of the command line: runs the real program against a real node.

mod access;

mod approval;
mod audit;
mod backup;
mod bulk;
mod changes;
mod departed;
mod directory;
mod enroll;
mod enroll_own;
mod fleet;
mod flow;
mod git;
mod hashes;
pub(crate) mod host;
mod housekeeping;
mod inputs;
mod login;
mod node_discovery;
mod parts;
mod pod;
mod resources;
mod revisions;
mod secrets;
mod simulate;
mod sources;
mod starters;

use std::io::Write;
use std::process::{Command, Stdio};

use ampora_api_types::agents::AgentListQuery;
use ampora_proto::capabilities::agent::{
    ACCEPTS_REMOTE_CONFIG, ACCEPTS_RESTART_COMMAND, REPORTS_HEALTH, REPORTS_REMOTE_CONFIG, REPORTS_STATUS,
};
use ampora_test_kit::{Agent, Node, Output, eventually, requests};
use serde_json::Value;

/// The capabilities of an agent that accepts configurations and restarts, but does not report its effective
/// configuration.
const CAPABLE: u64 =
    REPORTS_STATUS | REPORTS_HEALTH | REPORTS_REMOTE_CONFIG | ACCEPTS_REMOTE_CONFIG | ACCEPTS_RESTART_COMMAND;

/// Returns a polling agent that has sent nothing yet. `number` determines its instance UID and its host name, which
/// contains a control sequence.
fn new_agent(node: &Node, number: u8, capabilities: u64) -> Agent {
    let mut agent = Agent::new("");
    agent.uid = uuid::Uuid::from_bytes([number; 16]);
    agent.capabilities = capabilities;
    agent.labels = vec![("env".into(), "prod".into()), ("host.name".into(), format!("host-{number}\u{1b}[2J"))];
    agent.poll_at(node.opamp_addr);
    agent
}

/// Connects a [`new_agent`], and waits until the node has processed its report.
fn connect_agent(node: &Node, number: u8, capabilities: u64) -> Agent {
    let mut agent = new_agent(node, number, capabilities);
    agent.hello();
    let by_name = AgentListQuery { text: Some(format!("host-{number}")), ..AgentListQuery::default() };
    node.call_until(&requests::list_agents().query(&by_name), "the report of the agent", |list| {
        list.items.iter().any(|view| view.instance_uid == agent.uid)
    });
    agent
}

/// Disconnects an agent, and waits until the command line shows that.
fn disconnect(node: &Node, agent: &mut Agent) {
    agent.leave();
    eventually("the disconnect", || json(node, &format!("agents show {}", agent.uid))["state"] == "disconnected");
}

/// Returns a command that runs in a node's directory and finds the node through its configuration.
fn command_for(node: &Node, words: &[&str]) -> Command {
    let mut command = node.command();
    command.args(["--data-dir", "data", "--set", "admin.listen=127.0.0.1:0"]).args(words);
    command
}

/// Runs a command and returns its result.
fn run(node: &Node, words: &[&str]) -> Output {
    Output::of(&mut command_for(node, words))
}

/// Like [`run`], but splits a command line at whitespace.
fn run_line(node: &Node, words: &str) -> Output {
    run(node, &words.split_whitespace().collect::<Vec<_>>())
}

/// Like [`run`], with text on standard input.
fn run_with_input(node: &Node, words: &[&str], input: &str) -> Output {
    let mut command = command_for(node, words);
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    drop(stdin);
    child.wait_with_output().unwrap().into()
}

/// Runs a command with `-o json`, asserts that it succeeds, and returns the parsed output.
fn json(node: &Node, words: &str) -> Value {
    let text = run_line(node, &format!("{words} -o json")).ok();
    serde_json::from_str(&text).unwrap()
}

/// Checks that a text contains all of these parts.
#[track_caller]
pub(crate) fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in:\n{text}");
    }
}
