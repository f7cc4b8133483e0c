//! Parses the PROXY protocol header (versions 1 and 2), in which a TCP proxy sends the client
//! address. The caller decides which proxies to trust.

use std::net::IpAddr;

use ppp::{v1, v2};

/// The maximum size of a header in bytes, including the TLV extensions of version 2.
pub(super) const BYTES_MAX: usize = 2048;

/// The signature of version 1. No HTTP request or TLS record starts with it.
const V1_SIGNATURE: &[u8] = b"PROXY ";

/// The maximum size of a version 1 header, including CRLF.
const V1_BYTES_MAX: usize = 107;

/// The size of the fixed part of a version 2 header.
const V2_FIXED_BYTES: usize = 16;

/// The result of parsing the first bytes of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProxyHeader {
    /// More bytes are needed.
    Incomplete,
    /// The connection has no PROXY header.
    Absent,
    /// A complete header.
    Present {
        /// The length of the header.
        bytes: usize,
        /// The client address, or `None` if the proxy gives none, as in its health checks.
        client: Option<IpAddr>,
    },
    /// The header is malformed.
    Malformed,
}

/// Parses the header at the start of the bytes received so far.
pub(super) fn parse(bytes: &[u8]) -> ProxyHeader {
    if bytes.starts_with(V1_SIGNATURE) {
        return parse_v1(bytes);
    }
    if bytes.starts_with(v2::PROTOCOL_PREFIX) {
        return parse_v2(bytes);
    }
    if !bytes.is_empty() && !V1_SIGNATURE.starts_with(bytes) && !v2::PROTOCOL_PREFIX.starts_with(bytes) {
        return ProxyHeader::Absent;
    }
    ProxyHeader::Incomplete
}

fn parse_v1(bytes: &[u8]) -> ProxyHeader {
    let Ok(header) = v1::Header::try_from(bytes) else {
        // The errors of `ppp` do not tell a line that is still arriving from a whole line that lacks fields.
        let has_ended = bytes.len() >= V1_BYTES_MAX || bytes.windows(2).any(|pair| pair == b"\r\n");
        return if has_ended { ProxyHeader::Malformed } else { ProxyHeader::Incomplete };
    };
    let client = match header.addresses {
        v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
        v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.to_canonical()),
        v1::Addresses::Unknown => None,
    };
    ProxyHeader::Present { bytes: header.header.len(), client }
}

fn parse_v2(bytes: &[u8]) -> ProxyHeader {
    let header = match v2::Header::try_from(bytes) {
        Ok(header) if header.len() <= BYTES_MAX => header,
        Err(v2::ParseError::Incomplete(_)) => return ProxyHeader::Incomplete,
        Err(v2::ParseError::Partial(_, rest)) if V2_FIXED_BYTES + rest <= BYTES_MAX => return ProxyHeader::Incomplete,
        Ok(_) | Err(_) => return ProxyHeader::Malformed,
    };
    let client = match header.addresses {
        // The connection is the proxy's own.
        _ if header.command == v2::Command::Local => None,
        v2::Addresses::IPv4(addresses) => Some(addresses.source_address.into()),
        v2::Addresses::IPv6(addresses) => Some(addresses.source_address.to_canonical()),
        v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
    };
    ProxyHeader::Present { bytes: header.len(), client }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn present(bytes: usize, client: Option<&str>) -> ProxyHeader {
        let client = client.map(|text| text.parse().unwrap());
        ProxyHeader::Present { bytes, client }
    }

    fn version2(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
        let mut bytes = v2::PROTOCOL_PREFIX.to_vec();
        bytes.extend([command, family]);
        bytes.extend(u16::try_from(body.len()).unwrap().to_be_bytes());
        bytes.extend(body);
        bytes
    }

    fn tcp4() -> Vec<u8> {
        version2(0x21, 0x11, &[192, 0, 2, 7, 10, 0, 0, 1, 0xc8, 0, 0x10, 0xe0])
    }

    #[test]
    fn version_1_names_the_client() {
        let line = b"PROXY TCP4 192.0.2.7 10.0.0.1 51234 4320\r\nGET / HTTP/1.1\r\n";
        assert_eq!(parse(line), present(42, Some("192.0.2.7")));
        let line = b"PROXY TCP6 2001:db8::7 fd00::1 51234 4320\r\n";
        assert_eq!(parse(line), present(43, Some("2001:db8::7")));
        assert_eq!(parse(b"PROXY UNKNOWN\r\n"), present(15, None));
        let rest = b"PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n";
        assert_eq!(parse(rest), present(35, None));
    }

    #[test]
    fn version_2_names_the_client() {
        assert_eq!(parse(&tcp4()), present(28, Some("192.0.2.7")));
        let mut body = [0; 36 + 7];
        body[..4].copy_from_slice(&[0x20, 0x01, 0x0d, 0xb8]);
        body[15] = 7;
        let with_options = version2(0x21, 0x21, &body);
        assert_eq!(parse(&with_options), present(59, Some("2001:db8::7")));
        assert_eq!(parse(&version2(0x20, 0, &[])), present(16, None));
        assert_eq!(parse(&version2(0x20, 0x11, &[1; 12])), present(28, None));
        assert_eq!(parse(&version2(0x21, 0, &[])), present(16, None));
        assert_eq!(parse(&version2(0x21, 0x31, &[0; 216])), present(232, None));
    }

    #[test]
    fn a_partial_header_needs_more_bytes() {
        for header in [b"PROXY TCP4 192.0.2.7 10.0.0.1 51234 4320\r\n".to_vec(), tcp4()] {
            for length in 0..header.len() {
                assert_eq!(parse(&header[..length]), ProxyHeader::Incomplete, "{length}");
            }
            assert_ne!(parse(&header), ProxyHeader::Incomplete);
        }
    }

    #[test]
    fn http_and_tls_are_not_mistaken_for_a_proxy_header() {
        for start in [
            &b"GET /v1/opamp HTTP/1.1\r\n"[..],
            b"POST / HTTP/1.1\r\n",
            b"PRI * HTTP/2.0\r\n",
            b"PROXYTCP4",
            &[0x16, 3, 1],
            b"\r\nGET / HTTP/1.1\r\n",
        ] {
            assert_eq!(parse(start), ProxyHeader::Absent, "{start:?}");
        }
    }

    #[test]
    fn malformed_headers_are_rejected_immediately() {
        for line in [
            &b"PROXY TCP4 192.0.2.7\r\n"[..],
            b"PROXY TCP4 192.0.2.700 10.0.0.1 1 2\r\n",
            b"PROXY TCP4 2001:db8::7 fd00::1 1 2\r\n",
            b"PROXY TCP4 192.0.2.7 10.0.0.1 1 2 3\r\n",
            b"PROXY SCTP 192.0.2.7 10.0.0.1 1 2\r\n",
            b"PROXY \xff\r\n",
            &[&b"PROXY TCP4 "[..], &[b'1'; 200]].concat(),
        ] {
            assert_eq!(parse(line), ProxyHeader::Malformed, "{line:?}");
        }
        assert_eq!(parse(&version2(0x21, 0x11, &[1; 11])), ProxyHeader::Malformed);
        assert_eq!(parse(&version2(0x21, 0x21, &[1; 35])), ProxyHeader::Malformed);
        assert_eq!(parse(&version2(0x31, 0x11, &[1; 12])), ProxyHeader::Malformed);
        assert_eq!(parse(&version2(0x22, 0x11, &[1; 12])), ProxyHeader::Malformed);
        assert_eq!(parse(&version2(0x21, 0x41, &[1; 12])), ProxyHeader::Malformed);
        assert_eq!(parse(&version2(0x21, 0x11, &[0; BYTES_MAX])), ProxyHeader::Malformed);
        assert_eq!(parse(&version2(0x21, 0x11, &[0; BYTES_MAX])[..V2_FIXED_BYTES]), ProxyHeader::Malformed);
    }
}
