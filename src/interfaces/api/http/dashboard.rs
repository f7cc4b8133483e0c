//! Serves the files of the dashboard. They contain no data and need no token.

use std::io::Read;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use flate2::read::GzDecoder;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use sha2::{Digest, Sha256};

use crate::http::problem::{Code, Problem};

/// The content security policy. Scripts must be files from this node. Inline styles are allowed because the UI
/// libraries Mantine and CodeMirror insert them.
const SECURITY_POLICY: &str =
    "default-src 'self'; style-src 'self' 'unsafe-inline'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// First path segments that never belong to the dashboard.
const RESERVED_SEGMENTS: [&str; 3] = ["api", "health", "metrics"];

/// The path prefix of files whose name includes a hash of their content.
const ASSETS_PREFIX: &str = "/assets/";

const INDEX_PATH: &str = "/index.html";

const NOT_BUILT_PAGE: &str = "<!doctype html><html lang=\"en\"><title>Ampora</title>\
    <h1>This build of Ampora has no dashboard</h1>\
    <p>Install npm and Node.js 20.19 or later, and run <code>AMPORA_DASHBOARD=require cargo build</code>.\
    <p>The command line and the <a href=\"/api/docs\">REST API</a> work without it.";

/// The files of the dashboard: the URL path of each, and its content compressed with gzip.
#[derive(Clone, Copy, Default)]
pub struct Dashboard(pub &'static [(&'static str, &'static [u8])]);

impl std::fmt::Debug for Dashboard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Dashboard({} files)", self.0.len())
    }
}

impl Dashboard {
    /// Answers a `GET` request, or returns `None` if the path is reserved. Unknown paths return `index.html`, because
    /// the dashboard does its routing in the browser.
    pub(crate) fn get(self, path: &str, request_headers: &HeaderMap) -> Option<Response> {
        if RESERVED_SEGMENTS.contains(&path.split('/').nth(1)?) {
            return None;
        }
        let find = |path: &str| self.0.iter().find(|(name, _)| *name == path);
        let mut response = match (find(path), find(INDEX_PATH)) {
            // A page from another release may request an unknown asset, and must not get HTML instead.
            (None, _) if path.starts_with(ASSETS_PREFIX) => {
                Problem::new(Code::NotFound, "this version has no such file").into_response()
            }
            (Some((name, gzip)), _) | (None, Some((name, gzip))) => {
                file_response(name, gzip, request_headers).into_response()
            }
            (None, None) => ([(header::CONTENT_TYPE, media_type(INDEX_PATH))], NOT_BUILT_PAGE).into_response(),
        };
        let policy = HeaderValue::from_static(SECURITY_POLICY);
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
        Some(response)
    }
}

/// Returns a file with caching headers. It is decompressed if the client does not accept gzip.
fn file_response(name: &str, gzip: &'static [u8], request_headers: &HeaderMap) -> Result<Response, Problem> {
    let mut response =
        Response::builder().header(header::CONTENT_TYPE, media_type(name)).header(header::VARY, "Accept-Encoding");
    let mut is_cached = false;
    if name.starts_with(ASSETS_PREFIX) {
        response = response.header(header::CACHE_CONTROL, "public, max-age=31536000, immutable");
    } else {
        // The ETag is weak because it is the same for the compressed and the uncompressed response.
        let tag = format!("W/\"{}\"", hex::encode(&Sha256::digest(gzip)[..16]));
        is_cached = header_items(request_headers, header::IF_NONE_MATCH).any(|cached_tag| cached_tag == tag);
        response = response.header(header::CACHE_CONTROL, "no-cache").header(header::ETAG, tag);
    }
    let response = if is_cached {
        response.status(StatusCode::NOT_MODIFIED).body(Body::empty())
    } else if header_items(request_headers, header::ACCEPT_ENCODING).any(allows_gzip) {
        response.header(header::CONTENT_ENCODING, "gzip").body(gzip.into())
    } else {
        let mut uncompressed = Vec::new();
        let result = GzDecoder::new(gzip).read_to_end(&mut uncompressed);
        result.map_err(|error| Problem::new(Code::Internal, error))?;
        response.body(uncompressed.into())
    };
    response.map_err(|error| Problem::new(Code::Internal, error))
}

/// Iterates over the comma-separated items of a header.
fn header_items(headers: &HeaderMap, name: header::HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).into_iter().flat_map(HeaderValue::to_str);
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

/// Returns whether an item of `Accept-Encoding` is `gzip` with a weight other than zero.
fn allows_gzip(item: &str) -> bool {
    let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
    coding.trim().eq_ignore_ascii_case("gzip") && weight.trim().trim_end_matches(['0', '.']) != "q="
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, read::GzEncoder};
    use http::Method;

    use super::*;
    use crate::http::settings::Settings;
    use crate::testing::TestApp;

    /// Creates a node with a dashboard in which each file contains its own path.
    fn app() -> TestApp {
        let files = [INDEX_PATH, "/assets/a-1.js"].map(|path| {
            let mut gzip = Vec::new();
            GzEncoder::new(path.as_bytes(), Compression::fast()).read_to_end(&mut gzip).unwrap();
            (path, &*gzip.leak())
        });
        let dashboard = Dashboard(files.to_vec().leak());
        TestApp::with(Settings { dashboard, ..Settings::default() })
    }

    #[tokio::test]
    async fn every_page_path_returns_the_index_with_an_etag() {
        let app = app();
        for path in ["/", "/agents/7", "/configurations/a.js", "/apiary", "/../Cargo.toml"] {
            let page = app.request(Method::GET, path).send().await;
            assert_eq!(page.body, INDEX_PATH, "{path}");
            assert_eq!(page.header("content-security-policy"), SECURITY_POLICY);
            assert_eq!(page.header("cache-control"), "no-cache");
            let again = app.request(Method::GET, path).header("if-none-match", page.header("etag"));
            assert_eq!(again.send().await.status, 304);
        }
        for path in ["/api/v2", "/health/other", "/metrics/other"] {
            assert_eq!(app.request(Method::GET, path).send().await.status, 401);
        }
    }

    #[tokio::test]
    async fn assets_are_immutable_and_compressed_for_clients_that_accept_it() {
        let app = app();
        for (accepted, is_gzip) in [("br, gzip", true), ("gzip;q=0.5", true), ("gzip; q=0.0", false), ("br", false)] {
            let asset = app.request(Method::GET, "/assets/a-1.js").header("accept-encoding", accepted).send().await;
            assert!(asset.header("cache-control").ends_with("immutable"));
            assert_eq!(asset.headers.contains_key("content-encoding"), is_gzip);
            assert_eq!(asset.body != "/assets/a-1.js", is_gzip);
        }
        app.request(Method::GET, "/assets/a-0.js").send().await.problem(404, "not_found");
    }

    #[tokio::test]
    async fn a_build_without_the_dashboard_serves_build_instructions() {
        assert_eq!(TestApp::new().request(Method::GET, "/").send().await.body, NOT_BUILT_PAGE);
    }
}
