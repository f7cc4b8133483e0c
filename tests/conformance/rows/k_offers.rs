//! K. Special cases of configuration offers: agents without a configuration, agents that ignore offers, hashes from
//! other servers, and permissions.

use ampora_proto::wire::RemoteConfigStatuses::{Applied, Failed, Unset};
use serde_json::json;

use crate::agent::{Agent, BOTH};
use crate::messages;
use crate::row::{Row, row};
use crate::server;

pub(crate) const ROWS: &[Row] = &[
    row!(
        135,
        "derived",
        "If no configuration is assigned, nothing is sent, in particular no empty configuration.",
        c_135_nothing_assigned
    ),
    row!(
        138,
        "may",
        "If a new description changes the desired configuration, the same reply contains the offer.",
        c_138_new_description_changes_the_offer
    ),
    row!(139, "derived", "An agent that ignores an offer does not receive it repeatedly.", c_139_ignored_offer),
    row!(
        140,
        "derived",
        "An unknown hash is answered with the desired configuration, if there is one.",
        c_140_foreign_hash
    ),
    row!(
        141,
        "derived",
        "The reply that requests the full state may also contain an offer.",
        c_141_offer_with_full_state_request
    ),
    row!(
        142,
        "derived",
        "Configurations are validated, and only authorized users can assign them.",
        c_142_assignments_are_validated_and_authorized
    ),
];

fn c_135_nothing_assigned() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.report(&[3; 32], Applied);
        assert!(agent.send_heartbeats(3).iter().all(|message| message.remote_config.is_none()));
        server.assign_yaml(&agent.label, "a: 1\n");
        agent.apply_offer();
        server.put_group_with(&agent.label, &json!({"configuration": null}));
        server.wait_for_agent("the unassignment", agent.uid, |agent| agent["config"]["desired_hash"].is_null());
        let full = agent.full();
        agent.request(&full);
        agent.report(b"", Unset);
        agent.send_heartbeats(5);
        assert_eq!(agent.offers_seen, 1, "{via:?}: nothing is sent without an assignment");
        // an empty configuration is an explicit assignment
        let hash = server.assign_files(&agent.label, &[]);
        let offer = agent.offer();
        assert_eq!(offer.config_hash, hash);
        assert!(offer.config.expect("a map").config_map.is_empty());
    }
}

fn c_138_new_description_changes_the_offer() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let label = messages::name();
        let hash = server.assign_yaml(&label, "a: 1\n");
        let reply = agent.send_part(|message| {
            message.agent_description = Some(messages::description(&[("conf", &label)]));
        });
        let offer = reply.remote_config.expect("the offer in the same reply");
        assert_eq!(offer.config_hash, hash, "{via:?}");
    }
}

fn c_139_ignored_offer() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        server.assign_yaml(&agent.label, "a: 1\n");
        agent.offer();
        agent.send_heartbeats(30);
        for _ in 0..3 {
            agent.report(b"", Unset);
        }
        assert_eq!(agent.offers_seen, 1, "{via:?}: no second offer within a minute");
    }
}

fn c_140_foreign_hash() {
    let server = server::shared();
    for via in BOTH {
        for foreign in [&[9; 32][..], &[1], b"another server's 40-byte hash 0123456789"] {
            let mut agent = Agent::introduced(&server, via);
            let reply = agent.report(foreign, Applied);
            assert_eq!((reply.error_response, reply.remote_config), (None, None));
            let hash = server.assign_yaml(&agent.label, "a: 1\n");
            assert_eq!(agent.offer().config_hash, hash);
            agent.report(&hash, Failed);
        }
    }
}

fn c_141_offer_with_full_state_request() {
    let server = server::shared();
    for via in BOTH {
        let label = messages::name();
        let hash = server.assign_yaml(&label, "a: 1\n");
        let mut agent = Agent::with_uid(&server, via, messages::uid(), label.clone());
        agent.sequence = 17;
        // the report is incomplete: the agent announces health reports but has sent none
        let reply = agent.send_part(|message| {
            message.agent_description = Some(messages::description(&[("conf", &label)]));
        });
        assert!(messages::requests_full_state(&reply), "{via:?}");
        assert_eq!(agent.offer().config_hash, hash, "the request for the full state does not delay the offer");
        let full = agent.full();
        let reply = agent.request(&full);
        assert_eq!((reply.flags, reply.error_response), (0, None));
    }
}

fn c_142_assignments_are_validated_and_authorized() {
    let server = server::shared();
    for (method, path) in [
        ("PUT", "/api/v1/groups/x"),
        ("POST", "/api/v1/configurations/x/versions"),
        ("POST", "/api/v1/dispatches"),
        ("GET", "/api/v1/configurations"),
    ] {
        assert_eq!(server.request_anonymously(method, path).status, 401, "{method} {path}");
    }
    let broken = json!({"files": [{"name": "", "content_type": "text/yaml", "body": "a: [1\nb: 2\n"}]});
    let problem = server.post("/configurations/broken/versions", &broken).expect_status(422);
    assert!(problem["errors"][0]["line"].is_u64(), "{problem}");
    let problem = server.post("/configurations/empty/versions", &json!({"files": []}));
    assert_eq!(problem.status, 422, "an empty file list is an error: {problem}");
    let body = json!({"selector": "env in (", "configuration": null});
    server.put("/groups/broken", &body).expect_status(422);
    let body = json!({"selector": "*", "configuration": {"name": "nowhere"}});
    let problem = server.put("/groups/broken", &body).expect_status(404);
    assert_eq!(problem["code"], "configuration_not_found");
}
