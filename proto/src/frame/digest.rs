//! A fast, stable 64-bit hash of message bytes.
//!
//! It only detects repeated messages of one agent. An agent that constructs a collision affects only itself.

use std::array::from_fn;

/// Odd constants with about half of their bits set. Other values with this property would also work.
const SEED: u64 = 0x8C3E_5D1B_A96F_4723;
const FACTOR: u64 = 0xD1B5_4A32_D192_ED03;

/// The number of hash states that are updated independently.
const LANES: usize = 4;
/// Inputs of at least this size are hashed in lanes.
const LANES_BYTES_MIN: usize = 512;

/// Hashes `bytes`. The value is the same on every machine. It is neither stored nor sent to another node.
pub fn digest(bytes: &[u8]) -> u64 {
    // Mix the length first. Otherwise a difference in length could cancel a difference in the first word.
    let mut state = mix(SEED ^ length_u64(bytes));
    let (words, rest) = bytes.as_chunks::<8>();
    // The CPU computes the lanes in parallel, which speeds up large messages such as effective configurations.
    let (rows, words) = if bytes.len() < LANES_BYTES_MIN { (&[][..], words) } else { words.as_chunks::<LANES>() };
    if !rows.is_empty() {
        let step = |lanes: [u64; LANES], row: &[_; LANES]| from_fn(|at| mix(lanes[at] ^ u64::from_le_bytes(row[at])));
        state = rows.iter().fold([state; LANES], step).into_iter().fold(state, |state, lane| mix(state ^ lane));
    }
    for word in words {
        state = mix(state ^ u64::from_le_bytes(*word));
    }
    let mut last = [0; 8];
    last.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
    mix(mix(state ^ u64::from_le_bytes(last)))
}

fn length_u64(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}

/// Multiplies `word` by `FACTOR` and XORs both halves of the 128-bit product.
///
/// The XOR with `SEED` prevents zero from mapping to zero.
fn mix(word: u64) -> u64 {
    let (low, high) = word.carrying_mul(FACTOR, 0);
    low ^ high ^ SEED.rotate_left(17)
}
