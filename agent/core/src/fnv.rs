//! FNV-1a, 64 bits (Fowler, Noll and Vo): a hash that is the same on every machine and in every build.
//!
//! It is used where hosts must agree without coordination (whose probe is next, rings, a cluster's seed) and to compare
//! files. It is small and needs nothing; std's hasher may change from build to build. It is not collision resistant, so
//! no security depends on it. Its high bits hardly differ where only the last letters of texts do, so rankings use
//! [`Fnv::mixed`], the finalizer of SplitMix64 (Steele, Lea and Flood 2014).

/// A hash of the bytes so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fnv(u64);

impl Fnv {
    pub const NOTHING: Self = Self(0xcbf2_9ce4_8422_2325);

    pub fn of(bytes: &[u8]) -> Self {
        Self::NOTHING.with(bytes)
    }

    /// Appends bytes to the hashed input.
    pub fn with(self, bytes: &[u8]) -> Self {
        Self(bytes.iter().fold(self.0, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)))
    }

    pub fn value(self) -> u64 {
        self.0
    }

    /// Returns the hash mixed so that every bit depends on the whole input.
    pub fn mixed(self) -> u64 {
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of the algorithm's own test suite. If two builds computed different hashes, their hosts
    /// would disagree.
    #[test]
    fn it_is_the_published_hash() {
        let vectors = [("", 0xcbf2_9ce4_8422_2325), ("a", 0xaf63_dc4c_8601_ec8c), ("foobar", 0x8594_4171_f739_67e8)];
        for (text, hash) in vectors {
            assert_eq!(Fnv::of(text.as_bytes()).value(), hash, "{text}");
        }
        assert_eq!(Fnv::of(b"foo").with(b"bar"), Fnv::of(b"foobar"));
    }
}
