//! Lookup of names under Unicode normalization: `é` is one character, or an `e` with a combining accent.
//!
//! Keyboards produce the first form, some file systems and pasted texts the second, and they look the same. So settings
//! for one form also apply to the other, unless the file names both.

use std::collections::BTreeMap;

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

/// Looks a name up as given, then in its other normal forms.
pub(crate) fn find<'m, T>(map: &'m BTreeMap<Box<str>, T>, name: &str) -> Option<&'m T> {
    if let found @ Some(_) = map.get(name) {
        return found;
    }
    if name.is_ascii() {
        return None;
    }
    let composed = ComposingNormalizerBorrowed::new_nfc().normalize(name);
    map.get(&*composed).or_else(|| map.get(&*DecomposingNormalizerBorrowed::new_nfd().normalize(name)))
}
