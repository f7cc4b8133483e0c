//! A disk that stops answering, which strace imitates by delaying the flushes of a node.

mod nightly {
    use std::process::Command;

    use ampora_test_kit::{Process, TIMEOUT, eventually};

    use crate::AMPORA;

    const FLUSHES: &str = "fsync,fdatasync,sync_file_range";

    #[test]
    fn a_leader_whose_disk_hangs_says_so_and_is_replaced() {
        let cluster = AMPORA.cluster_of_three(&[]);
        let leader = cluster[1].leader();
        let hanging = &cluster[leader];
        let mut strace = Command::new("strace");
        strace.args(["--follow-forks", "--quiet=all", "--output=/dev/null"]);
        strace.args([format!("--trace={FLUSHES}"), format!("--inject={FLUSHES}:delay_enter=600s")]);
        let tracer = Process::spawn(strace.arg(format!("--attach={}", hanging.process.pid())));

        let is_reported = || hanging.readiness().1.subsystems.storage.reason.contains("the disk hangs");
        eventually("the node reports its disk", is_reported);
        cluster[cluster.other_node(leader)].put_group_within(TIMEOUT, "meanwhile");
        eventually("the node says that it is stale", || {
            hanging.try_run(&["groups", "list"]).printed().contains("may be outdated")
        });

        drop(tracer);
        eventually("the node catches up", || !is_reported() && hanging.group_names() == ["meanwhile"]);
    }
}
