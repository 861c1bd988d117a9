//! [`RateShare`]: one partition's part of a link's rate.
//!
//! It begins with an equal part for each of the bucket's partitions. While it sends, it asks the root leader each second for what the others
//! leave unused. Without an answer it goes back to the equal part.
//!
//! Always holds: a link sends at most twice its rate, and more than its rate only until the partitions have next asked.

use crate::tenants::token_bucket::TokenBucket;
use runtime::time::{Instant, now, sleep};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// Between two claims, and the longest wait for an answer.
const RENEW: Duration = Duration::from_secs(1);
/// A wait is cut into so many parts a second, so that a new share takes effect.
const SLICES: u64 = 16;

#[derive(Default)]
pub(super) struct RateShare(Mutex<ShareState>);

/// Rates are in bytes a second.
#[derive(Default)]
struct ShareState {
    link_rate: Option<u64>,
    equal_parts: u64,
    granted: u64,
    tokens: TokenBucket,
    /// Since the last claim.
    sent_bytes: u64,
    has_waited: bool,
}

impl RateShare {
    /// The whole link may send `link_rate`, and the bucket has so many `partitions`.
    pub(super) fn set_link(&self, link_rate: Option<u64>, partitions: usize) {
        let mut state = self.state();
        (state.link_rate, state.equal_parts) = (link_rate, partitions as u64);
    }

    /// `None` without a limit.
    pub(super) fn bytes_per_second(&self) -> Option<u64> {
        let state = self.state();
        state.link_rate.map(|rate| state.granted.clamp(rate.div_ceil(state.equal_parts.max(1)), rate))
    }

    /// Wait until `bytes` more may be sent.
    pub(super) async fn pace(&self, bytes: usize) {
        let mut left = bytes as u64;
        while let Some(rate) = self.bytes_per_second().filter(|_| left > 0) {
            let slice = u32::try_from((rate / SLICES).clamp(1, left)).unwrap_or(u32::MAX);
            left -= u64::from(slice);
            let wait = self.state().take(slice, rate);
            if !wait.is_zero() {
                sleep(wait).await;
            }
        }
    }

    /// Never returns. `claim` gets the link's rate, the wanted one and a deadline, and returns the granted one.
    pub(super) async fn renew<Fut: Future<Output = Option<u64>>>(&self, claim: impl Fn(u64, u64, Instant) -> Fut) {
        loop {
            sleep(RENEW).await;
            let wish = self.state().take_wish();
            let granted = match wish {
                Some((link_rate, wanted)) => claim(link_rate, wanted, now() + RENEW).await,
                None => None,
            };
            self.state().granted = granted.unwrap_or(0);
        }
    }

    fn state(&self) -> MutexGuard<'_, ShareState> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl ShareState {
    fn take(&mut self, bytes: u32, rate: u64) -> Duration {
        self.tokens.adjust_rate(rate);
        let wait = self.tokens.take(bytes, Duration::MAX, now()).unwrap_or_default();
        self.sent_bytes += u64::from(bytes);
        self.has_waited |= !wait.is_zero();
        wait
    }

    /// The link's rate and the wanted one, if it has sent anything: all if it had to wait, or else a little more than it has used.
    fn take_wish(&mut self) -> Option<(u64, u64)> {
        let (sent, has_waited) = (std::mem::take(&mut self.sent_bytes), std::mem::take(&mut self.has_waited));
        self.link_rate.filter(|_| sent > 0).map(|rate| (rate, if has_waited { rate } else { sent + sent / 4 }))
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn the_only_partition_that_sends_gets_the_whole_rate() {
        let share = RateShare::default();
        share.set_link(Some(1 << 20), 1024);
        assert_eq!(share.bytes_per_second(), Some(1024));
        runtime::process::block_on(async {
            runtime::select! {
                () = share.pace(100 << 10) => {}
                () = share.renew(|_, wanted, _| std::future::ready(Some(wanted))) => {}
                () = sleep(Duration::from_secs(60)) => panic!("it has kept its equal part"),
            }
        });
    }
}
