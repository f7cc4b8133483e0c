//! Tests of the command line: runs the real program against a real node.

mod access;
mod agent;
mod audit;
mod backup;
mod bulk;
mod directory;
mod fleet;
mod housekeeping;
mod node_discovery;
mod resources;

use std::{
    io::Write,
    process::{Child, Command, Output, Stdio},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;

use crate::support::Node;

/// The result of a command.
#[derive(Debug)]
struct CommandResult {
    code: Option<i32>,
    out: String,
    err: String,
}

impl CommandResult {
    /// Runs a command until it ends.
    fn run(mut command: Command) -> CommandResult {
        CommandResult::from_output(command.output().unwrap())
    }

    fn from_output(output: Output) -> CommandResult {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        CommandResult { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    /// Asserts that the command succeeded and wrote nothing to standard error. Returns its standard output.
    fn ok(self) -> String {
        assert_eq!((self.code, self.err.as_str()), (Some(0), ""), "{}", self.out);
        self.out
    }

    /// Asserts that the command exited with `code`. Returns its standard error.
    fn failed(self, code: i32) -> String {
        assert_eq!(self.code, Some(code), "{}{}", self.out, self.err);
        self.err
    }
}

/// A command that runs in the background. The process is killed on drop, so that a failed test leaves no process
/// behind.
struct Background(Option<Child>);

impl Background {
    /// Starts the command.
    fn start(command: &mut Command) -> Background {
        Background(Some(command.spawn().unwrap()))
    }

    fn child(&mut self) -> &mut Child {
        self.0.as_mut().unwrap()
    }

    /// Returns the exit code if the command has ended.
    fn try_wait(&mut self) -> Option<Option<i32>> {
        let status = self.child().try_wait().unwrap()?;
        Some(status.code())
    }

    /// Sends the same signal as Ctrl-C.
    fn interrupt(&mut self) {
        let pid = i32::try_from(self.child().id()).unwrap();
        kill(Pid::from_raw(pid), Signal::SIGINT).unwrap();
    }

    /// Waits until the command has ended and returns its result.
    fn wait_for_result(mut self) -> CommandResult {
        let child = self.0.take().unwrap();
        CommandResult::from_output(child.wait_with_output().unwrap())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            // killing fails if the process has already ended
            drop(child.kill());
            drop(child.wait());
        }
    }
}

/// Returns a command that runs in a node's directory and finds the node through its configuration.
fn command_for(node: &Node, words: &[&str]) -> Command {
    let mut command = node.ampora();
    command.args(["--data-dir", "data", "--set", "admin.listen=127.0.0.1:0"]).args(words);
    command
}

/// Runs a command and returns its result.
fn run(node: &Node, words: &[&str]) -> CommandResult {
    CommandResult::run(command_for(node, words))
}

/// Like [`run`], but splits a command line at whitespace.
fn run_line(node: &Node, words: &str) -> CommandResult {
    run(node, &words.split_whitespace().collect::<Vec<_>>())
}

/// Like [`run`], with text on standard input.
fn run_with_input(node: &Node, words: &[&str], input: &str) -> CommandResult {
    let mut command = command_for(node, words);
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    drop(stdin);
    CommandResult::from_output(child.wait_with_output().unwrap())
}

/// Runs a command with `-o json`, asserts that it succeeds, and returns the parsed output.
fn json(node: &Node, words: &str) -> Value {
    let text = run_line(node, &format!("{words} -o json")).ok();
    serde_json::from_str(&text).unwrap()
}

/// Checks that a text contains all of these parts.
#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in:\n{text}");
    }
}
