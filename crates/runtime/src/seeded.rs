//! Random streams that follow from a seed alone, the same on both sides.

use rand::SeedableRng;
use rand_chacha::ChaCha12Rng;
use sha2::{Digest, Sha256};

/// The stream for the `time`-th opening of `purpose` on `machine` under `seed`. Needs no running simulation: plans are
/// drawn from it before the run.
pub fn stream_for(seed: u64, purpose: &str, machine: u64, time: u64) -> ChaCha12Rng {
    let mut digest = Sha256::new();
    digest.update(b"keepstone simulation stream 1");
    for number in [seed, machine, time] {
        digest.update(number.to_le_bytes());
    }
    digest.update(purpose.as_bytes());
    ChaCha12Rng::from_seed(digest.finalize().into())
}
