//! Starts the server with data directories that it cannot use.
//!
//! The error must explain what to do, and the directory must stay unchanged.

use std::fs;

use ampora_test_kit::fetch;

use crate::AMPORA;

#[test]
fn a_directory_in_use_is_refused() {
    let first = AMPORA.start(&[]);
    let stderr = AMPORA.start_failing(first.home(), &[]);
    assert!(stderr.contains("in use by another process"), "{stderr}");
    assert!(stderr.contains(&first.process.pid().to_string()), "{stderr}");
    assert!(stderr.contains("stop it, or use another node.data_dir"), "{stderr}");
    assert!(fetch(&format!("{}/health/ready", first.admin_url())).is_success(), "the first process continues");
}

#[test]
fn a_foreign_or_newer_directory_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("thesis.txt"), "years of work").expect("the write succeeds");
    let stderr = AMPORA.start_failing(home.path(), &[]);
    assert!(stderr.contains("use an empty directory as node.data_dir"), "{stderr}");
    fs::write(data.join("format"), "ampora data 99\n").expect("the write succeeds");
    let stderr = AMPORA.start_failing(home.path(), &[]);
    assert!(stderr.contains("format 99") && stderr.contains("use a newer ampora"), "{stderr}");
    let file_count = fs::read_dir(&data).unwrap().count();
    assert_eq!(file_count, 2, "the directory is unchanged");
}
