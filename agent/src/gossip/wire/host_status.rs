//! A host's status as published: compact, and rounded so that small changes in traffic cause no write.
//!
//! Rates are rounded to half octaves: one byte holds any rate, and it must change by about 40 % to be rewritten. Names
//! are sorted and prefix-compressed, so each instance of a service costs a few bytes. If the value is too long, the
//! least busy services are left out.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::{Malformed, encode, is_valid_name};
use crate::core::digest::{HostStatus, RATES_MAX};
use crate::core::name::ServiceName;

/// A host's status with rounded rates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoundedStatus {
    pub(crate) zone: Option<Arc<str>>,
    pub(crate) outlier: bool,
    pub(crate) isolated: bool,
    pub(crate) rates: BTreeMap<ServiceName, Octaves>,
}

/// A rate in half octaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Octaves(u8);

#[derive(Serialize, Deserialize)]
pub(crate) struct WireHost {
    zone: Option<String>,
    /// Bit 0: outlier; bit 1: isolated.
    flags: u8,
    rates: Vec<WireRate>,
}

#[derive(Serialize, Deserialize)]
struct WireRate {
    /// The length in bytes of the prefix shared with the previous name.
    shared: u8,
    rest: String,
    rate: Octaves,
}

impl RoundedStatus {
    /// Rounds a status, omitting rates of zero.
    pub(crate) fn of(status: &HostStatus) -> Self {
        let rates = status.rates.iter().filter_map(|(service, rate)| Some((service.clone(), Octaves::of(*rate)?)));
        Self { zone: status.zone.clone(), outlier: status.outlier, isolated: status.isolated, rates: rates.collect() }
    }

    /// Whether a rate was withdrawn since `before`, or the zone or a flag changed.
    pub(crate) fn is_urgent_after(&self, before: &Self) -> bool {
        (&self.zone, self.outlier, self.isolated) != (&before.zone, before.outlier, before.isolated)
            || before.rates.keys().any(|service| !self.rates.contains_key(service))
    }

    /// Encodes the status with as many of the busiest services as fit in `bytes_max`.
    pub(crate) fn fit(&self, bytes_max: usize) -> Vec<u8> {
        let mut busiest: Vec<_> = self.rates.iter().collect();
        busiest.sort_by_key(|(_, rate)| std::cmp::Reverse(**rate));
        let (mut fits, mut tried) = (0, busiest.len().min(RATES_MAX) + 1);
        // Bisection works because the length grows with the number of services, give or take a byte or two.
        while tried - fits > 1 {
            let middle = fits + (tried - fits) / 2;
            if self.with(&busiest[..middle]).len() <= bytes_max {
                fits = middle;
            } else {
                tried = middle;
            }
        }
        self.with(&busiest[..fits])
    }

    fn with(&self, rates: &[(&ServiceName, &Octaves)]) -> Vec<u8> {
        let sorted: BTreeMap<_, _> = rates.iter().map(|(name, rate)| (name.for_peers(), *rate)).collect();
        let mut before = "";
        let mut wire = Vec::with_capacity(sorted.len());
        for (name, &rate) in &sorted {
            let letters = name.char_indices().zip(before.chars()).take_while(|((_, a), b)| a == b);
            let shared = letters.last().map_or(0, |((at, letter), _)| at + letter.len_utf8());
            let rest = name[shared..].to_owned();
            let shared = u8::try_from(shared).expect("invariant: a name is shorter than 256 bytes");
            wire.push(WireRate { shared, rest, rate: *rate });
            before = name;
        }
        let flags = u8::from(self.outlier) | u8::from(self.isolated) << 1;
        encode(&WireHost { zone: self.zone.as_deref().map(str::to_owned), flags, rates: wire })
    }
}

impl WireHost {
    /// Validates and decodes the status.
    pub(crate) fn into_status(self) -> Result<HostStatus, Malformed> {
        let Self { zone, flags, rates } = self;
        if rates.len() > RATES_MAX || !zone.as_deref().is_none_or(is_valid_name) {
            return Err(Malformed);
        }
        let mut status = HostStatus { zone: zone.map(Into::into), rates: Vec::new(), ..HostStatus::default() };
        (status.outlier, status.isolated) = (flags & 1 != 0, flags & 2 != 0);
        let mut before = String::new();
        for WireRate { shared, rest, rate } in rates {
            let name = before.get(..usize::from(shared)).ok_or(Malformed)?.to_owned() + &rest;
            status.rates.push((ServiceName::from_peer(&name).or(Err(Malformed))?, rate.calls()?));
            before = name;
        }
        Ok(status)
    }
}

impl Octaves {
    /// Rounds a rate in calls per 1,000 seconds; `None` for zero.
    pub(crate) fn of(rate: u32) -> Option<Self> {
        let whole = rate.checked_ilog2()?;
        let is_upper_half = u64::from(rate) * u64::from(rate) >= 1 << (2 * whole + 1);
        u8::try_from(2 * whole + u32::from(is_upper_half)).ok().map(Self)
    }

    /// Returns the rate at the middle of this half octave.
    fn calls(self) -> Result<u32, Malformed> {
        if self.0 > OCTAVES_MAX {
            return Err(Malformed);
        }
        let permille: u64 = if self.0.is_multiple_of(2) { 1_189 } else { 1_682 };
        let calls = ((1_u64 << (self.0 / 2)) * permille).div_ceil(1_000).min(u32::MAX.into());
        // For the smallest rates, the middle would round up into the next half octave.
        let calls = if self.0 < 4 { [1, 1, 2, 3][usize::from(self.0)] } else { calls };
        u32::try_from(calls).or(Err(Malformed))
    }
}

/// The half octave of the largest rate there is.
const OCTAVES_MAX: u8 = 63;

#[cfg(test)]
mod tests;
