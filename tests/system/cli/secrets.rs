//! Tests `ampora secrets`, and that a directory holds only the references to secrets.

use std::fs;

use super::{assert_contains, run_line};
use crate::AMPORA;

const CONFIG: &str = "exporters: {otlp: {endpoint: 'a.example:443', headers: {api-key: '${ampora:secret.key}'}}}\n";

#[test]
fn a_directory_has_the_reference_and_applies_without_a_change_after_a_new_value() {
    let node = AMPORA.start(&[]);
    let [file, directory] = ["value.txt", "fleet"].map(|name| node.home().join(name));
    let put = |value: &str, flags: &str| {
        fs::write(&file, value).unwrap();
        run_line(&node, &format!("secrets put key -f {} {flags}", file.display()))
    };
    put("first value\n", "--host a.example").ok();
    node.assign_to("prod", "*", CONFIG);
    run_line(&node, &format!("export {}", directory.display())).ok();
    assert_eq!(fs::read_to_string(directory.join("configurations/prod.yaml")).unwrap(), CONFIG);

    assert_contains(&put("second value", "--host b.example").failed(1), &["line 1", "not one of the secret's hosts"]);
    assert_contains(&put("second value", "--revoke-old").ok(), &["a.example", "prod"]);
    assert_contains(&run_line(&node, &format!("apply -f {}", directory.display())).ok(), &["nothing to change"]);
    assert_contains(&run_line(&node, "secrets delete key").failed(1), &["group prod uses secret key"]);
}

#[test]
fn a_backup_names_the_key_that_it_needs() {
    let node = AMPORA.start(&[]);
    std::fs::write(node.home().join("url"), "https://chat.example/hook").unwrap();
    run_line(&node, "admin notifications put chat --url-file url").succeeded();
    let old = run_line(&node, "secrets key show -o name").ok();
    run_line(&node, "secrets key export").ok();
    run_line(&node, "cluster backup save fleet.backup").ok();
    assert_contains(&run_line(&node, "secrets key rotate").printed(), &[old.trim(), "do not overwrite"]);
    for line in [
        &["cluster", "backup", "inspect", "fleet.backup"][..],
        &["cluster", "backup", "restore", "fleet.backup", "--data-dir=new"],
    ] {
        assert_contains(&AMPORA.run(node.home(), line).ok(), &[old.trim()]);
    }
}

#[test]
fn the_files_of_a_directory_become_secrets_in_one_change() {
    let node = AMPORA.start(&[]);
    let directory = node.home().join("tls");
    fs::create_dir_all(directory.join("..data")).unwrap();
    let put = |flags: &str| run_line(&node, &format!("secrets put --from {} {flags}", directory.display()));
    assert_contains(&put("").failed(2), &["has no files"]);
    for (name, value) in [("tls.crt", "a certificate\n"), ("tls.key", "short")] {
        fs::write(directory.join(name), value).unwrap();
    }
    assert_contains(&put("").failed(2), &["tls.key", "8 to"]);
    fs::write(directory.join("tls.key"), "a private key\n").unwrap();
    assert_contains(&put("--dry-run").ok(), &["tls.crt", "tls.key"]);
    assert_eq!(run_line(&node, "secrets list -o name").ok(), "");
    assert_eq!(put("-o name").ok(), "tls.crt\ntls.key\n");
    assert_eq!(run_line(&node, "secrets list -o name").ok(), "tls.crt\ntls.key\n");

    fs::write(directory.join("README"), "not a secret").unwrap();
    assert_contains(&put("").failed(2), &["README cannot be a secret"]);
}
