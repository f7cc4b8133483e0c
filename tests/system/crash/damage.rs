//! Damages the files of a stopped node. It must have every acknowledged change, rebuild itself, or refuse to start.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_api_types::configurations::LIST_CONFIGURATIONS;
use ampora_test_kit::{Agent, Node, Output, eventually};
use tempfile::TempDir;

use crate::AMPORA;

pub(crate) const CONFIGURATIONS: usize = 25;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Damage {
    /// Flips a bit after this percentage of the bytes that are not zero.
    Flip(usize),
    /// Cuts the file after half of those bytes.
    Truncate,
    Delete,
}

impl Damage {
    pub(crate) fn apply(self, file: &Path) {
        let mut bytes = fs::read(file).unwrap();
        let used = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at] != 0));
        let offset_at = |percent: usize| used.get(used.len() * percent / 100).copied();
        match self {
            Self::Flip(percent) => offset_at(percent).into_iter().for_each(|at| bytes[at] ^= 2),
            Self::Truncate => bytes.truncate(offset_at(50).unwrap_or(0)),
            Self::Delete => return fs::remove_file(file).unwrap(),
        }
        fs::write(file, bytes).unwrap();
    }
}

pub(crate) fn add_configurations(node: &Node) {
    for number in 0..CONFIGURATIONS {
        node.create_version(&format!("c{number}"), &format!("number: {number}\n"));
    }
}

pub(crate) fn count_configurations(node: &Node) -> usize {
    node.call(&LIST_CONFIGURATIONS.call()).items.len()
}

/// Returns the home of a single node that has stopped, and an agent that has reported to it twenty times.
pub(crate) fn stopped_node() -> (TempDir, Agent) {
    let home = tempfile::tempdir().unwrap();
    let node = AMPORA.start_in(home.path(), &[]);
    let mut agent = Agent::connected("edge", node.opamp_addr);
    node.until_agent(agent.uid, "the agent is served", |view| view.owner_node.is_some());
    (0..20).for_each(|number| agent.report_unhealthy(&format!("error {number}")));
    add_configurations(&node);
    node.stop();
    (home, agent)
}

/// Returns a new home with a copy of the data directory in `home`.
pub(crate) fn copy_of(home: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    Output::of(Command::new("cp").arg("-a").arg(home.join("data")).arg(copy.path())).ok();
    copy
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

#[test]
fn events_that_a_flipped_bit_destroys_are_counted_and_shown() {
    let (home, agent) = stopped_node();
    let files = files_in(&home.path().join("data/history"));
    Damage::Flip(30)
        .apply(files.iter().find(|file| file.extension().is_some_and(|extension| extension == "seg")).unwrap());
    let node = AMPORA.start_in(home.path(), &[]);
    let page = node.until(&format!("{}/history", agent.path()), "a gap", |page| page["complete"] == false);
    let gap = &page["coverage"]["gaps"][0];
    assert_eq!(gap["reason"], "damage", "{page}");
    assert_eq!(gap["events"].as_f64(), Some(node.metric("ampora_history_dropped_total{reason=\"damaged\"}")));
    let printed = node.try_run(&["timeline", "--agent", &agent.uid.to_string()]).printed();
    assert!(printed.contains(&format!("warning: {}", gap["text"].as_str().unwrap())), "{printed}");
}

#[test]
fn a_new_identity_does_not_hide_lost_changes() {
    let (home, _) = stopped_node();
    let data_dir = home.path().join("data");
    fs::remove_dir_all(data_dir.join("store")).unwrap();
    fs::remove_file(data_dir.join("identity.json")).unwrap();
    let printed = AMPORA.start_failing(home.path(), &[]);
    assert!(printed.contains("identity.json was lost"), "{printed}");
    fs::write(data_dir.join("identity.json"), r#"{"node_id": 1}"#).unwrap();
    let printed = AMPORA.start_failing(home.path(), &[]);
    assert!(printed.contains("has lost acknowledged changes"), "{printed}");
}

fn delete_store_and_mark(home: &Path) {
    fs::remove_dir_all(home.join("data/store")).unwrap();
    ampora_storage::disk::remove_file(&home.join("data/commit-mark")).unwrap();
}

#[test]
fn a_single_node_without_its_store_and_its_mark_asks_for_a_backup() {
    let (home, _) = stopped_node();
    delete_store_and_mark(home.path());
    let printed = AMPORA.start_failing(home.path(), &[]);
    assert!(printed.contains("it is empty") && printed.contains("restore a backup"), "{printed}");
    let printed = AMPORA.run(home.path(), &["cluster", "recover", "--data-dir", "data", "--dry-run"]).printed();
    assert!(printed.contains("the store of node 1 is empty"), "{printed}");
}

mod nightly {
    use super::*;

    #[test]
    fn a_member_without_its_store_and_its_mark_does_not_elect_one_that_is_behind() {
        let mut cluster = AMPORA.cluster_of_three(&[]);
        cluster.stop(3);
        add_configurations(&cluster[1]);
        cluster.kill(1);
        cluster.kill(2);
        delete_store_and_mark(&cluster.home_of(2));
        let behind = cluster.spawn(3);
        let printed = cluster.start_failing(2, &[]);
        assert!(printed.contains("has lost acknowledged changes"), "{printed}");

        cluster.start_again(1);
        cluster.admit(3, behind);
        cluster.start_again(2);
        assert_eq!([1, 2, 3].map(|slot| count_configurations(&cluster[slot])), [CONFIGURATIONS; 3]);
    }

    #[test]
    fn the_only_voter_starts_no_rebuild_because_its_learner_still_follows_it() {
        let mut cluster = AMPORA.cluster_of_one(&[]);
        let join = cluster[1].join_setting(1);
        cluster.start(2, &[&join]);
        cluster.kill(1);
        delete_store_and_mark(&cluster.home_of(1));
        let printed = cluster.start_failing(1, &[]);
        assert!(printed.contains("has lost acknowledged changes"), "{printed}");
    }

    #[test]
    fn a_member_without_its_identity_key_or_addresses_refuses_to_start() {
        let mut cluster = AMPORA.cluster_of_three(&[]);
        cluster.stop(3);
        for file in ["identity.json", "peer.key", "peers.json"] {
            let home = copy_of(&cluster.home_of(3));
            Damage::Delete.apply(&home.path().join("data").join(file));
            let printed = AMPORA.start_failing(home.path(), &[]);
            assert!(printed.contains(&format!("{file} was lost")) && printed.contains("data-damaged.md"), "{printed}");
        }
    }

    #[test]
    fn no_damage_to_any_file_loses_a_change_silently() {
        let (original, _) = stopped_node();
        // A second start adds sled's snapshot, and seals the files of history.
        AMPORA.start_in(original.path(), &[]).stop();
        let mut without_remedy = Vec::new();
        let flips = [1, 10, 30, 50, 70, 90, 99].map(Damage::Flip);
        for file in files_in(&original.path().join("data")) {
            let file = file.strip_prefix(original.path()).unwrap();
            for damage in flips.into_iter().chain([Damage::Truncate, Damage::Delete]) {
                let home = copy_of(original.path());
                damage.apply(&home.path().join(file));
                let starting = AMPORA.spawn(home.path(), &[]);
                let has_started = || home.path().join("data/node.json").is_file();
                let what = format!("{damage:?} of {}", file.display());
                eventually(&what, || has_started() || starting.process.exit_status().is_some());
                if has_started() {
                    assert_eq!(count_configurations(&starting.ready()), CONFIGURATIONS, "{what}");
                    println!("{what}: starts");
                } else {
                    let log = starting.process.log();
                    let message = Vec::from_iter(log.lines().filter(|line| !line.starts_with('{'))).join(" ");
                    println!("{what}: {message}");
                    if !message.contains("docs/runbooks/data-damaged.md") {
                        without_remedy.push(what);
                    }
                }
            }
        }
        assert!(without_remedy.is_empty(), "{without_remedy:?}");
    }
}
