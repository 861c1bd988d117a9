//! Timestamps of the years 1 to 9999. As in Amazon Ion, each keeps its offset and the precision that it was written with.

use crate::error::{Error, Result, fail, shown};
use std::fmt::{self, Write};
use time::{Date, Duration, Month, OffsetDateTime, UtcOffset};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timestamp {
    pub at: OffsetDateTime,
    precision: DatePart,
}

/// From coarse to fine, and then those that only `EXTRACT` takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum DatePart {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    TimezoneHour,
    TimezoneMinute,
}

/// Take one of `separators` and two digits from the start of `rest`.
fn pair(rest: &mut &[u8], separators: &[u8]) -> Option<u8> {
    let [separator, tens @ b'0'..=b'9', ones @ b'0'..=b'9', after @ ..] = *rest else { return None };
    separators.contains(separator).then(|| {
        *rest = after;
        (tens - b'0') * 10 + (ones - b'0')
    })
}

fn parse_offset(mut rest: &[u8]) -> Option<UtcOffset> {
    let sign = match rest {
        b"" | b"Z" => return Some(UtcOffset::UTC),
        [b'-', ..] => -1,
        _ => 1,
    };
    let hours = pair(&mut rest, b"+-").filter(|hours| *hours < 24)?;
    let minutes = match *rest {
        [] => 0,
        [b':', tens, ones] | [tens, ones] => pair(&mut &[b':', tens, ones][..], b":")?,
        _ => return None,
    };
    UtcOffset::from_hms(sign * hours.cast_signed(), sign * minutes.cast_signed(), 0).ok()
}

impl Timestamp {
    pub(crate) fn from_ms(ms: u64) -> Timestamp {
        let since = Duration::milliseconds(i64::try_from(ms).unwrap_or(i64::MAX));
        Timestamp { at: OffsetDateTime::UNIX_EPOCH.saturating_add(since), precision: DatePart::Second }
    }

    /// From `2007T` to `2007-02-23T12:14:33.079-08:00`. A space may stand before the time. Without an offset it is UTC.
    pub(crate) fn parse(text: &str) -> Option<Timestamp> {
        let (year, rest) = text.split_at_checked(4)?;
        let year = year.parse().ok().filter(|number| *number > 0 && !year.starts_with('+'))?;
        let rest = &mut rest.as_bytes();
        let (month, day) = (pair(rest, b"-"), pair(rest, b"-"));
        let date = Date::from_calendar_date(year, Month::try_from(month.unwrap_or(1)).ok()?, day.unwrap_or(1)).ok()?;
        if *rest == b"T" || (rest.is_empty() && day.is_some()) {
            let precision = day.map(|_| DatePart::Day).or(month.map(|_| DatePart::Month)).unwrap_or(DatePart::Year);
            return Some(Timestamp { at: date.midnight().assume_utc(), precision });
        }
        let (hour, minute, second) = (day.and(pair(rest, b"T "))?, pair(rest, b":")?, pair(rest, b":"));
        let mut nanosecond = 0;
        if let (Some(_), [b'.', b'0'..=b'9', ..]) = (second, *rest) {
            let digits = rest[1..].iter().take_while(|byte| byte.is_ascii_digit());
            nanosecond = digits.clone().chain(&[b'0'; 9]).take(9).fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'));
            *rest = &rest[1 + digits.count()..];
        }
        let at = date.with_hms_nano(hour, minute, second.unwrap_or(0), nanosecond).ok()?.assume_offset(parse_offset(rest)?);
        Some(Timestamp { at, precision: second.map_or(DatePart::Minute, |_| DatePart::Second) })
    }

    pub(crate) fn extract(self, part: DatePart) -> i64 {
        match part {
            DatePart::Year => self.at.year().into(),
            DatePart::Month => u8::from(self.at.month()).into(),
            DatePart::Day => self.at.day().into(),
            DatePart::Hour => self.at.hour().into(),
            DatePart::Minute => self.at.minute().into(),
            DatePart::Second => self.at.second().into(),
            DatePart::TimezoneHour => self.at.offset().whole_hours().into(),
            DatePart::TimezoneMinute => self.at.offset().minutes_past_hour().into(),
        }
    }

    /// `count` parts later. A day that the month lacks becomes its last. `None` if it is out of range.
    pub(crate) fn plus(self, part: DatePart, count: i64) -> Option<Timestamp> {
        let units = count.checked_mul(part.units())?;
        let at = if part <= DatePart::Month {
            let months = u32::try_from(months(self.at).checked_add(units)?).ok()?;
            let (year, month) = ((months / 12).cast_signed(), Month::January.nth_next((months % 12) as u8));
            self.at.replace_date(Date::from_calendar_date(year, month, self.at.day().min(month.length(year))).ok()?)
        } else {
            self.at.checked_add(Duration::seconds(units))?
        };
        (1..=9999).contains(&at.year()).then_some(Timestamp { at, precision: self.precision.max(part) })
    }

    /// The whole parts that pass until `end`. `None` if that is out of range at this one's offset.
    pub(crate) fn until(self, part: DatePart, end: Timestamp) -> Option<i64> {
        if part > DatePart::Month {
            return Some((end.at - self.at).whole_seconds() / part.units());
        }
        let end = end.at.checked_to_offset(self.at.offset())?;
        let (first, last, sign) = if self.at <= end { (self.at, end, 1) } else { (end, self.at, -1) };
        let is_short = (last.day(), last.time()) < (first.day(), first.time());
        Some(sign * (months(last) - months(first) - i64::from(is_short)) / part.units())
    }

    /// Write it by a pattern of `TO_STRING`.
    pub(crate) fn format(self, mut pattern: &str, out: &mut dyn Write) -> Result<()> {
        const CODE: &str = "EvaluatorInvalidTimestampFormatPattern";
        let mut is_quoted = false;
        while let Some(first) = pattern.chars().next() {
            let (bytes, written) = match first {
                '\'' if pattern.starts_with("''") => (2, out.write_char(first)),
                '\'' => {
                    is_quoted = !is_quoted;
                    (1, Ok(()))
                }
                _ if is_quoted || first == 'T' || !first.is_ascii_alphabetic() => (first.len_utf8(), out.write_char(first)),
                _ => {
                    let width = pattern.len() - pattern.trim_start_matches(first).len();
                    (width, self.write_symbol(first, width, out))
                }
            };
            written.map_err(|_| Error::new(CODE, format!("TO_STRING has no symbol {}. Put text in quotes.", shown(&pattern[..bytes]))))?;
            pattern = &pattern[bytes..];
        }
        if is_quoted {
            fail!(EvaluatorUnterminatedTimestampFormatPatternToken, "A quote in the pattern of TO_STRING is not closed.");
        }
        Ok(())
    }

    fn write_symbol(self, symbol: char, width: usize, out: &mut dyn Write) -> fmt::Result {
        let at = self.at;
        let number = match (symbol, width) {
            ('y', 2) => self.extract(DatePart::Year) % 100,
            ('y', 1..=4) => at.year().into(),
            ('M', 1..=2) => self.extract(DatePart::Month),
            ('M', 3) => return write!(out, "{:.3}", at.month()),
            ('M', 4) => return write!(out, "{}", at.month()),
            ('M', 5) => return write!(out, "{:.1}", at.month()),
            ('d', 1..=2) => at.day().into(),
            ('a', 1) => return out.write_str(if at.hour() < 12 { "AM" } else { "PM" }),
            ('h', 1..=2) => ((at.hour() + 11) % 12 + 1).into(),
            ('H', 1..=2) => at.hour().into(),
            ('m', 1..=2) => at.minute().into(),
            ('s', 1..=2) => at.second().into(),
            ('S', 1..=9) => (at.nanosecond() / 10_u32.pow(9 - width as u32)).into(),
            ('n', 1) => at.nanosecond().into(),
            ('X', 1..=5) if at.offset().is_utc() => return out.write_char('Z'),
            ('X' | 'x', 1..=5) => {
                write!(out, "{}{:02}", if at.offset().is_negative() { '-' } else { '+' }, at.offset().whole_hours().abs())?;
                return match (width, at.offset().minutes_past_hour().abs()) {
                    (1, 0) => Ok(()),
                    (3 | 5, minutes) => write!(out, ":{minutes:02}"),
                    (_, minutes) => write!(out, "{minutes:02}"),
                };
            }
            _ => return Err(fmt::Error),
        };
        write!(out, "{number:0width$}")
    }
}

fn months(at: OffsetDateTime) -> i64 {
    i64::from(at.year()) * 12 + i64::from(u8::from(at.month())) - 1
}

impl DatePart {
    /// Its length: in months down to a month, and in seconds below.
    fn units(self) -> i64 {
        match self {
            DatePart::Year => 12,
            DatePart::Month | DatePart::Second => 1,
            DatePart::Day => 86_400,
            DatePart::Hour | DatePart::TimezoneHour => 3600,
            DatePart::Minute | DatePart::TimezoneMinute => 60,
        }
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pattern = match (self.precision, self.at.nanosecond()) {
            (DatePart::Year, _) => "yyyyT",
            (DatePart::Month, _) => "yyyy-MMT",
            (DatePart::Day, _) => "yyyy-MM-ddT",
            (DatePart::Hour | DatePart::Minute, _) => "yyyy-MM-ddTHH:mmXXX",
            (_, 0) => "yyyy-MM-ddTHH:mm:ssXXX",
            (_, fraction) if fraction % 1_000_000 == 0 => "yyyy-MM-ddTHH:mm:ss.SSSXXX",
            (_, fraction) if fraction % 1000 == 0 => "yyyy-MM-ddTHH:mm:ss.SSSSSSXXX",
            _ => "yyyy-MM-ddTHH:mm:ss.SSSSSSSSSXXX",
        };
        self.format(pattern, f).map_err(|_| fmt::Error)
    }
}
