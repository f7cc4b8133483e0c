//! D. Compression of HTTP requests and responses.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use prost::Message;

use crate::agent::{Agent, PROTOBUF, Via, read, read_body};
use crate::http::{self, Response};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(39, "MUST", "Requests may be compressed with gzip, as stated by `Content-Encoding`.", c_039_request_encodings),
    row!(40, "derived", "Other encodings are answered with 415.", c_040_unsupported_encodings),
    row!(41, "derived", "Invalid gzip is answered with 400 and ignored.", c_041_broken_gzip),
    row!(42, "SHOULD", "Responses are compressed only if the client permits it.", c_042_response_compression),
    row!(
        43,
        "derived",
        "`Accept-Encoding` is parsed case-insensitively, with weights, and across several header lines.",
        c_043_accept_encoding
    ),
];

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).expect("compression succeeds");
    encoder.finish().expect("compression succeeds")
}

fn post(server: &Server, headers: &[(&str, &str)], body: &[u8]) -> Response {
    let headers = [&[PROTOBUF], headers].concat();
    http::once(server.opamp_addr, "POST", Server::PATH, &headers, body)
}

fn c_039_request_encodings() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    for encoding in [None, Some("identity"), Some("gzip"), Some("GZIP"), Some("x-gzip")] {
        let plain = agent.message().encode_to_vec();
        let is_gzip = encoding.is_some_and(|name| name.to_lowercase().contains("gzip"));
        let body = if is_gzip { gzip(&plain) } else { plain };
        let headers: Vec<_> = encoding.iter().map(|name| ("Content-Encoding", *name)).collect();
        let reply = read(&post(&server, &headers, &body));
        assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..], "{encoding:?}");
        assert_eq!((reply.error_response, reply.flags), (None, 0));
    }
}

fn c_040_unsupported_encodings() {
    let server = server::shared();
    let before = server.rejected_count("malformed");
    let uid = messages::uid();
    for encoding in ["br", "deflate", "zstd", "gzip, br", "nonsense"] {
        let body = gzip(&messages::bare(uid, 0).encode_to_vec());
        let response = post(&server, &[("Content-Encoding", encoding)], &body);
        assert_eq!(response.status, 415, "{encoding}");
    }
    assert!(!server.has_agent(uid));
    assert!(server.rejected_count("malformed") >= before + 5.0, "each request is counted");
}

fn c_041_broken_gzip() {
    let server = server::shared();
    let before = server.rejected_count("malformed");
    let uid = messages::uid();
    let mut message = messages::bare(uid, 0);
    message.agent_description = Some(messages::description(&[("some", "text that is long enough to be cut")]));
    let complete = gzip(&message.encode_to_vec());
    let truncated = &complete[..complete.len() / 2];
    let without_trailer = &complete[..complete.len() - 4];
    let mut damaged = complete.clone();
    let at = damaged.len() - 6;
    damaged[at] ^= 0xFF;
    let junk = [&complete[..10], b"this is not deflate".as_slice()].concat();
    for body in [truncated, without_trailer, &damaged, &junk, b"not gzip at all", b""] {
        let response = post(&server, &[("Content-Encoding", "gzip")], body);
        assert_eq!(response.status, 400, "{body:?}");
    }
    assert!(!server.has_agent(uid), "state is unchanged");
    assert!(server.rejected_count("malformed") >= before + 6.0, "each request is counted");
}

/// Returns whether the response to a poll is compressed. Also checks that the reply can be decoded.
fn is_response_compressed(server: &Server, accept: &[&str]) -> bool {
    let uid = messages::uid();
    let headers: Vec<_> = accept.iter().map(|value| ("Accept-Encoding", *value)).collect();
    let response = post(server, &headers, &messages::bare(uid, 0).encode_to_vec());
    assert_eq!(response.status, 200);
    let encoding = response.header("content-encoding").map(str::to_owned);
    let body = match encoding.as_deref() {
        None | Some("identity") => response.body,
        Some("gzip") => {
            let mut body = Vec::new();
            GzDecoder::new(&response.body[..]).read_to_end(&mut body).unwrap();
            body
        }
        Some(other) => panic!("{other} was not asked for"),
    };
    assert_eq!(read_body(&body).instance_uid, uid.as_bytes()[..]);
    encoding.as_deref() == Some("gzip")
}

fn c_042_response_compression() {
    let server = server::shared();
    // small replies may stay uncompressed, so this test uses an offer
    let mut agent = Agent::introduced(&server, Via::Http);
    let hash = server.assign_files(&agent.label, &[("", "text/plain", &[b'#'; 50_000])]);
    agent.wait_for_desired(&hash);
    let response = crate::deadline::until("an offer", || {
        let body = agent.message().encode_to_vec();
        let response = post(&server, &[("Accept-Encoding", "gzip")], &body);
        (response.body.len() > 100).then_some(response)
    });
    assert_eq!(response.header("content-encoding"), Some("gzip"));
    assert!(response.body.len() < 5000, "{}", response.body.len());
    let mut body = Vec::new();
    GzDecoder::new(&response.body[..]).read_to_end(&mut body).unwrap();
    assert_eq!(read_body(&body).remote_config.expect("the offer").config_hash, hash);
    assert!(!is_response_compressed(&server, &[]), "without the header, nothing is compressed");
    assert!(!is_response_compressed(&server, &["gzip;q=0"]), "the client refuses gzip with q=0");
    assert!(!is_response_compressed(&server, &["identity"]));
}

fn c_043_accept_encoding() {
    let server = server::shared();
    for refusing in [
        &["gzip;q=0"][..],
        &["gzip; q=0.0"],
        &["GZIP;Q=0"],
        &["*;q=0"],
        &["br, deflate"],
        &["gzip;q=0, *"],
        &["*, gzip;q=0"],
        &["deflate", "gzip;q=0.000"],
        &["gzipped"],
        &[""],
    ] {
        assert!(!is_response_compressed(&server, refusing), "{refusing:?}");
    }
    // all these spellings permit compression, but do not require it
    for permitting in [
        &["gzip"][..],
        &["GZip"],
        &["br;q=1.0, gzip;q=0.8, *;q=0.1"],
        &["deflate", "gzip"],
        &["gzip ; q=0.5"],
        &["*"],
        &["gzip;q=nonsense"],
        &[",,gzip,"],
    ] {
        is_response_compressed(&server, permitting);
    }
    for permitting in [&["gzip"][..], &["GZip;q=1"], &["deflate", "br, gzip;q=0.001"]] {
        let mut agent = Agent::introduced(&server, Via::Http);
        let hash = server.assign_files(&agent.label, &[("", "text/plain", &[b'#'; 50_000])]);
        agent.wait_for_desired(&hash);
        crate::deadline::until("a compressed offer", || {
            let headers: Vec<_> = permitting.iter().map(|value| ("Accept-Encoding", *value)).collect();
            let response = post(&server, &headers, &agent.message().encode_to_vec());
            let is_gzip = response.header("content-encoding") == Some("gzip");
            assert!(is_gzip || response.body.len() < 1000, "{permitting:?}");
            (is_gzip && response.body.len() > 60).then_some(())
        });
    }
}
