//! Sizes and durations, as messages show them.

use crate::plural::count;
use std::time::Duration;

/// Bytes for people, such as `1.5 GiB`.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let mut value = bytes as f64;
    let mut unit = "bytes";
    for next in UNITS {
        if value < 1024.0 {
            break;
        }
        (value, unit) = (value / 1024.0, next);
    }
    if bytes == 1 {
        return "1 byte".to_owned();
    }
    if unit == "bytes" || value >= 100.0 { format!("{value:.0} {unit}") } else { format!("{value:.1} {unit}") }
}

/// `12 minutes`
pub fn lasting(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..120 => count(seconds.max(1), "second"),
        120..7200 => count(seconds / 60, "minute"),
        7200..172_800 => count(seconds / 3600, "hour"),
        _ => count(seconds / 86_400, "day"),
    }
}
