//! Formats durations in few columns.

/// A duration in at most seven columns: `250ms`, `1.5s`, `99s`, `1m 59s`, `1h 59m`, `4d 3h`. With two units, the smaller
/// one is rounded to the nearest.
#[must_use]
pub fn brief(ms: u64) -> String {
    let rounded = |unit_ms: u64| ms.saturating_add(unit_ms / 2) / unit_ms;
    let pair = |small: u64, per_large: u64, [large_unit, small_unit]: [char; 2]| match small % per_large {
        0 => format!("{}{large_unit}", small / per_large),
        rest => format!("{}{large_unit} {rest}{small_unit}", small / per_large),
    };
    let seconds = ms / 1_000;
    match seconds {
        0 => format!("{ms}ms"),
        1..60 if ms % 1_000 >= 100 => format!("{seconds}.{}s", ms % 1_000 / 100),
        1..100 => format!("{seconds}s"),
        100..3_600 => pair(rounded(1_000), 60, ['m', 's']),
        3_600..172_800 => pair(rounded(60_000), 60, ['h', 'm']),
        172_800..8_640_000 => pair(rounded(3_600_000), 24, ['d', 'h']),
        8_640_000..86_400_000 => format!("{}d", seconds / 86_400),
        _ => ">999d".to_owned(),
    }
}

/// Like [`brief`], for microseconds.
#[must_use]
pub fn brief_us(us: u64) -> String {
    match us {
        0..1_000 => format!("{us}us"),
        1_000..10_000 if us % 1_000 >= 100 => format!("{}.{}ms", us / 1_000, us % 1_000 / 100),
        _ => brief(us / 1_000),
    }
}
