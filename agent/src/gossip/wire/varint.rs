//! Variable-length numbers: LEB128, and zigzag for signed differences.

/// Reads bytes off a slice.
pub(crate) struct ByteReader<'a>(pub(crate) &'a [u8]);

impl<'a> ByteReader<'a> {
    pub(crate) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7F) << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    pub(crate) fn number_apart(&mut self, before: u64) -> Option<u64> {
        self.number().map(|apart| unzigzag(apart).wrapping_add(before))
    }
}

pub(crate) fn put(small: &mut Vec<u8>, mut number: u64) {
    while number > 0x7F {
        small.push(number as u8 & 0x7F | 0x80);
        number >>= 7;
    }
    small.push(number as u8);
}

/// Small differences to either side become small numbers.
pub(crate) fn zigzag(apart: u64) -> u64 {
    apart << 1 ^ (apart.cast_signed() >> 63).cast_unsigned()
}

pub(crate) fn unzigzag(number: u64) -> u64 {
    number >> 1 ^ (number & 1).wrapping_neg()
}
