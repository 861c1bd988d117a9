//! Checks the source's listing against a second one, which another S3 operation makes.
//!
//! Always holds: nothing is reported before both listings have ended. Until then, a key that is late would pass for a missing one.

use super::gap::ImportGap;
use super::obstacle::{Attempt, ImportObstacle};
use super::pass::BucketPass;
use remote::{Entry, Error, Listing};

const NAMED_KEYS_MAX: usize = 1000;
const REMEDY: &str = "If the source's writers have stopped, copy what it serves with any client";

pub(super) struct SecondListing {
    /// Of the current objects, or why there is none.
    listing: Result<Listing, Error>,
    /// The first of the `differing` keys.
    named: Vec<String>,
    differing: usize,
}

impl SecondListing {
    pub(super) fn new(listing: Listing) -> SecondListing {
        SecondListing { listing: Ok(listing), named: Vec::new(), differing: 0 }
    }

    /// Takes the next key of the first listing, with its current object. `None` is the end of that listing.
    pub(super) async fn advance(&mut self, key: Option<&str>, current: Option<&Entry>) -> Attempt<()> {
        let mut second = None;
        while let Ok(listing) = &mut self.listing {
            match next_up_to(listing, key).await {
                Ok(None) => break,
                Ok(Some(entry)) if Some(entry.key.as_str()) == key => second = Some(entry),
                Ok(Some(entry)) => self.note(entry.key),
                Err(error) if error.is_disorder() || error.is_transient() => return Err(ImportObstacle::Source(error)),
                Err(error) => self.listing = Err(error),
            }
        }
        let agrees = match (second, current) {
            (Some(second), Some(first)) => second.size == first.size && (second.etag.is_empty() || second.etag == first.etag),
            (second, first) => second.is_none() && first.is_none(),
        };
        if let Some(key) = key.filter(|_| self.listing.is_ok() && !agrees) {
            self.note(key.to_owned());
        }
        Ok(())
    }

    pub(super) fn report(&self, pass: &BucketPass) {
        for key in &self.named {
            pass.gap(ImportGap::Unlisted, Some(key), &format!("two listings of the source disagree on this key. {REMEDY}"));
        }
        if self.differing > self.named.len() {
            let more = self.differing - self.named.len();
            pass.gap(ImportGap::Unlisted, None, &format!("two listings of the source disagree on {more} more keys. {REMEDY}"));
        }
        if let Err(error) = &self.listing {
            pass.gap(ImportGap::Uncounted, None, &format!("the source's listing is unchecked, because a second one failed: {error}"));
        }
    }

    fn note(&mut self, key: String) {
        self.differing += 1;
        if self.named.len() < NAMED_KEYS_MAX {
            self.named.push(key);
        }
    }
}

async fn next_up_to(listing: &mut Listing, key: Option<&str>) -> Result<Option<Entry>, Error> {
    let is_due = listing.peek().await?.is_some_and(|entry| key.is_none_or(|key| entry.key.as_str() <= key));
    if is_due { listing.next().await } else { Ok(None) }
}
