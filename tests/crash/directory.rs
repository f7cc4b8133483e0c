//! Data directories that cannot be used.
//!
//! The error explains what to do, and the directory stays unchanged.

use std::fs;

use super::process::{Process, program, run_to_exit, serve_args};

#[tokio::test]
async fn a_directory_in_use_is_refused() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("data");
    let mut first = Process::spawn(home.path(), &data);
    let api = first.ready().await;
    let (status, printed) = run_to_exit(program(), &serve_args(&data));
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(printed.contains("in use by another process"), "{printed}");
    assert!(printed.contains(&first.id().to_string()), "{printed}");
    assert!(
        printed.contains("stop it, or use another node.data_dir"),
        "{printed}"
    );
    let (status, _) = api.get("/health/ready").await;
    assert!(status.is_success(), "the first process continues");
}

#[test]
fn a_foreign_or_newer_directory_is_refused() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("data");
    fs::create_dir(&data).expect("it can be created");
    fs::write(data.join("thesis.txt"), "years of work").expect("the write succeeds");
    let (status, printed) = run_to_exit(program(), &serve_args(&data));
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("use an empty directory as node.data_dir"),
        "{printed}"
    );
    fs::write(data.join("format"), "ampora data 99\n").expect("the write succeeds");
    let (status, printed) = run_to_exit(program(), &serve_args(&data));
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("format 99") && printed.contains("use a newer ampora"),
        "{printed}"
    );
    let left = fs::read_dir(&data).expect("read").count();
    assert_eq!(left, 2, "the directory is unchanged");
}
