//! Tests scheduled backups to a directory. Backups to an S3 bucket are tested by `s3.sh`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use ampora_api_types::summary::{SHOW_SUMMARY, WarningCode};
use ampora_test_kit::{TIMEOUT, within};

use super::runbook::Runbook;
use super::{run_local, wait_for};
use crate::AMPORA;

fn backups(directory: &Path) -> BTreeSet<String> {
    let names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".backup")).collect()
}

#[test]
fn a_failing_schedule_is_reported_and_a_working_one_keeps_the_newest_backups() {
    let mut cluster = AMPORA.cluster_of_one(&["backup.directory=mount", "backup.interval_seconds=1", "backup.keep=2"]);
    let (home, mut runbook) = (cluster.home_of(1), Runbook::open("backup-overdue.md", &[]));
    cluster[1].put_group("saved");
    wait_for(&cluster[1], &SHOW_SUMMARY.call(), |summary| {
        summary.warnings.first().is_some_and(|warning| warning.code == WarningCode::BackupOverdue)
    });
    assert!(cluster[1].metric("ampora_backup_age_seconds") >= 2.0);
    within(2 * TIMEOUT).until("the failure is logged", || cluster[1].log().find("cannot write to"));
    runbook.run(&home, &["the scheduled backup is overdue", "backup_age (backup."]);
    runbook.run(&home, &["by-hand.backup"]);

    let mount = home.join("mount");
    let foreign = format!("ampora-{:032}-000000000001_20200101T000000.000Z.backup", 0);
    fs::create_dir(&mount).unwrap();
    fs::write(mount.join(&foreign), "of another cluster").unwrap();
    let mut seen = BTreeSet::new();
    within(2 * TIMEOUT).until("an old backup is deleted", || {
        let current = backups(&mount);
        seen.extend(current.clone());
        seen.len() > 3 && current.len() == 3
    });
    runbook.run(&home, &["backup.save"]);
    cluster.kill(1);
    let remaining = backups(&mount);
    assert!(remaining.contains(&foreign) && remaining.len() >= 3, "{remaining:?}");
    assert!(!remaining.contains(seen.iter().nth(1).unwrap()), "{remaining:?}");
    let (code, printed) =
        run_local(&cluster.home_of(2), &format!("cluster backup restore ../1/mount/{}", remaining.last().unwrap()));
    assert!(code == Some(0) && printed.contains("1 groups"), "{printed}");
    for slot in [1, 2] {
        let format = fs::read_to_string(cluster.home_of(slot).join("data/format")).unwrap();
        assert!(format.contains("(needs ampora "), "{format}");
    }
}

mod nightly {
    use ampora_api_types::capacity::SHOW_CAPACITY;

    use super::*;
    use crate::operations::capacity::capacity_item;

    #[test]
    fn the_next_holder_of_the_lease_continues_the_schedule() {
        let shared = tempfile::tempdir().unwrap();
        let directory = format!("backup.directory={}", shared.path().display());
        let mut cluster = AMPORA.cluster_of_three(&[&directory, "backup.interval_seconds=15"]);
        within(2 * TIMEOUT).until("the first backup", || cluster[2].audit_of("backup.save").pop());
        assert!(cluster[1].metric(r#"ampora_leader_lease_held{lease="backup"}"#) > 0.0);
        cluster.stop(1);
        let before = backups(shared.path());
        let next =
            within(2 * TIMEOUT).until("the next backup", || backups(shared.path()).difference(&before).next().cloned());
        let [earlier, later] = [before.last().unwrap(), &next].map(|name| {
            let file = fs::File::open(shared.path().join(name)).unwrap();
            ampora_storage::backup::Reader::open(file).unwrap().header().clone()
        });
        assert_ne!(later.node.0, 1);
        assert!(later.created_at.ms_since(earlier.created_at) > 12_000, "{earlier:?} {later:?}");
        wait_for(&cluster[3], &SHOW_CAPACITY.call(), |body| capacity_item(body, "backup_age").used.unwrap() < 10);
    }
}
