//! Tests history while the address in `postgres.url` moves between a real primary and its standby.

use std::fs;

use ampora_test_kit::postgres::{Listen, MovingAddress, Server, Version};
use ampora_test_kit::{Agent, Node, eventually, source};

use super::setup::{postgres_setting, wait_for_export};
use crate::AMPORA;

const DATABASE: &str = MovingAddress::DATABASE;

/// Waits until the guide's query for unhealthy agents names exactly this one.
fn wait_for_unhealthy(server: &Server, agent: &Agent) {
    let guide = fs::read_to_string(source("docs/guides/history.md")).unwrap();
    let query = guide.split("-- agents that are unhealthy now\n").nth(1).unwrap().split(';').next().unwrap();
    eventually("the guide's query names the unhealthy agent", || {
        let rows = server.sql(DATABASE, query);
        let is_right = rows.lines().count() == 1 && rows.contains(&agent.uid.to_string()) && !rows.starts_with('|');
        is_right.then_some(()).ok_or(rows)
    });
}

fn connect(node: &Node) -> Agent {
    let mut agent = Agent::new("edge");
    agent.labels.push(("host.name".to_owned(), format!("host-{}", agent.uid)));
    agent.connect(node.opamp_addr);
    agent.hello();
    agent
}

#[test]
fn the_latest_state_is_right_and_the_gap_is_shown_after_a_failover_that_loses_commits() {
    let primary = Server::start(Version::Distribution, Listen::Socket, &[]);
    let address = MovingAddress::of(&primary);
    let node = AMPORA.start(&[&postgres_setting(&address.url)]);
    wait_for_export(&node);
    let [mut healed, mut leaving] = [(); 2].map(|()| connect(&node));
    healed.report_unhealthy("broken at first");
    wait_for_unhealthy(&primary, &healed);
    let standby = primary.replica(Listen::Socket);
    standby.stop();

    // Only the primary gets these events.
    leaving.report_unhealthy("about to leave");
    leaving.leave();
    healed.report_healthy();
    let mut broken = connect(&node);
    broken.report_unhealthy("an error with \0 in it");
    wait_for_unhealthy(&primary, &broken);
    eventually("the spool is trimmed", || node.metric("ampora_history_spool_bytes") == 0.0);
    primary.kill();
    let printed = node.try_run(&["timeline", "--agent", &broken.uid.to_string(), "--kind", "agent"]).printed();
    assert!(printed.contains("Postgres has not answered") && !printed.contains("there are no such"), "{printed}");

    standby.start_again();
    standby.promote();
    address.move_to(&standby);
    wait_for_unhealthy(&standby, &broken);
    let page = node.until(&format!("{}/history", broken.path()), "a gap", |page| {
        page["coverage"]["gaps"][0]["reason"] == "database_went_back"
    });
    assert!(page["complete"] == false && page["coverage"]["gaps"][0]["since"].is_string(), "{page}");
    let past = node.get("/agents?at=2100-01-01T00:00:00Z");
    for item in past["items"].as_array().unwrap() {
        let has_left = item["instance_uid"] == leaving.uid.to_string();
        assert_eq!(item["state"] == "disconnected", has_left, "{past}");
    }

    // The original primary lacks what has happened since.
    broken.report_healthy();
    healed.report_unhealthy("broken again");
    wait_for_unhealthy(&standby, &healed);
    eventually("the spool is trimmed", || node.metric("ampora_history_spool_bytes") == 0.0);
    standby.kill();
    primary.start_again();
    address.move_to(&primary);
    wait_for_unhealthy(&primary, &healed);
    wait_for_export(&node);
}

mod nightly {
    use super::*;
    use crate::history::setup::wait_for_degraded;

    fn empty_database(server: &Server) {
        server.sql("template1", &format!("DROP DATABASE {DATABASE} WITH (FORCE)"));
        server.sql("template1", &format!("CREATE DATABASE {DATABASE}"));
    }

    #[test]
    fn a_switchover_loses_nothing_even_if_the_address_first_leads_to_a_standby() {
        let primary = Server::start(Version::Distribution, Listen::Socket, &[]);
        let address = MovingAddress::of(&primary);
        let node = AMPORA.start(&[&postgres_setting(&address.url)]);
        wait_for_export(&node);
        let mut agent = connect(&node);
        let [standby, other_standby] = [(); 2].map(|()| primary.replica(Listen::Socket));
        address.move_to(&other_standby);
        primary.stop();
        standby.promote();
        agent.report_unhealthy("during the switchover");
        wait_for_degraded(&node, &["standby"]);
        address.move_to(&standby);
        wait_for_unhealthy(&standby, &agent);
        wait_for_export(&node);
        assert_eq!(node.get(&format!("{}/history", agent.path()))["complete"], true);
    }

    #[test]
    fn a_database_that_went_back_while_the_node_was_down_leaves_a_gap() {
        let primary = Server::start(Version::Distribution, Listen::Socket, &[]);
        let address = MovingAddress::of(&primary);
        let mut cluster = AMPORA.cluster_of_one(&[&postgres_setting(&address.url)]);
        wait_for_export(&cluster[1]);
        let standby = primary.replica(Listen::Socket);
        standby.stop();
        let mut agent = connect(&cluster[1]);
        agent.report_unhealthy("only the primary knows this");
        wait_for_unhealthy(&primary, &agent);
        let history = format!("{}/history", agent.path());

        // A run that exports nothing finds no gap, and keeps the mark of the run before it.
        cluster.stop(1);
        cluster.start_again(1);
        wait_for_export(&cluster[1]);
        assert_eq!(cluster[1].get(&history)["complete"], true);
        cluster.stop(1);

        primary.kill();
        standby.start_again();
        standby.promote();
        address.move_to(&standby);
        cluster.start_again(1);
        let page =
            cluster[1].until(&history, "a gap", |page| page["coverage"]["gaps"][0]["reason"] == "database_went_back");
        assert!(page["coverage"]["gaps"][0]["events"].is_null(), "a part of the number is not the number: {page}");
    }

    #[test]
    fn a_dump_can_be_restored_twice_while_the_node_runs() {
        let server = Server::start(Version::Distribution, Listen::Socket, &[]);
        let node = AMPORA.start(&[&postgres_setting(&server.url(DATABASE))]);
        wait_for_export(&node);
        let [mut healed, mut broken] = [(); 2].map(|()| connect(&node));
        healed.report_unhealthy("in the dump");
        wait_for_unhealthy(&server, &healed);
        let [tables, rows, indexes] = ["pre-data", "data", "post-data"].map(|section| {
            let file = node.home().join(format!("{section}.sql"));
            server.dump_section(DATABASE, section, &file);
            file
        });
        healed.report_healthy();
        broken.report_unhealthy("after the dump");
        wait_for_unhealthy(&server, &broken);
        eventually("the spool is trimmed", || node.metric("ampora_history_spool_bytes") == 0.0);

        // The second restore loses only corrections, so it causes no further gap.
        for _ in 0..2 {
            empty_database(&server);
            wait_for_degraded(&node, &["has lost its tables"]);
            server.run_file(DATABASE, &tables);
            server.run_file(DATABASE, &rows);
            wait_for_degraded(&node, &["a dump is being restored"]);
            let printed = node.try_run(&["agents", "list", "--at", "1s"]).printed();
            assert!(printed.contains("Postgres is being restored"), "{printed}");
            server.run_file(DATABASE, &indexes);
            wait_for_unhealthy(&server, &broken);
            healed.listen();
            broken.listen();
        }
    }

    #[test]
    fn a_restarted_node_leaves_an_emptied_database_alone_until_a_person_migrates_it() {
        let server = Server::start(Version::Distribution, Listen::Socket, &[]);
        let setting = postgres_setting(&server.url(DATABASE));
        let mut cluster = AMPORA.cluster_of_one(&[&setting]);
        wait_for_export(&cluster[1]);
        cluster.stop(1);
        empty_database(&server);
        cluster.start_again(1);
        wait_for_degraded(&cluster[1], &["has lost its tables"]);
        AMPORA.run(&cluster.home_of(1), &["cluster", "migrate", "--set", &setting]).succeeded();
        wait_for_export(&cluster[1]);
    }

    #[test]
    fn an_agent_that_does_not_return_to_a_restored_disk_is_disconnected() {
        let server = Server::start(Version::Distribution, Listen::Socket, &[]);
        let mut cluster = AMPORA.cluster_of_one(&[&postgres_setting(&server.url(DATABASE))]);
        wait_for_export(&cluster[1]);
        let copy = cluster.snapshot(1);
        let mut agents = [(); 3].map(|()| connect(&cluster[1]));
        agents[0].report_unhealthy("before the restore");
        agents[2].report_healthy();
        wait_for_unhealthy(&server, &agents[0]);
        cluster.kill(1);
        cluster.restore_disk(1, &copy);
        cluster.start_again(1);
        // Its new session has a lower fence than the one that Postgres knows.
        agents[2].connect(cluster[1].opamp_addr);
        agents[2].hello();
        agents[2].report_unhealthy("after the restore");
        wait_for_unhealthy(&server, &agents[2]);
    }
}
