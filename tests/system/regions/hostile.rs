//! Tests a cluster against a fake remote cluster (a region) that claims a later version and sends invalid or oversized
//! responses.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use ampora_api_types::problem::Code;
use ampora_base::config::Secret;
use ampora_base::net::{HttpLimits, HttpVersion, serve_http};
use ampora_base::tasks::Tasks;
use ampora_cluster::peer::{KeyHash, NodeKey, PeerListener, RegionHandler, RegionStream, TrustedKeys};
use ampora_cluster::token::DecodedJoinToken;
use ampora_test_kit::{Cluster, TIMEOUT};
use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::json;

use super::{add_region, assert_refused};
use crate::AMPORA;
use crate::peer::node::{LISTENER_LOCK, TestHandler};

/// Accepts any key. The query parameter `text` selects the response.
struct HostileRegion {
    contact: String,
    /// A valid page with one group.
    page: String,
}

impl RegionHandler for HostileRegion {
    fn trusts(&self, _: &KeyHash) -> bool {
        true
    }

    fn serve(&self, stream: RegionStream, _: KeyHash, _: SocketAddr) -> BoxFuture<'static, ()> {
        let (contact, page) = (self.contact.clone(), self.page.clone());
        let limits = HttpLimits {
            head_timeout: TIMEOUT,
            head_bytes: 8192,
            idle_timeout: TIMEOUT,
            write_timeout: TIMEOUT,
            listener: "test",
        };
        let handler = move |request| respond(request, contact.clone(), page.clone());
        Box::pin(async move { drop(serve_http(stream, HttpVersion::Http2, handler, limits, &Tasks::new()).await) })
    }
}

async fn respond(request: Request<Incoming>, contact: String, page: String) -> Response<Body> {
    let (head, body) = request.into_parts();
    drop(body.collect().await);
    let chunks = |chunk: Bytes, times| stream::repeat(Ok::<_, Infallible>(chunk)).take(times);
    let gigabyte = || Body::from_stream(chunks(vec![b' '; 1 << 16].into(), 1 << 14));
    let response = Response::builder();
    let response = match head.uri.query().and_then(|query| query.split("text=").nth(1)) {
        None => response.body(contact.into()),
        Some("short") => response.header("content-length", 500).body(Body::from_stream(chunks(page.into(), 1))),
        Some("long") => response.header("content-length", 5).body(Body::from_stream(chunks(page.into(), 1))),
        Some("declared") => response.header("content-length", 1 << 30).body(gigabyte()),
        Some("undeclared") => response.body(gigabyte()),
        Some("redirect") => response.status(307).header("location", "/api/v1/groups?text=valid").body(Body::empty()),
        Some("endless") => response.body(Body::from_stream(chunks(page.into(), 1).chain(stream::pending()))),
        Some("garbage") => response.body("<html>".into()),
        Some("mistyped") => response.body(page.replace("\"priority\":0", "\"priority\":[]").into()),
        Some(_) => response.body(page.into()),
    };
    response.unwrap()
}

#[test]
fn invalid_or_oversized_responses_from_a_region_are_rejected_with_a_reason() {
    let _guard = LISTENER_LOCK.blocking_lock();
    let (us, runtime) = (AMPORA.cluster_of_one(&[]), tokio::runtime::Runtime::new().unwrap());
    let (key, trust, tasks) = (NodeKey::from_join_secret(&[1; 32]).unwrap(), TrustedKeys::new(), Tasks::new());
    let opening = PeerListener::open(([127, 0, 0, 1], 0).into(), &key, trust.clone(), Arc::new(TestHandler), &tasks);
    let address = runtime.block_on(opening).unwrap().to_string();
    let contact = json!({
        "invited": "us", "grant": "read", "version": "0.3.0", "new": 1,
        "roster": {"cluster_id": "7", "index": 1, "keys": [hex::encode(key.key_hash())], "addresses": [address], "new": 1},
        "summary": {"agents": {}, "rollouts": {}, "cluster": {"quorum": true, "nodes": 1, "live": 1}, "new": 1},
    });
    us[1].put_group("sample");
    let mut group = us[1].get("/groups/sample");
    group["new"] = "field".into();
    let page = json!({"items": [group], "positions": [["67", "t"]], "new": 1}).to_string();
    let handler: Arc<dyn RegionHandler> = Arc::new(HostileRegion { contact: contact.to_string(), page });
    trust.set_region_handler(&handler);
    let token = |key| {
        DecodedJoinToken {
            cluster: 7,
            addresses: vec![address.as_str().into()],
            keys: vec![key],
            secret: Secret::new([2; 32]),
        }
        .encode_invitation()
    };
    assert_refused(us[1].try_call(&add_region("eu", &token([0; 32]))), Code::RegionUnreachable, "has an unknown key");
    assert_eq!(us[1].call(&add_region("eu", &token(key.key_hash()))).version.as_deref(), Some("0.3.0"));
    check_invalid_responses_are_omitted(&us);
}

fn check_invalid_responses_are_omitted(us: &Cluster) {
    us[1].until("/agents/counts?region=eu&text=undeclared", "the limit", |counts| {
        counts["incomplete"][0]["reason"] == "its answer exceeds 512 KiB"
    });
    for (text, reason) in [
        ("short", "wrong length"),
        ("long", "wrong length"),
        ("declared", "exceeds 8192 KiB"),
        ("redirect", "redirects are not followed"),
        ("endless", "no complete answer within 2 s"),
        ("garbage", "not valid"),
        ("mistyped", "not valid"),
    ] {
        us[1].put_group(text);
        us[1].until(&format!("/groups?region=*&text={text}"), reason, |list| {
            assert!(list["items"].as_array().unwrap().iter().map(|group| &group["region"]).eq(["us"]), "{list}");
            list["incomplete"][0]["reason"].as_str().unwrap().contains(reason)
        });
    }
    let valid = us[1].until("/groups?region=eu&text=valid", "a complete list", |list| list["incomplete"][0].is_null());
    let [group] = &valid["items"].as_array().unwrap()[..] else { panic!("{valid}") };
    assert_eq!([&group["name"], &group["new"], &group["region"]], ["sample", "field", "eu"]);
    assert!(us[1].metric("ampora_region_request_duration_seconds_count{region=\"eu\",outcome=\"invalid\"}") >= 5.0);
}
