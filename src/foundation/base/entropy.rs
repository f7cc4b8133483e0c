//! The only source of randomness in the process. Pure modules take random values as arguments.

use std::fmt;
use std::sync::Arc;

use rand::RngCore;

/// A source of random numbers: the system's generator, or a seeded one in simulations.
#[derive(Clone)]
pub struct Entropy(Arc<dyn Fn() -> u64 + Send + Sync>);

impl Entropy {
    /// Creates a source that uses the thread's cryptographic generator.
    pub fn system() -> Self {
        Self(Arc::new(number))
    }

    /// Creates a source that calls `draw` for each number.
    pub fn from_fn(draw: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(draw))
    }

    /// Returns a random number.
    pub fn number(&self) -> u64 {
        (self.0)()
    }

    /// Returns random bytes.
    pub fn bytes<const N: usize>(&self) -> [u8; N] {
        let mut out = [0; N];
        for chunk in out.chunks_mut(size_of::<u64>()) {
            let drawn = self.number().to_le_bytes();
            chunk.iter_mut().zip(drawn).for_each(|(to, from)| *to = from);
        }
        out
    }
}

impl fmt::Debug for Entropy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Entropy")
    }
}

/// Returns random bytes from the thread's cryptographic generator, which is seeded by the operating system.
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut out = [0; N];
    generator().fill_bytes(&mut out);
    out
}

/// Returns a random number.
pub fn number() -> u64 {
    generator().next_u64()
}

#[expect(clippy::disallowed_methods, reason = "the one place where randomness enters")]
fn generator() -> rand::rngs::ThreadRng {
    rand::rng()
}
