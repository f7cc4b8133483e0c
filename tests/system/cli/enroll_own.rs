//! Tests `ampora-supervisor enroll`: its unit, keys and user, and the switch between the two supervisors.
//!
//! `tests/deploy/supervisor.sh` does the same under a real systemd.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use ampora_packaging::keys::SigningKey;
use ampora_test_kit::{Node, Output};
use rustix::fs::{XattrFlags, setxattr};

use super::assert_contains;
use super::enroll::{run_collector, start};
use super::host::{Host, SECRET};

const UNIT: &str = "units/opampsupervisor.service";
const KEYS: &str = "keys/trusted.pem";

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns a host with the keys `1.pub` and `2.pub`, whose storage does not belong to root.
fn new_host(node: &Node) -> Host {
    let dir = node.home().join("host");
    let host = Host::new(&dir, ["/bin/true".into(), dir.join("otelcol")]);
    for seed in [1, 2] {
        let private = SigningKey::new_pem([seed; 32]);
        host.write(&format!("{seed}.pub"), &SigningKey::from_pem(&private).unwrap().public_key().to_pem());
        host.write(&format!("{seed}.pem"), &private);
    }
    host.write("otelcol", "of the host");
    host.write("supervisor-store/kept", "");
    chown(dir.join("supervisor-store"), is_root().then_some(4711), None).unwrap();
    host
}

fn enroll(host: &Host, options: &str, token: &str) -> Output {
    Output::of(host.own_command(options, token).arg(format!("--trusted-keys={KEYS}")))
}

#[test]
fn keys_are_public_and_stay_until_they_are_replaced() {
    let (node, token, url) = start();
    let host = new_host(&node);
    assert_contains(&enroll(&host, &format!("{url} --trust=1.pem"), &token).failed(1), &["has a private key"]);
    assert_contains(&enroll(&host, &format!("{url} --trust=otelcol"), &token).failed(1), &["public Ed25519 keys"]);
    assert_eq!(host.read("supervisor.yaml") + &host.read(KEYS), "");

    let printed = enroll(&host, &format!("{url} --trust=1.pub --trust=2.pub"), &token).printed();
    assert_contains(&printed, &["has a secret", "ampora-supervisor run --config"]);
    enroll(&host, "", "").ok();
    assert_eq!(host.read(KEYS), host.read("1.pub") + &host.read("2.pub"));
    assert_eq!(fs::metadata(host.dir.join(KEYS)).unwrap().permissions().mode() & 0o777, 0o644);

    assert_contains(&enroll(&host, "--trust=2.pub", "").printed(), &["restart the supervisor"]);
    assert_eq!(host.read(KEYS), host.read("2.pub"));
}

#[test]
fn the_stock_supervisor_is_replaced_with_the_same_identity_and_can_return() {
    let (node, token, url) = start();
    let host = new_host(&node);
    let uid = host.enroll(&format!("{url} --install --label=a=b"), &token);
    host.write("supervisor-store/persistent_state.yaml", &format!("instance_id: {uid}\n"));
    let identity = || ["supervisor.yaml", SECRET, "supervisor-store/persistent_state.yaml"].map(|it| host.read(it));
    let (before, stock_unit) = (identity(), host.read(UNIT));

    let edited = "units/opampsupervisor.service.d/override.conf";
    host.write(edited, "[Service]\nExecStart=\nExecStart=/opt/opampsupervisor\n");
    assert_contains(&enroll(&host, "--install", "").failed(1), &["override.conf starts the supervisor"]);
    host.write(edited, "[Service]\nNice=5\n");

    host.write("supervisor-fails", "");
    host.take_systemctl_calls();
    assert_contains(&enroll(&host, "--install", "").failed(1), &["the former supervisor runs again"]);
    assert_eq!(host.read(UNIT), stock_unit);
    let calls = ["daemon-reload", "reenable opampsupervisor.service", "restart opampsupervisor.service"];
    assert_eq!(host.take_systemctl_calls()[3..], calls);

    fs::remove_file(host.dir.join("supervisor-fails")).unwrap();
    let printed = enroll(&host, "--install --trust=1.pub --min-version=0.149.0", "").printed();
    assert_contains(&printed, &[&format!("agent {uid} has"), "has taken the place of the stock supervisor"]);
    assert_contains(&host.read(UNIT), &["/ampora-supervisor\" run "]);
    assert_eq!(identity(), before);

    assert_contains(&enroll(&host, "--stock --install", "").printed(), &["repeat --min-version 0.149.0"]);
    assert_eq!((host.read(UNIT), identity(), host.read(KEYS)), (stock_unit, before, host.read("1.pub")));
}

/// In tailscale#10229, the restart of the service killed an updater inside `dpkg`.
#[test]
fn system_packages_are_left_alone() {
    let (node, token, url) = start();
    let host = new_host(&node);
    for program in ["apt", "apt-get", "dnf", "dpkg", "rpm", "yum", "zypper"].map(|name| format!("bin/{name}")) {
        host.write(&program, "#!/bin/sh\necho \"$0\" >>package-managers.log\n");
        fs::set_permissions(host.dir.join(program), Permissions::from_mode(0o755)).unwrap();
    }
    enroll(&host, &format!("{url} --install --trust=1.pub"), &token).succeeded();
    assert_eq!([host.read("package-managers.log"), host.read("otelcol")], ["", "of the host"]);
    // A command with `+` or `!` would have the rights of root, which a package manager needs.
    let unit = host.read(UNIT);
    assert_eq!(unit.matches("\nExec").count(), 1, "{unit}");
    assert_contains(&unit, &["\nExecStart=\"/", "\nNoNewPrivileges=yes\n"]);
}

/// In datadog-agent#39798, an upgrade lost the rights from `setcap`.
#[test]
fn capabilities_of_the_hosts_collector_pass_to_every_collector() {
    let (node, token, url) = start();
    let host = new_host(&node);
    // This is what `setcap cap_net_bind_service,cap_bpf=ep` writes. Only root can.
    let data = [0x0200_0001_u32, 1 << 10, 0, 1 << 7, 0].map(u32::to_le_bytes).concat();
    let is_set = setxattr(host.dir.join("otelcol"), "security.capability", &data, XattrFlags::empty()).is_ok();
    assert_eq!(is_set, is_root());
    enroll(&host, &format!("{url} --install"), &token).succeeded();
    assert_eq!(host.read(UNIT).contains("\nAmbientCapabilities=CAP_NET_BIND_SERVICE CAP_BPF\n"), is_set);
}

/// Each installation watches the service for three seconds.
mod nightly {
    use super::*;

    #[test]
    fn a_supervisor_that_does_not_connect_gives_way_to_the_former_one() {
        let (node, token, url) = start();
        let host = new_host(&node);
        host.enroll(&format!("{url} --install"), &token);
        let stock_unit = host.read(UNIT);
        // The marker of an earlier run does not count.
        host.write("supervisor-store/ampora_connected", "");
        host.write("supervisor-is-cut-off", "");
        let error = enroll(&host, "--install", "").failed(1);
        assert_contains(&error, &["the former supervisor runs again", "has not connected"]);
        assert_eq!(host.read(UNIT), stock_unit);
    }

    #[test]
    fn the_minimum_and_the_supervisor_stay_whichever_program_enrolls_again() {
        let (node, token, url) = start();
        let host = new_host(&node);
        let printed = enroll(&host, &format!("{url} --install --min-version=0.149.0"), &token).printed();
        assert_contains(&printed, &["takes no packages until it has a key"]);
        let unit = host.read(UNIT);
        assert_contains(&unit, &["/ampora-supervisor\" run --trust \"/", " --min-version=0.149.0 --config \"/"]);
        assert!(!unit.contains("User=0\n") && !unit.contains("--allow-root") && !unit.contains("Ambient"), "{unit}");

        host.enroll("--install", "");
        enroll(&host, "--install", "").succeeded();
        assert_eq!(host.read(UNIT), unit);
        assert_eq!(host.take_systemctl_calls().iter().filter(|call| call.starts_with("restart")).count(), 1);
        assert_contains(
            &host.try_enroll("--rotate --unit-dir=units", "").printed(),
            &["systemctl restart opampsupervisor.service"],
        );
    }

    #[test]
    fn only_an_option_lets_the_supervisor_run_as_root() {
        let (node, token, url) = start();
        let (host, options) = (new_host(&node), format!("{url} --install"));
        let _collector = run_collector(&host);
        // Only a test that runs as root has a collector and a storage of root.
        if is_root() {
            chown(host.dir.join("supervisor-store"), Some(0), None).unwrap();
            assert_contains(&enroll(&host, &options, &token).failed(1), &["add --allow-root, or", "chown -R USER: /"]);
            let refusal = enroll(&host, &format!("{options} --take-over"), &token).failed(1);
            assert_contains(&refusal, &["add --allow-root, or let edge.service run as another user"]);
            assert_eq!(host.read("supervisor.yaml") + &host.read(UNIT), "");
        }
        let printed = enroll(&host, &format!("{options} --take-over --allow-root"), &token).printed();
        assert_contains(&printed, &["edge.service is disabled", "has a secret"]);
        host.write("collector-pid", "0");
        enroll(&host, "--install", "").succeeded();
        assert_contains(&host.read(UNIT), &[" --allow-root --config "]);
    }
}
