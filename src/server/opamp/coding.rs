//! HTTP content codings: negotiation and size-limited gzip (RFC 9110 §8.4 and §12.5.3; conformance rules C-039 to
//! C-043, C-056).

use std::io::{Read, Write};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};

/// The content coding of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coding {
    /// No compression.
    Identity,
    /// gzip.
    Gzip,
}

/// Returns the coding of a request body, or `None` if it is unsupported.
pub(super) fn of_request(headers: &HeaderMap) -> Option<Coding> {
    let mut coding = Coding::Identity;
    for value in headers.get_all(CONTENT_ENCODING) {
        for token in value.to_str().ok()?.split(',').map(str::trim) {
            if token.is_empty() || token.eq_ignore_ascii_case("identity") {
                continue;
            }
            // Double compression is legal but unsupported.
            if !is_gzip(token) || coding == Coding::Gzip {
                return None;
            }
            coding = Coding::Gzip;
        }
    }
    Some(coding)
}

/// Whether the client accepts gzip and does not prefer an uncompressed reply.
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let mut gzip = None;
    let mut wildcard = None;
    let mut identity = None;
    for value in headers.get_all(ACCEPT_ENCODING) {
        let Ok(value) = value.to_str() else { continue };
        for item in value.split(',') {
            let (token, weight) = parse_weighted(item);
            if is_gzip(token) {
                gzip = Some(weight);
            } else if token == "*" {
                wildcard = Some(weight);
            } else if token.eq_ignore_ascii_case("identity") {
                identity = Some(weight);
            }
        }
    }
    let weight = gzip.or(wildcard).unwrap_or(0);
    weight > 0 && weight >= identity.unwrap_or(0)
}

/// Parses an item such as `gzip;q=0.5` into its coding and its weight in thousandths. An invalid weight counts as 0.
fn parse_weighted(item: &str) -> (&str, u16) {
    let mut parts = item.split(';').map(str::trim);
    let token = parts.next().unwrap_or_default();
    let weight = parts.find_map(|part| {
        let (name, value) = part.split_once('=')?;
        name.trim().eq_ignore_ascii_case("q").then(|| value.trim())
    });
    (token, weight.map_or(1000, parse_thousandths))
}

fn parse_thousandths(weight: &str) -> u16 {
    let (whole, fraction) = weight.split_once('.').unwrap_or((weight, ""));
    let is_valid_fraction = fraction.len() <= 3 && fraction.bytes().all(|b| b.is_ascii_digit());
    match (whole, is_valid_fraction) {
        ("1", true) if fraction.bytes().all(|b| b == b'0') => 1000,
        ("0", true) => format!("{fraction:0<3}").parse().unwrap_or(0),
        (_, _) => 0,
    }
}

fn is_gzip(token: &str) -> bool {
    token.eq_ignore_ascii_case("gzip") || token.eq_ignore_ascii_case("x-gzip")
}

/// The reason why a body cannot be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GunzipError {
    /// The data is invalid or truncated.
    Broken,
    /// The decompressed size exceeds the limit.
    TooLarge,
}

/// Decompresses gzip, stopping as soon as the output exceeds `limit` bytes.
///
/// # Errors
/// Fails if the data is invalid or too large.
pub(super) fn gunzip(compressed: &[u8], limit: usize) -> Result<Bytes, GunzipError> {
    let read_limit = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
    let mut body = Vec::with_capacity(compressed.len().saturating_mul(2).min(limit));
    MultiGzDecoder::new(compressed).take(read_limit).read_to_end(&mut body).map_err(|_| GunzipError::Broken)?;
    if body.len() > limit {
        return Err(GunzipError::TooLarge);
    }
    Ok(Bytes::from(body))
}

/// Compresses a reply. On `None`, the caller sends it uncompressed.
pub(super) fn gzip(body: &[u8]) -> Option<Bytes> {
    let mut compressed = GzEncoder::new(Vec::with_capacity(body.len() / 2 + 32), Compression::fast());
    compressed.write_all(body).ok()?;
    compressed.finish().ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(name: http::HeaderName, values: &[&'static str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(&name, HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn content_codings_are_parsed_regardless_of_case_and_alias() {
        let coding = |values: &[&'static str]| of_request(&headers(CONTENT_ENCODING, values));
        assert_eq!(coding(&[]), Some(Coding::Identity));
        assert_eq!(coding(&["identity"]), Some(Coding::Identity));
        assert_eq!(coding(&["GZIP"]), Some(Coding::Gzip));
        assert_eq!(coding(&["x-gzip"]), Some(Coding::Gzip));
        assert_eq!(coding(&["identity, gzip"]), Some(Coding::Gzip));
        for unknown in ["br", "deflate", "zstd", "gzip, br", "gzip, gzip"] {
            assert_eq!(coding(&[unknown]), None, "{unknown}");
        }
    }

    #[test]
    fn accept_encoding_respects_weights() {
        for (values, expected) in [
            (&[][..], false),
            (&["gzip"], true),
            (&["GZip"], true),
            (&["x-gzip"], true),
            (&["gzip;q=0"], false),
            (&["gzip;q=0.000"], false),
            (&["gzip; q=0.5"], true),
            (&["gzip;Q=1.0"], true),
            (&["*"], true),
            (&["*;q=0"], false),
            (&["*, gzip;q=0"], false),
            (&["br", "deflate, gzip"], true),
            (&["br, deflate"], false),
            (&["identity"], false),
            (&["identity;q=0.5, gzip;q=0.4"], false),
            (&["identity;q=0.5, gzip;q=0.5"], true),
            (&["gzip;q=high"], false),
            (&[""], false),
        ] {
            assert_eq!(accepts_gzip(&headers(ACCEPT_ENCODING, values)), expected, "{values:?}");
        }
    }

    #[test]
    fn gzip_round_trips_within_the_limit() {
        let body = vec![42; 100_000];
        let compressed = gzip(&body).unwrap();
        assert!(compressed.len() < 1000);
        assert_eq!(gunzip(&compressed, 100_000).unwrap(), body);
        assert_eq!(gunzip(&compressed, 99_999), Err(GunzipError::TooLarge));
        assert_eq!(gunzip(&compressed[..compressed.len() - 1], 100_000), Err(GunzipError::Broken));
        assert_eq!(gunzip(b"junk", 100_000), Err(GunzipError::Broken));
        assert_eq!(gunzip(b"", 100_000), Err(GunzipError::Broken));
    }
}
