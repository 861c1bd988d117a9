//! Which buckets the metrics name, and how the others are summed. Pure.
//!
//! Every node names the largest buckets, so that the lines of all nodes can be added up. The others share the label [`REST`].
//!
//! Always holds: a figure that lacks a partition's answer has no line, so none is too small.

use node_health::overview::Labels;
use node_health::usage::BucketUsage;
use std::cmp::Reverse;

/// No bucket can have this name.
pub(super) const REST: &str = "_other";

/// The names of `sizes`, the largest first. While a size is unknown, those that are named stay so: an outage must not end their lines.
pub(super) fn rank(mut sizes: Vec<(&str, Option<u64>)>, is_named: impl Fn(&str) -> bool) -> Vec<&str> {
    let is_incomplete = sizes.iter().any(|(_, bytes)| bytes.is_none());
    sizes.sort_unstable_by_key(|&(name, bytes)| (Reverse(is_incomplete && is_named(name)), Reverse(bytes), name));
    sizes.into_iter().map(|(name, _)| name).collect()
}

/// A line for each of `buckets` that is named, and one that merges the others, if there are any. `figure` is `None` if it is unknown.
pub(super) fn lines<'a>(
    buckets: impl Iterator<Item = &'a BucketUsage>,
    is_named: impl Fn(&str) -> bool,
    figure: impl Fn(&BucketUsage) -> Option<f64>,
    merge: fn(f64, f64) -> f64,
) -> Vec<(Labels, f64)> {
    let (named, others): (Vec<_>, Vec<_>) = buckets.partition(|bucket| is_named(&bucket.name));
    let rest = others.into_iter().map(&figure).reduce(|merged, next| Some(merge(merged?, next?))).flatten();
    let figures = named.into_iter().map(|bucket| (bucket.name.as_str(), figure(bucket))).chain([(REST, rest)]);
    figures.filter_map(|(name, value)| Some((vec![("bucket", name.to_owned())], value?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_come_first_unless_a_size_is_unknown() {
        let ranked = |bytes| rank(vec![("a", bytes), ("c", Some(5)), ("b", Some(5))], |name| name == "a");
        assert_eq!(ranked(Some(1)), ["b", "c", "a"]);
        assert_eq!(ranked(None), ["a", "b", "c"]);
    }

    #[test]
    fn a_rest_with_an_unknown_part_has_no_line() {
        let printed = |last: Option<f64>| {
            let buckets = ["a", "b", "c"].map(|name| BucketUsage {
                name: name.to_owned(),
                account: String::new(),
                usage: None,
                quota: Default::default(),
            });
            let figure = |bucket: &BucketUsage| match bucket.name.as_str() {
                "a" => Some(1.0),
                "b" => Some(2.0),
                _ => last,
            };
            let lines = lines(buckets.iter(), |name| name == "a", figure, |sum, next| sum + next);
            Vec::from_iter(lines.iter().map(|(labels, value)| format!("{} {value}", labels[0].1)))
        };
        assert_eq!(printed(Some(4.0)), ["a 1", "_other 6"]);
        assert_eq!(printed(None), ["a 1"]);
    }
}
