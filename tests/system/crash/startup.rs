//! Kills a node at each step of its startup. strace sends the signal when the node is about to change a file.

mod nightly {
    use std::path::Path;

    use ampora_test_kit::eventually;

    use crate::AMPORA;
    use crate::crash::damage::{CONFIGURATIONS, copy_of, count_configurations, stopped_node};

    /// The system calls that change files. Each pattern also matches the variants of other architectures.
    const CALLS: [&str; 7] = ["/^mkdir", "/^rename", "/^unlink", "/^pwrite", "ftruncate", "fsync", "fdatasync"];

    /// Starts a node, and kills it when one of its threads makes a call for the `count`th time. Returns `false` if the node has
    /// become ready before that.
    fn kill_at(home: &Path, call: &str, count: u32) -> bool {
        let injection = format!("--inject={call}:signal=KILL:when={count}");
        let traced = AMPORA.under(&["strace", "--daemonize", "--follow-forks", "--output=/dev/null", &injection]);
        let starting = traced.spawn(home, &[]);
        let is_ready = || home.join("data/node.json").is_file();
        eventually("the node is ready or killed", || is_ready() || starting.process.exit_status().is_some());
        let status = starting.process.exit_status();
        assert!(status.is_none_or(|status| status.code().is_none()), "{}", starting.process.log());
        !is_ready()
    }

    #[test]
    fn a_node_that_is_killed_at_any_step_of_its_startup_starts_again() {
        let (used, _) = stopped_node();
        for configurations in [0, CONFIGURATIONS] {
            let mut kills = 0;
            for call in CALLS {
                for count in 1..100 {
                    let home = if configurations == 0 { tempfile::tempdir().unwrap() } else { copy_of(used.path()) };
                    if !kill_at(home.path(), call, count) {
                        break;
                    }
                    println!("killed at {call} {count}");
                    kills += 1;
                    assert_eq!(count_configurations(&AMPORA.start_in(home.path(), &[])), configurations);
                }
            }
            assert!(kills >= CALLS.len(), "only {kills} kills");
        }
    }
}
