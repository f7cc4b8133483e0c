//! Tests that a cluster enforces the grant (`read` or `rollouts`) with which it has invited another cluster.
//!
//! The test calls every route directly with the invited cluster's key, bypassing the checks of that cluster's own API.

use std::sync::Arc;

use ampora_api_types::regions::NewInvitation;
use ampora_api_types::rollouts::LIST_ROLLOUTS;
use ampora_cluster::peer::NodeKey;
use ampora_cluster::token::DecodedJoinToken;
use ampora_fleet::records::Roster;
use ampora_regions::{CallError, Link};
use ampora_test_kit::{Cluster, TIMEOUT, requests};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{actions_of, agents, invite};
use crate::AMPORA;

const READABLE: [&str; 17] = [
    "/agents",
    "/agents/counts",
    "/agents/suggestions",
    "/agents/{uid}",
    "/agents/{uid}/components",
    "/agents/{uid}/desired-config",
    "/agents/{uid}/effective-config",
    "/agents/{uid}/flow",
    "/agents/{uid}/health",
    "/events",
    "/flow",
    "/groups",
    "/groups/{name}",
    "/groups/{name}/combinations",
    "/rollouts",
    "/rollouts/{id}",
    "/summary",
];

/// A malicious cluster that sends arbitrary requests, and adds the host's admin token to them.
struct Intruder<'a> {
    host: &'a Cluster,
    runtime: &'a Runtime,
    name: &'static str,
    link: Link,
}

impl<'a> Intruder<'a> {
    /// Accepts an invitation. Returns two callers: one with the token's key, and one with the registered node key.
    fn invited(host: &'a Cluster, runtime: &'a Runtime, name: &'static str) -> [Self; 2] {
        let invitation = NewInvitation { grant: Some(name.into()), ..requests::invitation(name) };
        let token = DecodedJoinToken::decode_invitation(&invite(host, &invitation)).unwrap();
        let node_key = NodeKey::from_join_secret(&ampora_base::entropy::bytes()).unwrap();
        let roster =
            json!({"cluster_id": "7", "index": 1, "keys": [hex::encode(node_key.key_hash())], "addresses": []});
        let callers = [token.derive_holder_key().unwrap(), node_key].map(|key| {
            let roster = Roster {
                lineage: token.cluster,
                index: 0,
                keys: token.keys.clone(),
                addresses: token.addresses.clone(),
            };
            Self { host, runtime, name, link: Link::new("eu".into(), Arc::new(key), roster) }
        });
        assert_eq!(callers[0].call("post", "/region/v1/accept", &json!({"region": "eu", "roster": roster})), "ok");
        callers
    }

    /// Returns `ok` or the code of the refusal.
    fn call(&self, method: &str, path: &str, body: &Value) -> String {
        let request = http::Request::builder()
            .method(&*method.to_uppercase())
            .uri(format!("https://localhost{path}"))
            .header("ampora-region", self.name)
            .header("ampora-operator", "eve")
            .header("authorization", format!("Bearer {}", self.host[1].token))
            .header("content-type", "application/json");
        let body = if body.is_null() { String::new() } else { body.to_string() };
        match self.runtime.block_on(self.link.call(request.body(body.into()).unwrap(), TIMEOUT, 0)) {
            Ok(_) | Err(CallError::TooLarge(_)) => "ok".to_owned(),
            Err(CallError::Refused { code, .. }) => code,
            Err(CallError::KeyRefused) => "unauthenticated".to_owned(),
            Err(error) => panic!("{method} {path}: {error}"),
        }
    }
}

#[test]
fn every_route_is_denied_unless_the_grant_lists_it() {
    let (eu, runtime) = (AMPORA.cluster_of_one(&[]), Runtime::new().unwrap());
    let uid = agents(&eu, &["edge"])[0].uid.to_string();
    eu[1].assign("edge", "a: 1");
    let rollout = eu[1].read(&LIST_ROLLOUTS.call()).items.remove(0).id;
    let [token_holder, mut reader] = Intruder::invited(&eu, &runtime, "read");
    let [_, writer] = Intruder::invited(&eu, &runtime, "rollouts");
    let document = eu[1].get("/openapi.json");
    let paths = document["paths"].as_object().unwrap();
    assert!(paths.len() > 50);
    for (route, operations) in paths {
        let path =
            route.replace("{uid}", &uid).replace("{id}", &rollout).replace("{name}", "edge").replace(['{', '}'], "");
        for method in operations.as_object().unwrap().keys() {
            let codes = [&token_holder, &reader, &writer].map(|caller| caller.call(method, &path, &Value::Null));
            let expected = match (&**method, route.trim_start_matches("/api/v1")) {
                ("get", "/agents/{uid}/components") => ["not_reported"; 2],
                ("get", route) if READABLE.contains(&route) => ["ok"; 2],
                ("get", _) => ["region_forbidden"; 2],
                _ => ["region_read_only", "region_forbidden"],
            };
            assert_eq!(codes, ["unauthenticated", expected[0], expected[1]], "{method} {route}");
        }
    }
    assert_eq!(reader.call("post", "/region/v1/rollouts", &Value::Null), "region_read_only");
    assert_eq!(writer.call("get", "/api/v1/agents?region=*", &Value::Null), "region_forbidden");
    assert_eq!(writer.call("get", "/api/v1/agents?filter=password%3D~a*", &Value::Null), "forbidden");
    let restored = json!({"cluster_id": "8", "index": 2, "keys": ["0".repeat(64)], "addresses": []});
    assert_eq!(reader.call("post", "/region/v1/contact", &restored), "unauthenticated");
    assert_eq!(actions_of(&eu, "eve@read"), "region.accept");
    reader.name = "rollouts";
    assert_eq!(reader.call("get", "/api/v1/agents", &Value::Null), "unauthenticated");
}
