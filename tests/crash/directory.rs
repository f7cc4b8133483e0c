//! Starts the server with data directories that it cannot use.
//!
//! The error must explain what to do, and the directory must stay unchanged.

use std::fs;

use super::process::{Process, program, run_to_exit, serve_args};

#[tokio::test]
async fn a_directory_in_use_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let mut first = Process::spawn(home.path(), &data);
    let api = first.ready().await;
    let (status, stderr) = run_to_exit(program(), &serve_args(&data));
    assert_eq!(status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("in use by another process"), "{stderr}");
    assert!(stderr.contains(&first.id().to_string()), "{stderr}");
    assert!(stderr.contains("stop it, or use another node.data_dir"), "{stderr}");
    let (status, _) = api.get("/health/ready").await;
    assert!(status.is_success(), "the first process continues");
}

#[test]
fn a_foreign_or_newer_directory_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("thesis.txt"), "years of work").expect("the write succeeds");
    let (status, stderr) = run_to_exit(program(), &serve_args(&data));
    assert_eq!(status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("use an empty directory as node.data_dir"), "{stderr}");
    fs::write(data.join("format"), "ampora data 99\n").expect("the write succeeds");
    let (status, stderr) = run_to_exit(program(), &serve_args(&data));
    assert_eq!(status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("format 99") && stderr.contains("use a newer ampora"), "{stderr}");
    let file_count = fs::read_dir(&data).unwrap().count();
    assert_eq!(file_count, 2, "the directory is unchanged");
}
