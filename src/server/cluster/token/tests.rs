//! Tests that any input is either decoded as a complete join token or rejected.

use proptest::prelude::*;

use super::*;

fn token() -> DecodedJoinToken {
    DecodedJoinToken {
        cluster: 0xa1,
        addresses: vec!["127.0.0.2:4322".into(), "node.example:4322".into()],
        keys: vec![[7; 32], [8; 32]],
        secret: Secret::new([9; 32]),
    }
}

/// Encodes an arbitrary payload with a valid checksum.
fn with_checksum(payload: &[u8]) -> String {
    let bytes = [payload, &checksum_of(payload)].concat();
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
}

/// Returns the encoded bytes of a token, without the prefix and the checksum.
fn payload(token: &DecodedJoinToken) -> Vec<u8> {
    let text = token.encode();
    let mut bytes = URL_SAFE_NO_PAD.decode(&text[PREFIX.len()..]).unwrap();
    bytes.truncate(bytes.len() - CHECKSUM_BYTES);
    bytes
}

#[test]
fn a_token_round_trips_and_surrounding_whitespace_is_ignored() {
    let text = token().encode();
    assert_eq!(DecodedJoinToken::decode(&text), Ok(token()));
    assert_eq!(DecodedJoinToken::decode(&format!("  {text}\n")), Ok(token()));
    // The `Debug` output must not contain the bytes of the secret.
    assert!(!format!("{:?}", token()).contains("9, 9"));
}

#[test]
fn excess_addresses_and_keys_are_omitted() {
    let mut large = token();
    large.addresses = vec![format!("{}:4322", "a".repeat(250)).into(); ADDRESSES_MAX + 1];
    large.keys = vec![[1; 32]; KEYS_MAX + 1];
    let text = large.encode();
    assert!(text.len() <= TEXT_BYTES_MAX, "{}", text.len());
    let decoded = DecodedJoinToken::decode(&text).unwrap();
    assert_eq!((decoded.addresses.len(), decoded.keys.len()), (ADDRESSES_MAX, KEYS_MAX));
}

#[test]
fn invalid_text_is_rejected() {
    for text in ["", "amp_x", "127.0.0.1:4322", "ampj", " "] {
        assert_eq!(DecodedJoinToken::decode(text), Err(JoinTokenError::MissingPrefix), "{text}");
    }
    for text in ["ampj_", "ampj_!!", "ampj_AQ", "ampj_AQIDBAUGBwg"] {
        assert_eq!(DecodedJoinToken::decode(text), Err(JoinTokenError::Damaged), "{text}");
    }
    let long = format!("{PREFIX}{}", "A".repeat(TEXT_BYTES_MAX));
    assert_eq!(DecodedJoinToken::decode(&long), Err(JoinTokenError::Damaged));
}

#[test]
fn every_truncation_and_changed_character_is_detected() {
    let text = token().encode();
    for end in PREFIX.len()..text.len() {
        assert_eq!(DecodedJoinToken::decode(&text[..end]), Err(JoinTokenError::Damaged));
    }
    for index in PREFIX.len()..text.len() {
        let mut changed = text.clone().into_bytes();
        changed[index] = if changed[index] == b'A' { b'B' } else { b'A' };
        let changed = String::from_utf8(changed).unwrap();
        assert_eq!(DecodedJoinToken::decode(&changed), Err(JoinTokenError::Damaged), "{index}");
    }
}

#[test]
fn other_format_versions_are_reported() {
    let mut bytes = payload(&token());
    for version in [0, 1, 3, 255] {
        bytes[0] = version;
        assert_eq!(DecodedJoinToken::decode(&with_checksum(&bytes)), Err(JoinTokenError::OtherFormat(version)));
    }
}

#[test]
fn fields_are_validated_even_if_the_checksum_matches() {
    let valid_bytes = payload(&token());
    // The number of addresses follows the version, the cluster ID and the secret. After it come the length and the text
    // of the first address.
    let count_offset = 1 + 16 + 32;
    for (index, value) in [
        (count_offset, 0),
        (count_offset, 6),
        (count_offset, 255),
        (count_offset + 1, 255),
        (count_offset + 2, 0xff),
        (count_offset + 2, b' '),
    ] {
        let mut bytes = valid_bytes.clone();
        bytes[index] = value;
        assert_eq!(DecodedJoinToken::decode(&with_checksum(&bytes)), Err(JoinTokenError::Damaged), "{index} {value}");
    }
    let longer = [valid_bytes.as_slice(), &[0]].concat();
    assert_eq!(DecodedJoinToken::decode(&with_checksum(&longer)), Err(JoinTokenError::Damaged));
    let mut without_cluster = token();
    without_cluster.cluster = 0;
    assert_eq!(DecodedJoinToken::decode(&without_cluster.encode()), Err(JoinTokenError::Damaged));
}

proptest! {
    #[test]
    fn arbitrary_bytes_round_trip_or_are_rejected(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
        if let Ok(token) = DecodedJoinToken::decode(&with_checksum(&bytes)) {
            prop_assert_eq!(payload(&token), bytes);
        }
    }

    #[test]
    fn arbitrary_text_is_rejected(text in "(ampj_)?[ -~]{0,200}") {
        prop_assert!(DecodedJoinToken::decode(&text).is_err());
    }
}
