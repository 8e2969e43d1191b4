//! Maps a service's name to its slot in constant time. An ordered map of 10,000 names would cost fourteen comparisons
//! and as many cache misses on every call.
//!
//! The map is never iterated, so its order affects nothing; the store keeps an ordered map for iteration. The seed is
//! passed in and secret, so names cannot be chosen to collide. The hash folds 64 by 64 bit products, as wyhash does.

#![expect(clippy::disallowed_types, reason = "nobody sees its order")]

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher};

use super::SlotId;
use crate::name::ServiceName;

pub type NameIndex = HashMap<ServiceName, SlotId, HashSeed>;

#[derive(Clone, Copy, Debug, Default)]
pub struct HashSeed(pub u64);

/// A hash of what was written so far.
#[derive(Debug)]
pub struct FoldingHasher(u64);

impl BuildHasher for HashSeed {
    type Hasher = FoldingHasher;

    fn build_hasher(&self) -> FoldingHasher {
        FoldingHasher(self.0)
    }
}

impl Hasher for FoldingHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 ^= (bytes.len() as u64).wrapping_mul(MIX_A);
        for part in bytes.chunks(8) {
            let word = part.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
            self.0 = fold(self.0 ^ word, MIX_B);
        }
    }

    fn finish(&self) -> u64 {
        fold(self.0, MIX_A)
    }
}

fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    (product as u64) ^ ((product >> 64) as u64)
}

/// Odd numbers with about as many ones as zeros in their bits: fractions of pi and of the golden ratio.
const MIX_A: u64 = 0x9e37_79b9_7f4a_7c15;
const MIX_B: u64 = 0x2437_54a3_0885_a309;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_that_are_nearly_alike_have_hashes_that_are_not() {
        let names = (0..10_000).map(|number| format!("payments/10.0.{number}:8080"));
        let hashes: Vec<u64> = names.map(|name| HashSeed(7).hash_one(name)).collect();
        let lowest: BTreeSet<u64> = hashes.iter().map(|hash| hash % 16_384).collect();
        let highest: BTreeSet<u64> = hashes.iter().map(|hash| hash >> 50).collect();
        // 10,000 random numbers fill about 7,480 of 16,384 buckets.
        assert!(lowest.len() > 7_300 && highest.len() > 7_300, "{} and {}", lowest.len(), highest.len());
        assert_ne!(HashSeed(7).hash_one("payments"), HashSeed(8).hash_one("payments"));
    }
}
