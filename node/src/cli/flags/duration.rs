//! Durations on the command line: a whole number with a unit.
//!
//! Always holds: a bare number means seconds for the flags that have always taken one, and is refused by all others. `--hold 7` must not
//! mean seven seconds.

use std::time::Duration;

const UNITS_MS: [(&str, u64); 5] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
const CENTURY: Duration = Duration::from_hours(36_500 * 24);

type Parser = fn(&str) -> Result<Duration, &'static str>;

/// Parses a duration from 1 ms to a century.
pub(crate) fn parse(text: &str) -> Result<Duration, &'static str> {
    with_unit(text).filter(|duration| !duration.is_zero()).ok_or("expected a whole number with ms, s, m, h or d, from 1ms to 36500d")
}

/// Also takes zero, and a bare number of seconds. More of those than a century count as a century.
pub(crate) fn or_seconds(text: &str) -> Result<Duration, &'static str> {
    let bare = text.parse().ok().map(|seconds| Duration::from_secs(seconds).min(CENTURY));
    bare.or_else(|| with_unit(text)).ok_or("expected a whole number with ms, s, m, h or d, such as 90s or 10m, up to 36500d")
}

/// As `parser`, but only from `least` to `most`, which are written as a user would.
pub(crate) fn between(parser: Parser, least: &'static str, most: &'static str) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    let [from, to] = [least, most].map(|bound| with_unit(bound).expect("a bound has a unit"));
    move |text: &str| {
        let duration = parser(text)?;
        if (from..=to).contains(&duration) { Ok(duration) } else { Err(format!("it must be from {least} to {most}")) }
    }
}

/// `duration` as a flag takes it, in the largest unit that divides it.
pub(crate) fn text(duration: Duration) -> String {
    let ms = duration.as_millis();
    let (unit, unit_ms) = UNITS_MS.into_iter().rfind(|(_, unit_ms)| ms.is_multiple_of((*unit_ms).into())).expect("1 divides all");
    format!("{}{unit}", ms / u128::from(unit_ms))
}

fn with_unit(text: &str) -> Option<Duration> {
    let ms = UNITS_MS.iter().find_map(|(unit, ms)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*ms));
    ms.map(Duration::from_millis).filter(|duration| *duration <= CENTURY)
}
