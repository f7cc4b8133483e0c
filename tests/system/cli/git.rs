//! Tests `ampora apply` when it runs unattended: its holds, its reports, and the folders of several teams.

use std::fs;

use ampora_test_kit::{Agent, Node, Output};
use serde_json::Value;
use tempfile::TempDir;

use super::directory::apply;
use super::{assert_contains, run_line, run_with_input};
use crate::AMPORA;

const BINDING: &str = "{role: operator, issuer: 'https://ci.example', audience: a, claims: {id: '7'}}";

/// A node, and the checkout and secrets of its source `git`.
struct Site {
    node: Node,
    files: TempDir,
}

impl Site {
    /// Applies the groups `prod`, `pay` and `web`. The last two belong to teams. Each has a configuration of its name.
    fn new() -> Self {
        let site = Self { node: AMPORA.start(&[]), files: TempDir::new().unwrap() };
        for (name, folder) in [("prod", "git"), ("pay", "git/teams/pay"), ("web", "git/teams/web")] {
            let group = format!("{{selector: conf={name}, configuration: {{name: {name}}}, plan: all-at-once}}");
            site.write(&format!("{folder}/groups/{name}.yaml"), &group);
            site.write(&format!("{folder}/configurations/{name}.yaml"), "key: ${ampora:secret.key}");
        }
        for team in ["pay", "web"] {
            site.write(&format!("git/teams/{team}.yaml"), "description: A team");
            site.write(&format!("secrets/{team}/key"), "first value");
        }
        site.write("secrets/key", "first value");
        site.apply().succeeded();
        site
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.files.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn empty(&self, folder: &str) {
        let path = self.files.path().join(folder);
        fs::remove_dir_all(&path).unwrap();
        fs::create_dir(path).unwrap();
    }

    fn apply(&self) -> Output {
        self.apply_with("--prune")
    }

    fn apply_with(&self, options: &str) -> Output {
        let root = self.files.path();
        apply(&self.node, root.join("git"), &format!("--source git {options} --secrets {}/secrets", root.display()))
    }

    fn group(&self, name: &str) -> Value {
        self.node.get(&format!("/groups/{name}"))
    }

    fn version_in(&self, group: &str) -> Value {
        self.group(group)["configuration"]["version"].take()
    }

    fn state(&self) -> Value {
        self.group("prod")["source"]["state"].take()
    }
}

#[test]
fn a_renewed_secret_goes_out_on_the_files_that_run_after_a_rollback() {
    let site = Site::new();
    site.write("git/configurations/prod.yaml", "wrong: ${ampora:secret.key}");
    site.apply().succeeded();
    site.node.run(&["rollouts", "rollback", "prod", "--to-revision", "1"]);
    site.write("secrets/key", "second value");
    assert_contains(&site.apply().succeeded(), &["skip group prod", "was rolled back"]);
    let mut agent = Agent::connected("prod", site.node.opamp_addr);
    let offer = ampora_test_kit::eventually("an offer", || {
        agent.listen();
        agent.offers.last().map(|offer| format!("{offer:?}"))
    });
    assert!(offer.contains("second value") && !offer.contains("wrong"), "{offer}");
    assert_eq!(site.state(), "held");

    site.node.run(&["rollouts", "retry", "prod"]);
    site.apply().succeeded();
    assert_eq!((site.version_in("prod"), site.state()), (2.into(), "in_sync".into()));
}

#[test]
fn a_deleted_binding_and_a_replaced_secret_stay_as_a_person_has_left_them() {
    let site = Site::new();
    site.write("git/role-bindings/ci.yaml", BINDING);
    site.apply().succeeded();
    assert!(site.node.delete("/role-bindings/ci").is_success());
    run_with_input(&site.node, &["secrets", "put", "key"], "value by hand").succeeded();
    site.write("git/role-bindings/ci.yaml", &BINDING.replace("operator", "viewer"));
    assert_contains(&site.apply().succeeded(), &["skip role binding ci", "skip secret key"]);
    assert_contains(&run_line(&site.node, "admin sources list").succeeded(), &["deleted by hand", "replaced by hand"]);
    assert!(site.node.get("/role-bindings")["items"][0].is_null());
    assert_eq!((site.node.get("/secrets/key")["version"].take(), site.state()), (2.into(), "held".into()));
}

#[test]
fn a_source_shows_why_it_fails_and_can_be_suspended() {
    let site = Site::new();
    for (path, text, error) in [
        ("git/groups/lab.yaml", "{selector: a=b, configuration: {name: egde}}", "egde"),
        ("git/groups/lab.yaml", "selektor: a=b", "lab.yaml:1"),
        ("git/groups/lab.yaml", "{selector: a=b, variables: hunter22}", "expected a map"),
        ("secrets/other", "", "secrets/other cannot be a secret"),
        ("secrets/other", "<no value>", "a template writes"),
    ] {
        site.write(path, text);
        assert!(site.apply().printed().contains(error), "{error}");
        assert_eq!(site.state(), "failing");
        assert_contains(&run_line(&site.node, "admin sources list").succeeded(), &["failing", error]);
        assert!(!site.node.get("/sources").to_string().contains("hunter22"));
        fs::remove_file(site.files.path().join(path)).unwrap();
    }
    run_line(&site.node, "admin sources suspend git").succeeded();
    run_line(&site.node, "groups put prod --priority 7 --comment outage").succeeded();
    assert_contains(&site.apply().failed(1), &["source_suspended"]);
    assert_eq!((site.group("prod")["priority"].take(), site.state()), (7.into(), "suspended".into()));
    run_line(&site.node, "admin sources resume git").succeeded();
    site.apply().succeeded();
    assert_eq!((site.group("prod")["priority"].take(), site.state()), (0.into(), "in_sync".into()));
}

#[test]
fn a_team_that_needs_approval_holds_up_no_other() {
    let site = Site::new();
    run_line(&site.node, "groups put pay --team pay --approval always --comment ours").succeeded();
    for version in 2..=3 {
        site.write("git/teams/web/configurations/web.yaml", &format!("a: {version}"));
        assert_contains(&site.apply().printed(), &["waits for approval"]);
        assert_eq!(site.version_in("web"), version);
    }
    let requests = site.node.get("/change-requests")["items"].take();
    assert!(requests[0]["state"] == "open" && requests[1].is_null(), "{requests}");
}

#[test]
fn a_mistake_in_one_folder_holds_up_no_other_and_prunes_nothing() {
    let site = Site::new();
    let mistakes = [
        ("git/teams/pay/groups/lab.yaml", "{selector: a=b, configuration: {name: egde}}", "egde"),
        ("git/teams/pay/groups/lab.yaml", "{", "lab.yaml"),
        ("git/teams/pay/groups/web.yaml", "selector: a=b", "web"),
        ("git/teams/pay/groups/eu/lab.yaml", "selector: a=b", "only a configuration can be a folder"),
    ];
    for (version, (path, text, error)) in (2..).zip(mistakes) {
        site.write(path, text);
        site.write("git/teams/web/configurations/web.yaml", &format!("a: {version}"));
        let dry_run = site.apply_with("--prune --dry-run");
        assert_contains(&dry_run.printed(), &["update configuration web"]);
        assert_contains(&dry_run.failed(1), &["team pay", error]);
        assert_contains(&site.apply().failed(1), &["team pay", error]);
        assert_eq!(site.version_in("web"), version);
        assert_eq!(site.node.group_names(), ["pay", "prod", "web"]);
        fs::remove_file(site.files.path().join(path)).unwrap();
    }
}

#[test]
fn a_commit_that_moves_agents_between_folders_waits_as_a_whole() {
    let site = Site::new();
    let agent = Agent::connected("shared", site.node.opamp_addr);
    site.node.until_agent(agent.uid, "the agent is served", |view| view.owner_node.is_some());
    run_line(&site.node, &format!("agents label {} ampora.team=pay", agent.uid)).succeeded();
    site.write("git/groups/shared.yaml", "{selector: conf=shared, admitted_teams: [pay]}");
    site.apply().succeeded();
    fs::remove_file(site.files.path().join("git/groups/shared.yaml")).unwrap();
    for (version, text) in [(2, "{selector: conf=shared, configuration: {name: egde}}"), (3, "{")] {
        site.write("git/teams/pay/groups/own.yaml", text);
        site.write("git/teams/web/configurations/web.yaml", &format!("a: {version}"));
        site.apply().failed(1);
        assert_eq!(site.node.group_names(), ["pay", "prod", "shared", "web"]);
        assert_eq!(site.version_in("web"), version);
    }
    site.write("git/teams/pay/groups/own.yaml", "selector: conf=shared");
    assert_contains(&site.apply().succeeded(), &["create group own", "delete group shared", "applied 2 changes"]);
}

#[test]
fn an_empty_folder_prunes_nothing_unless_it_is_meant_to_be_empty() {
    let site = Site::new();
    site.write("git/policies/any.yaml", "{mode: deny, message: No., expression: 'true'}");
    site.apply().succeeded();
    site.empty("git/policies");
    site.empty("git/teams/pay");
    assert_contains(&site.apply().printed(), &["--prune in policies", "--prune in teams/pay", "nothing to change"]);
    site.write("git/policies/.gitkeep", "");
    fs::remove_dir(site.files.path().join("git/teams/pay")).unwrap();
    assert_contains(&site.apply().succeeded(), &["delete policy any", "delete group pay"]);
}

#[test]
fn the_notification_of_a_team_finds_its_url_among_the_secrets_of_that_team() {
    let site = Site::new();
    site.write("git/notifications/pager.yaml", "{team: pay, url: '${ampora:secret.pager-url}'}");
    site.write("secrets/pay/pager-url", "https://pager.example/hook");
    assert_contains(&site.apply().succeeded(), &["create notification pager", "applied 1 change"]);
}

#[test]
fn a_team_cannot_link_to_the_files_of_another() {
    let site = Site::new();
    let link = site.files.path().join("git/teams/pay/configurations/copy.yaml");
    std::os::unix::fs::symlink("../../web/configurations/web.yaml", link).unwrap();
    assert_contains(&site.apply().failed(1), &["the folder of another team"]);
}

#[test]
fn the_changes_that_do_not_wait_for_an_approval_are_named() {
    let site = Site::new();
    site.write("git/policies/any.yaml", "{expression: 'true', message: No., mode: deny}");
    site.apply().succeeded();
    run_line(&site.node, "groups put prod --approval always --comment ours").succeeded();
    fs::remove_dir_all(site.files.path().join("git/policies")).unwrap();
    let printed = site.apply().printed();
    assert_contains(&printed, &["needs no approval: delete policy any", "waits for approval"]);
    assert!(!printed.contains("nothing was changed") && !printed.contains("no approval: update group"), "{printed}");
}

#[test]
fn a_group_with_the_name_of_another_teams_is_refused_for_that_reason() {
    let site = Site::new();
    site.write("secrets/pay/own", "another value");
    site.write("git/teams/pay/configurations/pay.yaml", "key: ${ampora:secret.own}");
    site.write("git/teams/pay/groups/web.yaml", "{selector: a=b, configuration: {name: pay}}");
    assert_contains(&site.apply().failed(1), &["team pay", "web exists outside this team"]);
}
