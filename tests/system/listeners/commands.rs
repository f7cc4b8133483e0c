//! Tests the command line client against listeners that use TLS.

use std::path::Path;

use super::certificates::{Authority, Home};
use crate::AMPORA;

/// Returns the output of a command as `Ok` if it succeeded, otherwise as `Err`.
fn run(dir: &Path, args: &[&str]) -> Result<String, String> {
    let output = AMPORA.run(dir, args);
    match (output.code, output.printed()) {
        (Some(0), printed) => Ok(printed),
        (code, printed) => {
            assert_eq!(code, Some(1), "{printed}");
            Err(printed)
        }
    }
}

#[test]
fn the_local_node_is_trusted_automatically_and_remote_nodes_need_a_ca_file() {
    let home = Home::new();
    let node = home.start(&["admin"], &[]);
    let url = node.admin_url();
    let remote_args = ["agents", "list", "--url", &url, "--token", &node.token];
    let local_args = ["agents", "list", "--data-dir", "data"];
    assert!(run(home.dir(), &local_args).unwrap().starts_with("no agents\n"));
    let status = run(home.dir(), &["status", "--data-dir", "data"]).unwrap();
    assert!(status.contains("status   ok\n"), "{status}");

    let other_dir = tempfile::tempdir().unwrap();
    let untrusted = run(other_dir.path(), &remote_args).unwrap_err();
    assert!(
        untrusted.contains("presents a certificate that is not trusted") && untrusted.contains("--ca-file"),
        "{untrusted}"
    );
    let file = home.path("ca.pem").display().to_string();
    let trusted = [&remote_args[..], &["--ca-file", &file]].concat();
    assert!(run(other_dir.path(), &trusted).unwrap().starts_with("no agents\n"));
    let mut by_variable = AMPORA.command(other_dir.path());
    by_variable.args(remote_args).env("AMPORA_CA_FILE", &file);
    assert!(by_variable.output().unwrap().status.success());
    std::fs::write(other_dir.path().join("other.pem"), Authority::new().pem).unwrap();
    let wrong = [&remote_args[..], &["--ca-file", "other.pem"]].concat();
    assert!(run(other_dir.path(), &wrong).unwrap_err().contains("not trusted"));
    let missing = [&remote_args[..], &["--ca-file", "none.pem"]].concat();
    let printed = run(other_dir.path(), &missing).unwrap_err();
    assert!(printed.contains("cannot read none.pem: No such file"), "{printed}");

    // The node's certificate no longer matches the file. To the client, this looks the same as another process using
    // the port.
    home.write("cert.pem", &Authority::new().sign(2040).certificate);
    let changed = run(home.dir(), &local_args).unwrap_err();
    assert!(changed.contains("does not present the certificate in"), "{changed}");
}

#[test]
fn a_client_certificate_is_sent_if_the_server_requests_one() {
    let home = Home::new();
    let node = home.start(&["admin"], &["admin.tls.client_ca_file=ca.pem"]);
    let local_args = ["agents", "list", "--data-dir", "data"];
    let refused = run(home.dir(), &local_args).unwrap_err();
    assert!(refused.contains("no answer from https://"), "{refused}");
    let pair = home.authority.sign(2040);
    home.write("me.pem", &format!("{}{}", pair.certificate, pair.key));
    let args_with_cert = [&local_args[..], &["--client-cert", "me.pem"]].concat();
    assert!(run(home.dir(), &args_with_cert).unwrap().starts_with("no agents\n"));
    drop(node);
}

#[test]
fn simulated_agents_can_connect_by_wss() {
    let home = Home::new();
    let node = home.start(&["opamp"], &[]);
    let url = format!("wss://localhost:{}/v1/opamp", node.opamp_addr.port());
    let args = ["agents", "simulate", "--count", "20", "--seconds", "3"];
    let args = [&args[..], &["--opamp-url", &url, "--ca-file", "ca.pem"]].concat();
    let summary = run(home.dir(), &args).unwrap();
    let summary: serde_json::Value = serde_json::from_str(&summary).unwrap();
    assert_eq!(summary["sockets_connected"], 20, "{summary:#}");
    assert_eq!(summary["connects_failed"], 0, "{summary:#}");
    assert_eq!(summary["messages_undecodable"], 0, "{summary:#}");
}
