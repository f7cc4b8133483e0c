//! Tests the runbooks in `docs/runbooks`. Each test causes a problem, runs the commands of its runbook, and checks
//! that the problem is solved.

mod nightly {
    use std::fs;

    use ampora_api_types::cluster::SHOW_CLUSTER;
    use ampora_api_types::regions::{LIST_REGIONS, RegionState};
    use ampora_api_types::rollouts::{LIST_ROLLOUTS, OPEN, RolloutListQuery, RolloutState};
    use ampora_test_kit::postgres::{Listen, Server, Version, sql_at};
    use ampora_test_kit::{Cluster, TIMEOUT, requests, runs, within};

    use crate::AMPORA;
    use crate::crash::disk::Disk;
    use crate::listeners::certificates::Home;
    use crate::operations::runbook::Runbook;
    use crate::operations::{run_local, wait_for, wait_for_status};

    /// Starts a node with the token in the output of `cluster join-token`.
    fn join(cluster: &mut Cluster, slot: u64, printed: &str) {
        let mut words = printed.split([' ', '\'', '\n']);
        let token = words.find(|word| word.starts_with(ampora_base::config::JOIN_TOKEN_PREFIX)).unwrap();
        cluster.start(slot, &[&format!("cluster.join={token}")]);
    }

    #[test]
    fn a_lost_node_is_replaced() {
        let mut cluster = AMPORA.cluster_of_three(&[]);
        let (home, mut runbook) = (cluster.home_of(2), Runbook::open("node-lost.md", &[("NODE", "1")]));
        cluster.kill(1);
        cluster[2].until_member(1, "node 1 has expired", |node| !node.live);
        runbook.run(&home, &["quorum   yes"]);
        join(&mut cluster, 4, &runbook.run(&home, &["voters    2, 3"]));
        cluster[2].wait_for_three_voters();
        assert_eq!(runbook.run(&home, &[]).matches("voter").count(), 3);
    }

    #[test]
    fn replacing_every_node_keeps_changes_and_history() {
        let postgres = Server::start(Version::Distribution, Listen::Socket, &[]);
        let url = postgres.database().url;
        let mut cluster = AMPORA.cluster_of_three(&[&format!("postgres.url={url}")]);
        for (old, new) in [(1, 4), (2, 5), (3, 6)] {
            let _agents = cluster[old].simulate_agents(&format!("--count 20 --profile crash-looping --seed {old}"));
            let token = cluster[old].join_token(1);
            join(&mut cluster, new, &token);
            wait_for(&cluster[old], &SHOW_CLUSTER.call(), |view| view.agents as u64 == 20 * old);
            cluster[old].put_group(&format!("by-{old}"));
            cluster.stop(old);
            cluster[new].run(&["cluster", "remove", &old.to_string()]);
            cluster[new].wait_for_three_voters();
        }
        assert_eq!(cluster[6].run(&["groups", "list", "-o", "name"]), "by-1\nby-2\nby-3\n");
        cluster[6].run(&["admin", "audit", "verify"]);
        let last_events = "SELECT count(DISTINCT instance_uid) FROM agent_status_history WHERE kind = 'disconnected'";
        assert_eq!(sql_at(&url, last_events).trim(), "60");
        let gaps = "SELECT stream FROM agent_status_history GROUP BY stream HAVING count(*) <> max(seq)";
        assert_eq!(sql_at(&url, gaps).trim(), "");
    }

    #[test]
    fn a_full_disk_is_freed() {
        let (disk, home) = (Disk::new(), tempfile::tempdir().unwrap());
        let (home, mut runbook) = (home.path(), Runbook::open("disk-full.md", &[("DATA_DIR", "data")]));
        std::os::unix::fs::symlink(disk.path_from_outside(), home.join("data")).unwrap();
        let _node = AMPORA.start_in(home, &[]);
        assert_eq!(run_local(home, "cluster capacity").0, Some(0));
        disk.fill(8 << 20);
        fs::rename(disk.filler(), home.join("data/set-aside-1")).unwrap();
        let change = || run_local(home, "groups put a --selector a=b");
        assert!(change().1.contains("the disk is almost full"));
        runbook.run(home, &["storage degraded", "disk (node.data_dir)"]);
        runbook.run(home, &["set-aside-1"]);
        runbook.run(home, &[]);
        assert!(!runbook.run(home, &[]).contains("degraded"));
        assert_eq!(change().0, Some(0));
    }

    #[test]
    fn a_damaged_store_is_rebuilt_or_its_loss_is_accepted() {
        use crate::crash::damage::{CONFIGURATIONS, Damage, add_configurations, count_configurations, stopped_node};

        let mut runbook = Runbook::open("data-damaged.md", &[("DATA_DIR", "data")]);
        let mut cluster = AMPORA.cluster_of_three(&[]);
        add_configurations(&cluster[3]);
        cluster.stop(3);
        runbook.run(&cluster.home_of(3), &[]);
        runbook.run(&cluster.home_of(3), &[]);
        cluster.start_again(3);
        assert_eq!(count_configurations(&cluster[3]), CONFIGURATIONS);
        drop(cluster);

        let (home, _) = stopped_node();
        Damage::Flip(70).apply(&home.path().join("data/store/db"));
        for _ in 0..2 {
            let printed = AMPORA.start_failing(home.path(), &[]);
            assert!(
                printed.contains("has lost acknowledged changes") && printed.contains("data-damaged.md"),
                "{printed}"
            );
        }
        runbook.run(home.path(), &["last entry", "Nothing was changed"]);
        runbook.run(home.path(), &["the only member"]);
        let node = AMPORA.start_in(home.path(), &[]);
        runbook.run(home.path(), &["cluster.recover"]);
        assert!(count_configurations(&node) < CONFIGURATIONS);
    }

    #[test]
    fn a_lost_postgres_server_is_replaced() {
        let [old, new] = [(); 2].map(|()| Server::start(Version::Distribution, Listen::Socket, &[]));
        let url = new.database().url;
        let mut cluster = AMPORA.cluster_of_one(&[&format!("postgres.url={}", old.database().url)]);
        let (home, mut runbook) = (cluster.home_of(1), Runbook::open("postgres-gone.md", &[("NEW_URL", &url)]));
        cluster[1].put_group("before");
        wait_for_status(&home, "history degraded", false);
        old.kill();
        let _agents = cluster[1].simulate_agents("--count 3");
        wait_for(&cluster[1], &SHOW_CLUSTER.call(), |view| view.agents == 3);
        wait_for_status(&home, "history degraded", true);
        runbook.run(&home, &["history degraded", "postgres_lag"]);
        runbook.run(&home, &[]);
        cluster.stop(1);
        cluster.start(1, &[&format!("postgres.url={url}")]);
        let sql = "SELECT count(DISTINCT instance_uid) FROM agent_status_history, audit_events WHERE target = 'before'";
        within(2 * TIMEOUT).until("the export", || sql_at(&url, sql).trim() == "3");
        wait_for_status(&home, "history degraded", false);
        runbook.run(&home, &["ok"]);
    }

    #[test]
    fn a_bad_configuration_is_rolled_back() {
        let cluster = AMPORA.cluster_of_one(&[]);
        let variables = [("GROUP", "edge"), ("CONFIGURATION", "edge"), ("GOOD_VERSION", "1"), ("GOOD_REVISION", "1")];
        let (home, mut runbook) = (cluster.home_of(1), Runbook::open("bad-configuration.md", &variables));
        let _agents = cluster[1].simulate_agents("--count 30 --label conf=edge");
        wait_for(&cluster[1], &SHOW_CLUSTER.call(), |view| view.agents == 30);
        let file = |exporter| {
            format!(
                "receivers: {{otlp: {{protocols: {{grpc: }}}}}}\nexporters: {{{exporter}: }}\n\
             service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [{exporter}]}}}}}}\n"
            )
        };
        let wait_until_all_run = |hash: &str| {
            wait_for(&cluster[1], &requests::list_agents(), |list| list.items.iter().all(|agent| runs(agent, hash)))
        };
        let good = cluster[1].assign("edge", &file("otlp"));
        wait_until_all_run(&good);
        wait_until_all_run(&cluster[1].assign("edge", &file("nop")));
        runbook.run(&home, &["edge@2"]);
        runbook.run(&home, &[]);
        wait_until_all_run(&good);
        let open = RolloutListQuery { state: Some(OPEN.to_owned()), ..RolloutListQuery::default() };
        wait_for(&cluster[1], &LIST_ROLLOUTS.call().query(&open), |open| {
            open.items
                .first()
                .is_none_or(|rollout| rollout.counts.up_to_date == 30 && rollout.state == RolloutState::Running)
        });
        runbook.run(&home, &["edge@1"]);
        fs::write(home.join("corrected.yaml"), file("debug")).unwrap();
        runbook.run(&home, &["+exporters: {nop", "edge@3"]);
    }

    #[test]
    fn an_unreachable_region_is_reconnected() {
        let (mut eu, us) = (AMPORA.cluster_of_one(&[]), AMPORA.cluster_of_one(&[]));
        crate::regions::connect(&eu, "eu", &us, &requests::invitation("us"));
        let file = us.home_of(1).join("token").display().to_string();
        let variables = [("REGION", "eu"), ("CLUSTER", "us"), ("TOKEN_FILE", &file)];
        let mut runbook = Runbook::open("region-away.md", &variables);
        let wait_for_state = |state| wait_for(&us[1], &LIST_REGIONS.call(), |list| list.items[0].state == state);
        eu.kill(1);
        wait_for_state(RegionState::Unreachable);
        runbook.run(&us.home_of(1), &["unreachable"]);
        eu.start_again(1);
        runbook.run(&eu.home_of(1), &["invitation us removed"]);
        runbook.run(&us.home_of(1), &["region eu added"]);
        wait_for_state(RegionState::Reachable);
    }

    #[test]
    fn expired_certificates_are_replaced() {
        let home = Home::new();
        home.put(&home.authority.sign(2020));
        let node = home.start(&["opamp", "admin"], &[]);
        let (address, new) = (node.opamp_addr.to_string(), home.authority.sign(2090));
        let variables = [("KEY_FILE", "key.pem"), ("CERT_FILE", "cert.pem"), ("HOST_AND_PORT", &address)];
        let mut runbook = Runbook::open("certificates-expire.md", &variables);
        runbook.run(home.dir(), &["expired"]);
        home.write("new-cert.pem", &new.certificate);
        home.write("new-key.pem", &new.key);
        runbook.run(home.dir(), &["will not expire"]);
        runbook.run(home.dir(), &[]);
        wait_for_status(home.dir(), "expired", false);
        runbook.run(home.dir(), &["2090 GMT"]);
    }
}
