//! Lists a bucket whose lineages may have split. Each lineage is one source of the [merge].
//!
//! Always holds:
//! - **No key is skipped at a border.** A query goes to the owner of the first key that may be listed, and its reply has the range that it
//!   was read under. The next partition gets the same query, continued only after lines that were given. It holds no key below the border,
//!   so a common prefix that lies across one is listed once, whichever side has its keys.
//! - Only a listing of objects can end empty at a border: S3's markers of versions and uploads cannot say how far it came.

use protocol::BucketId;
use runtime::probe;
use std::future::Future;

use crate::Error;
use crate::client::merge::{self, Position};
use crate::format::commands::{Line, Page};
use crate::format::range::Range;
use crate::machine::listing::common_prefix;

/// The keys that a listing is about.
pub(crate) struct ListedKeys<'a> {
    pub bucket: BucketId,
    pub prefix: &'a str,
    pub delimiter: Option<&'a str>,
    /// The key or common prefix at which it continues.
    pub after: Option<&'a str>,
    /// See [`crate::ListQuery::passed`].
    pub passed: Option<&'a str>,
    pub may_end_empty: bool,
}

impl ListedKeys<'_> {
    /// As [`merge::page`]. `fetch` also gets a key. It asks that key's owner in the lineage, and returns the range of the reply.
    pub(crate) async fn page<L, F>(
        &self,
        lineages: usize,
        max: usize,
        enough: impl Fn() -> bool,
        fetch: impl Fn(usize, String, Position, u32) -> F,
    ) -> Result<Page<L>, Error>
    where
        L: Line,
        F: Future<Output = Result<(Page<L>, Range), Error>>,
    {
        merge::page(lineages, max, &enough, |index, from, count| self.page_of_lineage(index, from, count, &enough, &fetch)).await
    }

    /// About `max` lines of one lineage.
    async fn page_of_lineage<L, F>(
        &self,
        index: usize,
        mut from: Position,
        max: u32,
        enough: &impl Fn() -> bool,
        fetch: &impl Fn(usize, String, Position, u32) -> F,
    ) -> Result<Page<L>, Error>
    where
        L: Line,
        F: Future<Output = Result<(Page<L>, Range), Error>>,
    {
        let (mut page, mut range) = fetch(index, self.first_key(&from), from.clone(), max).await?;
        while let Some(border) =
            range.high.filter(|high| !page.truncated && high.bucket == self.bucket && high.key.starts_with(self.prefix))
        {
            let lines = u32::try_from(page.entries.len()).unwrap_or(u32::MAX);
            if lines > max || ((lines > 0 || self.may_end_empty) && enough()) {
                return Ok(Page { truncated: true, passed: (lines == 0).then_some(border.key), ..page });
            }
            probe!("list-crossed-a-border");
            let last = page.entries.last().map(Line::place).map(|(name, place)| (name.to_string(), place));
            from = Position { after: last.or(from.after), passed: Some(border.key) };
            // A full page asks for one more line, to learn whether it is the last.
            let more;
            (more, range) = fetch(index, self.first_key(&from), from.clone(), (max - lines).max(1)).await?;
            page.entries.extend(more.entries);
            let passed = more.passed.filter(|_| page.entries.is_empty());
            page = Page { entries: page.entries, truncated: more.truncated, passed, read: page.read.saturating_add(more.read) };
        }
        Ok(page)
    }

    /// No key before this one is listed behind `from`. It is never empty, so its position lies in the bucket.
    fn first_key(&self, from: &Position) -> String {
        let after = from.after.as_ref().map(|(name, _)| name.as_str()).or(self.after).unwrap_or_default();
        let after = match common_prefix(self.prefix, self.delimiter, after) {
            Some(length) => format!("{}{}", &after[..length], char::MAX),
            None => after.to_owned(),
        };
        let passed = from.passed.as_deref().or(self.passed).unwrap_or_default();
        after.max(format!("{passed}\0")).max(self.prefix.to_owned())
    }
}
