//! The header `x-amz-expiration`: when the current version of a key is due under its bucket's lifecycle, and by which rule.
//!
//! An imported or replicated version keeps its modification time, but ages from its arrival, which its record does not hold. So where a
//! rule counts its days, it gets no header rather than a wrong date.

use super::{Operations, REPLY_TIMEOUT, http_date};
use metadata::{Extra, VersionSource};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::lifecycle::{Expiration, Filter, Rule};
use protocol::{Lifecycle, Record};
use runtime::time::now;

/// What is escaped in the id of a rule.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// The year 10000 begins, which an HTTP date cannot name.
const NEVER_MS: u64 = 253_402_300_800_000;

impl Operations {
    /// The header for a current version that was just written. `None`: no rule expires it, or the rules are not known in time.
    pub(super) async fn expiration(&self, bucket: &str, key: &str, record: &Record) -> Option<String> {
        self.fetch_expiration(bucket, key, record, self.permit.replica().is_some()).await
    }

    /// The same for one that was read.
    pub(super) async fn expiration_of_stored(&self, bucket: &str, key: &str, record: &Record, extra: &Extra) -> Option<String> {
        let is_foreign =
            extra.ranked.as_ref().is_some_and(|facts| matches!(facts.source, VersionSource::Import | VersionSource::Replication));
        self.fetch_expiration(bucket, key, record, is_foreign).await
    }

    async fn fetch_expiration(&self, bucket: &str, key: &str, record: &Record, is_foreign: bool) -> Option<String> {
        let bucket = self.permit.held(bucket)?.bucket;
        let fetch = || {
            let (control, bucket) = (self.cluster.control.clone(), bucket.clone());
            async move {
                let known = control.bucket_lifecycle(&bucket.name, now() + REPLY_TIMEOUT).await.ok()?;
                // A pending change becomes final under the same attempt.
                (known.bucket.id == bucket.id).then(|| known.setting.unwrap_or(known.set))
            }
        };
        let lifecycle = self.lifecycles.get(bucket.id, bucket.attempt, fetch).await?;
        header(&lifecycle, key, record, is_foreign)
    }
}

/// Of the rule that is due first.
fn header(lifecycle: &Lifecycle, key: &str, record: &Record, is_foreign: bool) -> Option<String> {
    let due_ms = |rule: &Rule| match rule.expiration? {
        Expiration::Days(days) => {
            record.modified_ms.checked_add(u64::from(days).checked_mul(lifecycle.day_ms)?)?.checked_next_multiple_of(lifecycle.day_ms)
        }
        Expiration::At(time_ms) => Some(time_ms),
        Expiration::Markers(_) => None,
    };
    let rules = lifecycle.rules.iter().filter(|rule| rule.enabled && selects(&rule.filter, key, record));
    let (ms, rule) = rules.filter_map(|rule| Some((due_ms(rule).filter(|ms| *ms < NEVER_MS)?, rule))).min_by_key(|(ms, _)| *ms)?;
    // Its true date is later, so a fixed date that comes first is still right.
    if is_foreign && matches!(rule.expiration, Some(Expiration::Days(_))) {
        return None;
    }
    Some(format!("expiry-date=\"{}\", rule-id=\"{}\"", http_date(ms)?.to_str().ok()?, utf8_percent_encode(&rule.id, ESCAPED)))
}

fn selects(filter: &Filter, key: &str, record: &Record) -> bool {
    let Filter { prefix, tags, larger_than, smaller_than } = filter;
    prefix.as_deref().is_none_or(|prefix| key.starts_with(prefix))
        && tags.iter().all(|tag| record.tags.contains(tag))
        && larger_than.is_none_or(|bytes| record.bytes > bytes)
        && smaller_than.is_none_or(|bytes| record.bytes < bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::lifecycle::DAY_MS;
    use protocol::{Body, Revision};

    #[test]
    fn the_earliest_rule_that_selects_the_object_is_named() {
        let tag = |key: &str| (key.to_owned(), "1".to_owned());
        let record = Record {
            revision: Revision(1),
            null: true,
            bytes: 5,
            etag: String::new(),
            checksum: None,
            headers: Default::default(),
            modified_ms: DAY_MS / 2,
            tags: vec![tag("a")],
            body: Body::Blobs(Vec::new()),
        };
        let shown = |rules| header(&Lifecycle { day_ms: DAY_MS, rules }, "logs/1", &record, false);
        let rule = |id: &str, expiration| Rule { id: id.into(), enabled: true, expiration: Some(expiration), ..Rule::default() };
        let fits = Filter { prefix: Some("logs/".into()), tags: vec![tag("a")], larger_than: Some(4), smaller_than: Some(6) };
        let two_days = |filter| Rule { filter, ..rule("two \"days\"\n", Expiration::Days(2)) };
        assert_eq!(
            shown(vec![rule("later", Expiration::At(4 * DAY_MS)), two_days(fits.clone())]).unwrap(),
            "expiry-date=\"Sun, 04 Jan 1970 00:00:00 GMT\", rule-id=\"two%20%22days%22%0A\""
        );
        let of_import = |due| header(&Lifecycle { day_ms: DAY_MS, rules: vec![rule("r", due)] }, "logs/1", &record, true).is_some();
        assert_eq!([Expiration::Days(2), Expiration::At(DAY_MS)].map(of_import), [false, true]);
        for other in [
            two_days(Filter { prefix: Some("logs/2".into()), ..fits.clone() }),
            two_days(Filter { tags: vec![tag("a"), tag("b")], ..fits.clone() }),
            two_days(Filter { larger_than: Some(5), ..fits.clone() }),
            two_days(Filter { smaller_than: Some(5), ..fits.clone() }),
            Rule { enabled: false, ..two_days(fits) },
            rule("markers", Expiration::Markers(true)),
            rule("never", Expiration::Days(u32::MAX)),
        ] {
            assert_eq!(shown(vec![other.clone()]), None, "{other:?}");
        }
    }
}
