//! [`Range`]: the keys that a page of a listing speaks of, and what a page must be whatever the bucket holds.

use std::collections::BTreeMap;

use super::Violation;
use crate::history::{Action, After, History, List, ListKind, Operation, Outcome, Page, Value};

/// Most entries of a page, whatever is asked.
const KEYS_MAX: usize = 1000;

/// What a page tells of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cover {
    Shown(Option<Value>),
    NotShown,
    /// Under a common prefix that is shown.
    UnderPrefix,
    Outside,
}

/// A page, and which keys it speaks of.
pub(super) struct Range<'a> {
    pub operation: &'a Operation,
    pub list: &'a List,
    pub page: &'a Page,
    /// Only entries behind this one.
    after: Option<&'a str>,
    /// Where `after` lies inside a common prefix although no page of this listing ended there, S3's documents do not
    /// say whether the rest of that prefix is shown.
    continued: bool,
    /// Only entries up to this one.
    through: Option<&'a str>,
    /// When the first of those pages without entries began that this one goes on behind, or this one itself.
    since: u64,
    /// The first entry that is shown.
    first: Option<&'a str>,
    shown: BTreeMap<&'a str, Option<Value>>,
}

impl<'a> Range<'a> {
    /// What the page says of `key`.
    pub(super) fn cover(&self, key: &str) -> Cover {
        let Some(entry) = entry(self.list, key) else { return Cover::Outside };
        if self.list.keys_max == Some(0) || !self.is_in_range(entry) {
            return Cover::Outside;
        }
        if is_common_prefix(self.list, entry) {
            return if self.page.prefixes.iter().any(|prefix| prefix == entry) { Cover::UnderPrefix } else { Cover::NotShown };
        }
        self.shown.get(key).map_or(Cover::NotShown, |value| Cover::Shown(*value))
    }

    /// Since when `key` may have been read for this page.
    pub(super) fn begun(&self, key: &str) -> u64 {
        let is_first = |entry| self.first.is_none_or(|first| entry < first);
        if entry(self.list, key).is_some_and(is_first) { self.since } else { self.operation.begun }
    }

    fn is_in_range(&self, entry: &str) -> bool {
        let begins = self.after.is_none_or(|after| entry > after && !self.is_cut(entry));
        begins && self.through.is_none_or(|through| entry <= through)
    }

    /// Whether `entry` is a common prefix within which the page begins.
    fn is_cut(&self, entry: &str) -> bool {
        self.after.is_some_and(|after| after.starts_with(entry)) && is_common_prefix(self.list, entry)
    }

    /// Whether the page may or may not speak of `entry`.
    pub(super) fn is_open_to_doubt(&self, entry: &str) -> bool {
        !self.continued && self.is_cut(entry)
    }
}

/// The entry of a listing in which `key` stands: itself, or its common prefix.
pub(super) fn entry<'k>(list: &List, key: &'k str) -> Option<&'k str> {
    let rest = key.strip_prefix(list.prefix.as_str())?;
    let rolled = if list.delimiter.is_empty() { None } else { rest.find(&list.delimiter) };
    Some(rolled.map_or(key, |at| &key[..list.prefix.len() + at + list.delimiter.len()]))
}

/// Where a page goes on.
#[derive(Clone, Copy)]
struct ResumePoint<'a> {
    /// This entry, if any was shown or named.
    after: Option<&'a str>,
    /// Since when what is behind it may have been read; `None`: only by the page that goes on.
    since: Option<u64>,
}

/// The ranges of all pages of `history`, and what is wrong with the pages themselves.
pub(super) fn ranges(history: &History) -> (Vec<Range<'_>>, Vec<Violation>) {
    let mut violations = Vec::new();
    let mut ranges: Vec<Range<'_>> = Vec::new();
    // Pages of each listing, by their tokens.
    let mut tokens: BTreeMap<(u64, &str), ResumePoint<'_>> = BTreeMap::new();
    let mut markers: BTreeMap<(u64, &str), ResumePoint<'_>> = BTreeMap::new();
    for operation in &history.operations {
        let (Action::List(list), Outcome::Listed(page)) = (&operation.action, &operation.outcome) else { continue };
        let mut say = |key: &str, reason: String| {
            let reason = format!("{reason} (page of listing {} begun at {})", list.listing, operation.begun);
            violations.push(Violation::Listing { key: key.to_owned(), reason });
        };
        let (behind, continued) = match &list.after {
            After::Start => (ResumePoint { after: None, since: None }, false),
            After::Key(key) => match markers.get(&(list.listing, key.as_str())) {
                Some(behind) => (*behind, true),
                None => (ResumePoint { after: Some(key), since: None }, false),
            },
            After::Token(token) => match tokens.get(&(list.listing, token.as_str())) {
                Some(behind) => (*behind, true),
                None => {
                    say("", format!("it goes on at token {token}, which no earlier page of its listing gave"));
                    continue;
                }
            },
        };
        let last_key = page.keys.last().map(|listed| listed.key.as_str());
        let last = last_key.max(page.prefixes.last().map(String::as_str));
        let first = page.keys.first().map(|listed| listed.key.as_str()).into_iter().chain(page.prefixes.first().map(String::as_str)).min();
        let since = behind.since.unwrap_or(operation.begun);
        let shown = page.keys.iter().map(|listed| (listed.key.as_str(), listed.value)).collect();
        // An empty page tells nothing until it is known how far it came.
        let through = page.truncated.then(|| last.or(behind.after).unwrap_or(""));
        let range = Range { operation, list, page, after: behind.after, continued, through, since, first, shown };
        judge_page(&range, last, &mut say);
        if let Some(next) = &page.next {
            let behind = match last {
                Some(_) => ResumePoint { after: last, since: None },
                None => ResumePoint { after: behind.after, since: Some(since) },
            };
            match list.kind {
                ListKind::V1 => markers.insert((list.listing, next), behind),
                ListKind::V2 => tokens.insert((list.listing, next), behind),
            };
        }
        ranges.push(range);
    }
    (ranges, violations)
}

/// What a page must be whatever the bucket holds.
fn judge_page(range: &Range<'_>, last: Option<&str>, say: &mut impl FnMut(&str, String)) {
    let (list, page) = (range.list, range.page);
    let count = page.keys.len() + page.prefixes.len();
    let most = list.keys_max.map_or(KEYS_MAX, |most| KEYS_MAX.min(usize::try_from(most).unwrap_or(KEYS_MAX)));
    if count > most {
        say(last.unwrap_or(""), format!("{count} entries, at most {most} were asked for"));
    }
    if page.truncated && page.next.is_none() && most > 0 {
        say(last.unwrap_or(""), "truncated, and nothing to go on with".to_owned());
    }
    let stands_still = match (&list.after, &page.next) {
        (After::Key(before) | After::Token(before), Some(next)) => before == next,
        _ => false,
    };
    if page.truncated && stands_still {
        say(last.unwrap_or(""), "truncated, and the next page begins where it began".to_owned());
    }
    if list.kind == ListKind::V1 && page.truncated && last.is_some() && page.next.as_deref() != last {
        say(last.unwrap_or(""), format!("the next marker is {:?}, the last entry another", page.next));
    }
    let keys = page.keys.iter().map(|listed| (listed.key.as_str(), false));
    let prefixes = page.prefixes.iter().map(|prefix| (prefix.as_str(), true));
    let mut before: [Option<&str>; 2] = [None, None];
    for (name, is_prefix) in keys.chain(prefixes) {
        let previous = before[usize::from(is_prefix)].replace(name);
        if previous.is_some_and(|previous| previous >= name) {
            say(name, "listed twice, or out of order".to_owned());
        }
        let stands = entry(list, name) == Some(name) && is_prefix == is_common_prefix(list, name);
        if !stands {
            say(name, format!("no {} of this listing", if is_prefix { "common prefix" } else { "key" }));
        } else if range.after.is_some_and(|after| name <= after) && !range.is_open_to_doubt(name) {
            say(name, format!("shown again, or before the page's beginning {:?}", range.after));
        }
    }
}

/// Whether `name`, as it stands, is a common prefix of this listing.
fn is_common_prefix(list: &List, name: &str) -> bool {
    let rest = name.strip_prefix(list.prefix.as_str()).filter(|rest| !rest.is_empty() && !list.delimiter.is_empty());
    rest.is_some_and(|rest| rest.find(&list.delimiter).is_some_and(|at| at + list.delimiter.len() == rest.len()))
}
