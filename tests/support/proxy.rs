//! Runs nginx and `HAProxy` with the configurations that are shipped in `deploy/proxy`.

use std::fs;
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::support::eventually;

/// Time limit for the start of a proxy on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// A running proxy. Dropping it kills its process group.
pub(crate) struct Proxy(Child);

impl Drop for Proxy {
    fn drop(&mut self) {
        let group = Pid::from_raw(i32::try_from(self.0.id()).unwrap());
        // the process may have ended by itself
        let _ = killpg(group, Signal::SIGKILL);
        drop(self.0.wait());
    }
}

/// Installs missing proxies.
pub(crate) fn install() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/listeners/proxies.sh");
    let output = Command::new(script).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Copies the shipped configuration `name` into `dir` and applies `replacements`. Panics if a text to be replaced
/// is missing.
pub(crate) fn write(dir: &Path, name: &str, replacements: &[(&str, &str)]) {
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/proxy").join(name);
    let mut text = fs::read_to_string(shipped).unwrap();
    for (shipped, replacement) in replacements {
        assert!(text.contains(shipped), "{name} has no {shipped}");
        text = text.replace(shipped, replacement);
    }
    fs::write(dir.join(name), text).unwrap();
}

/// Starts a proxy in a directory and waits until it accepts connections.
pub(crate) fn run(dir: &Path, program: &str, args: &[&str], ports: &[u16]) -> Proxy {
    let log = fs::File::create(dir.join("proxy.log")).unwrap();
    let child = Command::new(program)
        .args(args)
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .process_group(0)
        .spawn()
        .unwrap();
    let mut proxy = Proxy(child);
    for port in ports {
        eventually("the proxy accepts connections", START_TIMEOUT, || {
            if let Some(status) = proxy.0.try_wait().unwrap() {
                let printed = fs::read_to_string(dir.join("proxy.log")).unwrap_or_default();
                panic!("{program} ended with {status}: {printed}");
            }
            TcpStream::connect(("127.0.0.1", *port)).ok()
        });
    }
    proxy
}
