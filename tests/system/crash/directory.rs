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

#[test]
fn a_directory_or_backup_of_the_retired_format_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let (data, backup) = (home.path().join("data"), home.path().join("old.backup"));
    let assert_refused = |stderr: String| {
        assert!(stderr.contains("with ampora 0.4.0") && stderr.contains("`ampora cluster backup restore`"), "{stderr}");
    };
    fs::write(&backup, b"ampora backup\r\n\x1a\0\0\0\x01H").unwrap();
    assert_refused(
        AMPORA.run(home.path(), &["cluster", "backup", "restore", "old.backup", "--data-dir", "data"]).failed(1),
    );
    assert!(!data.exists());

    // The marker of a rebuild would make a node set the store aside.
    fs::create_dir_all(data.join("store")).unwrap();
    fs::write(data.join("format"), "ampora data 1\n").unwrap();
    fs::write(data.join("begin-again.json"), "{}").unwrap();
    let modified = || fs::metadata(&data).unwrap().modified().unwrap();
    let before = modified();
    assert_refused(AMPORA.start_failing(home.path(), &[]));
    assert_eq!((modified(), fs::read_dir(&data).unwrap().count()), (before, 3), "the directory is unchanged");
}
