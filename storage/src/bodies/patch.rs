//! Expresses a body as the few lines in which it differs from another one, its *base*.
//!
//! A *patch* is a sequence of `[start u32][end u32][length u32][bytes]`, big-endian. Each entry replaces a range of the
//! base. The format is persistent.

use std::ops::Range;

/// The maximum size of a patch.
const PATCH_BYTES_MAX: usize = 4 * 1024;

/// A patch is at most this fraction of its body.
const PATCH_FRACTION: usize = 4;

/// The size of the numbers before the bytes of an entry.
const HEADER_BYTES: usize = 12;

/// The number of bytes that are compared at a time.
const BLOCK_BYTES: usize = 128;

/// A line that differs. Neither range includes the line feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedLine {
    /// The line in the base.
    pub old: Range<usize>,
    /// The line in the body.
    pub new: Range<usize>,
}

/// Returns the lines of `body` that differ from the line with the same number in `base`, in order. Returns `None` if
/// the numbers of lines differ, or if a patch would be too large to be worth it.
pub fn changed_lines(base: &[u8], body: &[u8]) -> Option<Vec<ChangedLine>> {
    let mut bytes_left = PATCH_BYTES_MAX.min(body.len() / PATCH_FRACTION);
    let mut changed = Vec::new();
    let mut in_base = 0;
    let mut in_body = 0;
    loop {
        let old = &base[in_base..];
        let new = &body[in_body..];
        let common = common_prefix(old, new);
        if common == old.len() && common == new.len() {
            return Some(changed);
        }
        let start = memchr::memrchr(b'\n', &old[..common]).map_or(0, |at| at + 1);
        let end = |text: &[u8]| memchr::memchr(b'\n', &text[common..]).map_or(text.len(), |at| common + at);
        let old_end = end(old);
        let new_end = end(new);
        if (old_end == old.len()) != (new_end == new.len()) {
            return None;
        }
        bytes_left = bytes_left.checked_sub(HEADER_BYTES + new_end - start)?;
        changed.push(ChangedLine { old: in_base + start..in_base + old_end, new: in_body + start..in_body + new_end });
        in_base += old_end;
        in_body += new_end;
    }
}

fn common_prefix(first: &[u8], second: &[u8]) -> usize {
    let blocks = first.as_chunks::<BLOCK_BYTES>().0.iter().zip(second.as_chunks::<BLOCK_BYTES>().0);
    let from = blocks.take_while(|(first, second)| first == second).count() * BLOCK_BYTES;
    from + first[from..].iter().zip(&second[from..]).take_while(|(first, second)| first == second).count()
}

/// Returns the patch that turns `base` into `body`, if they have [few changed lines](changed_lines).
pub(super) fn between(base: &[u8], body: &[u8]) -> Option<Vec<u8>> {
    let mut patch = Vec::new();
    for ChangedLine { old, new } in changed_lines(base, body)? {
        for number in [old.start, old.end, new.len()] {
            patch.extend_from_slice(&u32::try_from(number).ok()?.to_be_bytes());
        }
        patch.extend_from_slice(&body[new]);
    }
    Some(patch)
}

/// Applies a patch. Returns `None` if it does not fit the base.
pub(super) fn apply(base: &[u8], mut patch: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::with_capacity(base.len() + patch.len());
    let mut copied = 0;
    while !patch.is_empty() {
        let mut number = || take_number(&mut patch).map(|number| number as usize);
        let start = number()?;
        let end = number()?;
        let length = number()?;
        body.extend_from_slice(base.get(copied..start)?);
        body.extend_from_slice(patch.split_off(..length)?);
        // A damaged patch must not repeat the base.
        copied = end.max(start);
    }
    body.extend_from_slice(base.get(copied..)?);
    Some(body)
}

/// Removes a big-endian number from the front of `bytes`.
pub(super) fn take_number(bytes: &mut &[u8]) -> Option<u32> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u32::from_be_bytes(*number))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_patch_restores_the_body(ends in proptest::collection::vec("[ab\n]{0,6}", 4)) {
            let middle = "same\n".repeat(400);
            let (base, body) = (ends[..2].join(&middle), ends[2..].join(&middle));
            let patch = between(base.as_bytes(), body.as_bytes());
            prop_assert_eq!(patch.is_some(), base.matches('\n').count() == body.matches('\n').count());
            if let Some(patch) = patch {
                prop_assert_eq!(apply(base.as_bytes(), &patch), Some(body.into_bytes()));
            }
        }

        #[test]
        fn a_damaged_patch_cannot_inflate_a_body(numbers in proptest::collection::vec(0_u32..12, 0..30)) {
            let patch: Vec<u8> = numbers.iter().flat_map(|number| number.to_be_bytes()).collect();
            prop_assert!(apply(b"0123456789", &patch).is_none_or(|body| body.len() <= 10 + patch.len()));
        }
    }
}
