//! Runs programs, in the background or to their end.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::eventually;

/// A running program. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    child: Mutex<Child>,
    log: Option<PathBuf>,
    has_own_group: bool,
}

impl Process {
    /// Starts a command as it is.
    pub fn spawn(command: &mut Command) -> Self {
        let child = command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        Self { child: Mutex::new(child), log: None, has_own_group: false }
    }

    /// Starts a command without input, and appends its output to the file `log`.
    pub fn with_log(command: &mut Command, log: &Path) -> Self {
        let file = File::options().create(true).append(true).open(log).unwrap();
        let mut process = Self::spawn(command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file));
        process.log = Some(log.to_owned());
        process
    }

    /// Starts a program that has children of its own, in `dir` and with the log `NAME.log` there.
    ///
    /// `words` are the arguments of `env`: variables, the program, and its arguments. Dropping the handle also kills
    /// the children. The program is killed when the calling thread ends.
    pub fn with_children(dir: &Path, name: &str, words: &[&str]) -> Self {
        let mut command = Command::new("setpriv");
        // Processes that a script starts in the background ignore SIGINT, and their children inherit that.
        command.args(["--pdeathsig", "KILL", "env", "--default-signal=INT,TERM"]).args(words);
        let mut process = Self::with_log(command.current_dir(dir).process_group(0), &dir.join(format!("{name}.log")));
        process.has_own_group = true;
        process
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.child().id()
    }

    /// Returns the content of the log file, including the output of earlier processes that used it.
    pub fn log(&self) -> String {
        let bytes = self.log.as_ref().and_then(|log| fs::read(log).ok());
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child()), signal).unwrap();
    }

    /// Returns the exit status if the process has ended.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.child().try_wait().unwrap_or_else(|error| panic!("cannot query a process: {error}"))
    }

    /// Panics with the log if the process has ended.
    #[track_caller]
    pub fn assert_running(&self) {
        if let Some(status) = self.exit_status() {
            panic!("the process ended with {status}:\n{}", self.log());
        }
    }

    /// Waits until the process has ended by itself.
    #[track_caller]
    pub fn wait_for_exit(&self) -> ExitStatus {
        eventually("the end of the process", || self.exit_status())
    }

    /// Waits until the process has ended, and returns what it wrote to its pipes. The output must fit into the pipes.
    pub fn wait_for_output(self) -> Output {
        fn text(pipe: Option<impl Read>) -> String {
            pipe.map(|pipe| io::read_to_string(pipe).unwrap()).unwrap_or_default()
        }
        let code = self.wait_for_exit().code();
        let mut child = self.child();
        Output { code, out: text(child.stdout.take()), err: text(child.stderr.take()) }
    }

    /// Kills the process, unless it has ended, and waits for its end.
    pub fn kill(&self) {
        let mut child = self.child();
        drop(child.kill());
        drop(child.wait());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.has_own_group {
            // The group may not exist any more.
            let _ = kill_process_group(Pid::from_child(&self.child()), Signal::KILL);
        }
        self.kill();
    }
}

/// The result of a command that has ended.
#[derive(Debug)]
pub struct Output {
    /// The exit code, or `None` if a signal ended the process.
    pub code: Option<i32>,
    /// The standard output.
    pub out: String,
    /// The standard error.
    pub err: String,
}

impl From<std::process::Output> for Output {
    fn from(output: std::process::Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }
}

impl Output {
    /// Runs a command until it ends.
    pub fn of(command: &mut Command) -> Self {
        command.output().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}")).into()
    }

    /// Returns both outputs.
    pub fn printed(&self) -> String {
        format!("{}{}", self.out, self.err)
    }

    /// Asserts that the command succeeded. Returns its standard output.
    #[track_caller]
    pub fn succeeded(self) -> String {
        assert_eq!(self.code, Some(0), "{}", self.printed());
        self.out
    }

    /// Like [`Self::succeeded`], and asserts that the command wrote nothing to standard error.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.err, "", "{}", self.out);
        self.succeeded()
    }

    /// Asserts that the command exited with `code`. Returns its standard error.
    #[track_caller]
    pub fn failed(self, code: i32) -> String {
        assert_eq!(self.code, Some(code), "{}", self.printed());
        self.err
    }
}

/// Returns a size from the status of a running process, such as `VmRSS` (resident memory) or `VmHWM` (its peak).
pub fn memory_bytes(pid: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().nth(1));
    kib.unwrap().parse::<u64>().unwrap() * 1024
}
