//! Reads the files that people write: settings, tokens, keys, certificates and definitions.
//!
//! Some editors and shells begin a file with a byte order mark, and some write UTF-16. No parser has to know that.

use std::io::{self, ErrorKind, Read};

/// Reads a text of at most `bytes_max` bytes.
///
/// # Errors
/// Fails like [`read_without_bom`], and if the bytes are not text.
pub fn read_text(source: impl Read, bytes_max: u64) -> io::Result<String> {
    String::from_utf8(read_without_bom(source, bytes_max)?).map_err(|_| not_text())
}

/// Like [`read_text`], but does not require UTF-8, for a format such as PEM, whose comments may have any encoding.
/// Removes a byte order mark, and converts UTF-16 that has such a mark to UTF-8.
///
/// # Errors
/// Fails with [`ErrorKind::FileTooLarge`] above the limit, which is enforced while reading, because pipes and devices
/// report a size of zero.
pub fn read_without_bom(source: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("it is larger than {bytes_max} bytes")));
    }
    match &bytes[..] {
        [0xef, 0xbb, 0xbf, rest @ ..] => Ok(rest.to_vec()),
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        _ => Ok(bytes),
    }
}

fn from_utf16(bytes: &[u8], to_unit: fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let (pairs, rest) = bytes.as_chunks();
    if !rest.is_empty() {
        return Err(not_text());
    }
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(to_unit)).collect();
    text.map(String::into_bytes).map_err(|_| not_text())
}

fn not_text() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is not UTF-8 text")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_with_any_byte_order_mark() {
        for file in [&b"a\xc3\xa4"[..], b"\xef\xbb\xbfa\xc3\xa4", b"\xff\xfea\0\xe4\0", b"\xfe\xff\0a\0\xe4"] {
            assert_eq!(read_text(file, 6).unwrap(), "aä");
        }
    }

    #[test]
    fn nothing_is_cut_off_or_replaced() {
        assert_eq!(read_text(io::repeat(b'a'), 6).unwrap_err().kind(), ErrorKind::FileTooLarge);
        for file in [&b"\xe4"[..], b"\xff\xfea", b"\xff\xfe\0\xd8"] {
            assert_eq!(read_text(file, 6).unwrap_err().kind(), ErrorKind::InvalidData);
        }
        assert_eq!(read_without_bom(&b"\xe4"[..], 6).unwrap(), b"\xe4");
    }
}
