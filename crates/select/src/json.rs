//! The syntax of JSON (RFC 8259): finds where values end and checks them, without building them. The caller checks UTF-8.

use crate::limits::DEPTH_MAX;
use crate::value::Value;
use bumpalo::Bump;
use std::ops::Range;

/// Why the end of a value was not found.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The input ends too early.
    Incomplete,
    /// At this index, that was expected.
    Expected(usize, &'static str),
    TooDeep,
}

/// Where a member of an object or an element of an array lies.
#[derive(Clone, Default)]
pub(crate) struct Member {
    /// Without its quotes. Empty in an array.
    key: Range<usize>,
    has_escapes: bool,
    pub value: Range<usize>,
}

impl Member {
    #[inline]
    pub(crate) fn key<'a>(&self, text: &'a str, arena: &'a Bump) -> &'a str {
        if self.has_escapes { unescape(&text[self.key.clone()], arena) } else { &text[self.key.clone()] }
    }
}

/// What comes next in an object or an array.
pub(crate) enum Entry {
    /// Only the start of its value is known.
    Member(Member),
    /// The container ends before this index.
    End(usize),
}

pub(crate) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

#[inline]
fn byte(input: &[u8], at: usize) -> Result<u8, Stop> {
    input.get(at).copied().ok_or(Stop::Incomplete)
}

/// The index of the next byte that is not white space.
#[inline]
fn token(input: &[u8], mut at: usize) -> Result<usize, Stop> {
    while is_space(byte(input, at)?) {
        at += 1;
    }
    Ok(at)
}

#[inline]
fn expect(input: &[u8], at: usize, wanted: u8, name: &'static str) -> Result<usize, Stop> {
    if byte(input, at)? == wanted { Ok(at + 1) } else { Err(Stop::Expected(at, name)) }
}

#[inline]
pub(crate) fn entry(input: &[u8], at: usize, is_object: bool, is_first: bool) -> Result<Entry, Stop> {
    let (mut at, mut member) = (token(input, at)?, Member::default());
    if input[at] == if is_object { b'}' } else { b']' } {
        return Ok(Entry::End(at + 1));
    }
    if !is_first {
        at = token(input, expect(input, at, b',', "a comma or a closing bracket")?)?;
    }
    if is_object {
        let (end, has_escapes) = string_end(input, expect(input, at, b'"', "a key in double quotes")?)?;
        (member.key, member.has_escapes) = (at + 1..end - 1, has_escapes);
        at = token(input, expect(input, token(input, end)?, b':', "a colon")?)?;
    }
    member.value = at..at;
    Ok(Entry::Member(member))
}

/// The end of the value that begins at `start`, within `depth` containers. Its own members are added to `members`.
pub(crate) fn value_end(input: &[u8], start: usize, depth: usize, mut members: Option<&mut Vec<Member>>) -> Result<usize, Stop> {
    let word = |word: &'static str| word.bytes().try_fold(start, |at, wanted| expect(input, at, wanted, word));
    let is_object = match byte(input, start)? {
        b'"' => return Ok(string_end(input, start + 1)?.0),
        b'-' | b'0'..=b'9' => return number_end(input, start),
        b't' => return word("true"),
        b'f' => return word("false"),
        b'n' => return word("null"),
        b'{' | b'[' if depth >= DEPTH_MAX => return Err(Stop::TooDeep),
        open @ (b'{' | b'[') => open == b'{',
        _ => return Err(Stop::Expected(start, "a value")),
    };
    let mut at = start + 1;
    loop {
        let mut member = match entry(input, at, is_object, at == start + 1)? {
            Entry::Member(member) => member,
            Entry::End(end) => return Ok(end),
        };
        at = value_end(input, member.value.start, depth + 1, None)?;
        member.value.end = at;
        if let Some(members) = &mut members {
            members.push(member);
        }
    }
}

/// From after the opening quote to after the closing one, and whether there are escapes.
#[inline]
fn string_end(input: &[u8], mut at: usize) -> Result<(usize, bool), Stop> {
    let mut has_escapes = false;
    loop {
        match byte(input, at)? {
            b'"' => return Ok((at + 1, has_escapes)),
            b'\\' => (at, has_escapes) = (escape(input, at)?.1, true),
            0..0x20 => return Err(Stop::Expected(at, "a closing quote or an escape")),
            _ => at += 1,
        }
    }
}

/// The character that the escape at `at` stands for, and its end.
fn escape(input: &[u8], at: usize) -> Result<(char, usize), Stop> {
    const PAIR: &str = "a whole surrogate pair";
    let letter = byte(input, at + 1)?;
    if let Some(index) = b"\"\\/bfnrt".iter().position(|known| *known == letter) {
        return Ok((b"\"\\/\x08\x0c\n\r\t"[index].into(), at + 2));
    }
    let digit = |at| char::from(byte(input, at)?).to_digit(16).ok_or(Stop::Expected(at, "a hexadecimal digit"));
    let unit = |at| (expect(input, at, b'u', "an escape")?..at + 5).try_fold(0, |sum, at| Ok::<u16, Stop>(sum * 16 + digit(at)? as u16));
    let first = unit(at + 1)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Ok((character, at + 6));
    }
    match char::decode_utf16([first, unit(expect(input, at + 6, b'\\', PAIR)?)?]).next() {
        Some(Ok(character)) => Ok((character, at + 12)),
        _ => Err(Stop::Expected(at, PAIR)),
    }
}

fn number_end(input: &[u8], start: usize) -> Result<usize, Stop> {
    let digits = |at: usize| match input[at..].iter().position(|byte| !byte.is_ascii_digit()) {
        None => Err(Stop::Incomplete),
        Some(0) => Err(Stop::Expected(at, "a digit")),
        Some(count) => Ok(at + count),
    };
    let first = start + usize::from(input[start] == b'-');
    let mut at = digits(first)?;
    if input[first] == b'0' && at > first + 1 {
        return Err(Stop::Expected(first, "a number without leading zeros"));
    }
    if input[at] == b'.' {
        at = digits(at + 1)?;
    }
    if matches!(input[at], b'e' | b'E') {
        at = digits(at + 1 + usize::from(matches!(byte(input, at + 1)?, b'+' | b'-')))?;
    }
    // Or a date would pass for three root values.
    if input[at] == b'-' { Err(Stop::Expected(at, "the end of the number")) } else { Ok(at) }
}

/// Those of a valid object or array.
pub(crate) fn members(text: &str) -> impl Iterator<Item = Member> {
    let mut at = 1;
    std::iter::from_fn(move || {
        let Entry::Member(member) = entry(text.as_bytes(), at, text.starts_with('{'), at == 1).expect("it is valid") else { return None };
        at = value_end(text.as_bytes(), member.value.start, 0, None).expect("it is valid");
        Some(Member { value: member.value.start..at, ..member })
    })
}

/// The meaning of a valid value.
pub(crate) fn decode<'a>(text: &'a str, arena: &'a Bump) -> Value<'a> {
    match text.as_bytes()[0] {
        b'"' => Value::Text(unescape(&text[1..text.len() - 1], arena)),
        b't' => Value::Bool(true),
        b'f' => Value::Bool(false),
        b'n' => Value::Null,
        _ => Value::Json(text),
    }
}

fn unescape<'a>(mut text: &'a str, arena: &'a Bump) -> &'a str {
    if !text.contains('\\') {
        return text;
    }
    let mut plain = bumpalo::collections::String::with_capacity_in(text.len(), arena);
    while let Some(at) = text.find('\\') {
        let (character, end) = escape(text.as_bytes(), at).expect("it is valid");
        plain.push_str(&text[..at]);
        plain.push(character);
        text = &text[end..];
    }
    plain.push_str(text);
    plain.into_bump_str()
}

/// Append a valid value without the white space between its tokens.
pub(crate) fn compact(text: &str, out: &mut Vec<u8>) {
    let mut rest = text.as_bytes();
    while let Some(&first) = rest.first() {
        let end = if first == b'"' { string_end(rest, 1).expect("it is valid").0 } else { 1 };
        if !is_space(first) {
            out.extend_from_slice(&rest[..end]);
        }
        rest = &rest[end..];
    }
}
