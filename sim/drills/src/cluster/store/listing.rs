//! The trials of listings that end their pages for lack of time, among keys that are hidden behind delete markers.

use crate::cluster::{BUCKET, PATIENCE, Store, answered, served};
use crate::{Verdict, demand, same};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::FutureExt;
use jepsen_like::s3::{Client, Element, Error, Request};
use rand::RngExt;
use runtime::rpc::Leg;
use runtime::side::{self, Fate};
use runtime::time;
use sim::protection;
use std::collections::BTreeSet;
use std::time::Duration;

const KEYS: usize = 120;
const PAGES_MAX: usize = 4 * KEYS;
/// In the name of every hidden key, and of no other.
const SECRET: &str = "secret";

/// One way to list the bucket.
#[derive(Clone, Copy, Debug)]
struct Listing {
    is_second_version: bool,
    delimiter: &'static str,
    max: usize,
}

impl Store {
    /// The pages add up to the visible keys. A caller other than the owner learns nothing of a hidden key from its position, and cannot
    /// bring a position of its own making.
    pub(super) async fn listings_are_cut(&mut self) -> Verdict {
        self.await_level().await?;
        let owner = self.client();
        let callers = protection::callers(&self.cluster.operator(), "drill", time::now() + PATIENCE).await;
        let member = owner.with_credentials(callers.map_err(|error| error.to_string())?.member);
        let visible = self.hide_most_keys().await?;
        for (is_second_version, delimiter) in [(false, ""), (false, "/"), (true, ""), (true, "/")] {
            let listing = Listing { is_second_version, delimiter, max: if self.random.random() { 1000 } else { 2 } };
            let rolled_up =
                |key: &String| key.split_once('/').filter(|_| delimiter == "/").map_or(key.clone(), |(top, _)| format!("{top}/"));
            let expected: Vec<String> = visible.iter().map(rolled_up).collect::<BTreeSet<_>>().into_iter().collect();
            let (entries, plain) = listing.follow(&owner).await?;
            same(&format!("{listing:?} of the owner"), &entries, &expected)?;
            let (entries, sealed) = listing.follow(&member).await?;
            same(&format!("{listing:?} of a user"), &entries, &expected)?;
            for position in &sealed {
                let decoded = String::from_utf8_lossy(&URL_SAFE_NO_PAD.decode(position).unwrap_or_default()).into_owned();
                demand(!position.contains(SECRET) && !decoded.contains(SECRET), || format!("{listing:?} shows a hidden key to a user"))?;
                same("the length of a sealed position", position.len(), sealed[0].len())?;
            }
            if let Some(position) = sealed.first() {
                let other = Listing { delimiter: if delimiter.is_empty() { "/" } else { "" }, ..listing };
                is_refused("a position of another listing", other.page(&member, position).await)?;
            }
            if let Some(position) = plain.first().filter(|_| is_second_version) {
                is_refused("the owner's position in a user's listing", listing.page(&member, position).await)?;
            }
        }
        Ok(())
    }

    /// The partitions answer so slowly that no request can scan all hidden keys by its deadline. Each page must make some progress.
    pub(super) async fn listings_are_slow(&mut self) -> Verdict {
        let mut visible = self.hide_most_keys().await?;
        visible.sort_unstable();
        let delay = Duration::from_millis(self.random.random_range(100..400));
        let _slow = side::intercept(&self.cluster.machines[0], move |_, leg| match leg {
            Leg::Request => Fate::Passes,
            Leg::Reply => Fate::Held(time::sleep(delay).boxed()),
        });
        let listing = Listing { is_second_version: self.random.random(), delimiter: "", max: 1000 };
        same(&format!("{listing:?}"), listing.follow(&self.client()).await?.0, visible)
    }

    /// Fills a versioned bucket with delete markers, and a few objects. Returns the keys of those.
    async fn hide_most_keys(&mut self) -> Result<Vec<String>, String> {
        let owner = self.client();
        let enable = Request::bucket("PUT", BUCKET).query("versioning", "");
        let enable = enable.source("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
        served("versioning", || owner.call_whole(&enable)).await?;
        let (mut visible, mut hidden) = (Vec::new(), Vec::new());
        for number in 0..KEYS {
            let folder = ["", "a/", "b/", "b/c/", "z/"][self.random.random_range(0..5)];
            match self.random.random_bool(0.05) {
                true => visible.push(format!("{folder}{number:03}")),
                false => hidden.push(format!("{folder}{number:03}{SECRET}{}", "x".repeat(self.random.random_range(0..700)))),
            }
        }
        for key in &visible {
            self.put(key, 1).await?;
        }
        for _ in 0..2 {
            served("deletions", || owner.delete_objects(BUCKET, &hidden)).await?;
        }
        Ok(visible)
    }
}

impl Listing {
    /// All entries in the order of their pages, and the positions that empty pages gave.
    async fn follow(self, client: &Client) -> Result<(Vec<String>, Vec<String>), String> {
        let (mut entries, mut positions, mut position) = (Vec::new(), Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let page = self.page(client, &position).await.map_err(|error| format!("{self:?}: {error}"))?;
            let keys = page.all("Contents").map(|row| row.text_of("Key"));
            let mut lines: Vec<&str> = keys.chain(page.all("CommonPrefixes").map(|row| row.text_of("Prefix"))).collect();
            lines.sort_unstable();
            entries.extend(lines.iter().map(|line| (*line).to_owned()));
            if page.text_of("IsTruncated") != "true" {
                return Ok((entries, positions));
            }
            let next = page.text_of(if self.is_second_version { "NextContinuationToken" } else { "NextMarker" });
            position = if next.is_empty() { lines.last().copied().unwrap_or_default() } else { next }.to_owned();
            positions.extend(lines.is_empty().then(|| position.clone()));
        }
        Err(format!("{self:?} does not end"))
    }

    /// The page at `position`; the first if that is empty.
    async fn page(self, client: &Client, position: &str) -> Result<Element, Error> {
        let mut request = Request::bucket("GET", BUCKET).query("max-keys", self.max.to_string());
        let name = if self.is_second_version { "continuation-token" } else { "marker" };
        for (name, value) in [("list-type", if self.is_second_version { "2" } else { "" }), ("delimiter", self.delimiter), (name, position)]
        {
            request = if value.is_empty() { request } else { request.query(name, value) };
        }
        answered(|| client.call(&request)).await?.xml().await
    }
}

fn is_refused(what: &str, outcome: Result<Element, Error>) -> Verdict {
    same(what, outcome.err().and_then(|error| error.status()), Some(400))
}
