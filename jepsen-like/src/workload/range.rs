//! [`Range`]: which bytes of an object a GET asks for, and what the reply must say then.

/// A range of bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Range {
    /// All from this byte on, counted from 0.
    From(u64),
    /// The last so many.
    Last(u64),
    /// From the one byte to the other, which is part of it. It may reach beyond the end.
    Closed(u64, u64),
}

impl Range {
    /// As the request has it.
    pub(super) fn header(self) -> String {
        match self {
            Range::From(first) => format!("bytes={first}-"),
            Range::Last(bytes) => format!("bytes=-{bytes}"),
            Range::Closed(first, last) => format!("bytes={first}-{last}"),
        }
    }

    /// Where it begins in an object of `bytes`, and how long it is; none if it names no byte there.
    fn within(self, bytes: u64) -> Option<(u64, u64)> {
        let (first, end) = match self {
            Range::From(first) => (first, bytes),
            Range::Last(last) => (bytes.saturating_sub(last), bytes),
            Range::Closed(first, last) => (first, bytes.min(last.saturating_add(1))),
        };
        (first < end).then(|| (first, end - first))
    }

    /// Where the bytes lie that were served of an object of `bytes`, if the `Content-Range` that was `said` names what was asked for.
    pub(super) fn served(self, bytes: u64, said: &str) -> Result<(u64, u64), String> {
        let Some((first, length)) = self.within(bytes) else {
            return Err(format!("{} was served of {bytes} bytes", self.header()));
        };
        let expected = format!("bytes {first}-{}/{bytes}", first + length - 1);
        if said == expected { Ok((first, length)) } else { Err(format!("content-range is \"{said}\", not \"{expected}\"")) }
    }

    /// How many bytes an object has of which this range was refused, if the `Content-Range` that was `said` explains it.
    pub(super) fn refused(self, said: &str) -> Result<u64, String> {
        let bytes = said.strip_prefix("bytes */").and_then(|bytes| bytes.parse().ok());
        let bytes = bytes.ok_or_else(|| format!("{} was refused with content-range \"{said}\"", self.header()))?;
        if self.within(bytes).is_none() { Ok(bytes) } else { Err(format!("{} was refused of {bytes} bytes", self.header())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_judged_by_what_it_should_be() {
        assert_eq!(Range::From(0).served(100, "bytes 0-99/100"), Ok((0, 100)));
        assert_eq!(Range::From(40).served(100, "bytes 40-99/100"), Ok((40, 60)));
        assert_eq!(Range::Last(41).served(100, "bytes 59-99/100"), Ok((59, 41)));
        assert_eq!(Range::Last(500).served(100, "bytes 0-99/100"), Ok((0, 100)));
        assert_eq!(Range::Closed(40, 49).served(100, "bytes 40-49/100"), Ok((40, 10)));
        assert_eq!(Range::Closed(99, 99).served(100, "bytes 99-99/100"), Ok((99, 1)));
        assert_eq!(Range::Closed(99, 700).served(100, "bytes 99-99/100"), Ok((99, 1)));
        for (range, said) in [
            (Range::From(40), "bytes 0-59/100"),
            (Range::From(100), "bytes 100-99/100"),
            (Range::Closed(40, 49), "bytes 40-50/100"),
            (Range::Closed(40, 49), "bytes 40-49/101"),
            (Range::Closed(40, 49), ""),
            (Range::Closed(100, 100), "bytes 100-100/100"),
        ] {
            assert!(range.served(100, said).is_err(), "{range:?} {said}");
        }
    }

    #[test]
    fn only_a_range_that_names_no_byte_may_be_refused() {
        assert_eq!(Range::Closed(100, 120).refused("bytes */100"), Ok(100));
        assert_eq!(Range::Last(7).refused("bytes */0"), Ok(0));
        for said in ["bytes */101", "bytes */", "", "bytes 100-120/100"] {
            assert!(Range::Closed(100, 120).refused(said).is_err(), "{said}");
        }
    }
}
