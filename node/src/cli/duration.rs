//! Durations on the command line.

use std::time::Duration;

const UNITS_MS: [(&str, u64); 5] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
const CENTURY_MS: u64 = 36_500 * 86_400_000;

/// Parses a whole number with a unit, from 1 ms to a century.
pub fn parse(text: &str) -> Result<Duration, &'static str> {
    let ms = UNITS_MS.iter().find_map(|(unit, ms)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*ms));
    let duration = ms.filter(|ms| (1..=CENTURY_MS).contains(ms)).map(Duration::from_millis);
    duration.ok_or("expected a whole number with ms, s, m, h or d, from 1ms to 36500d")
}
