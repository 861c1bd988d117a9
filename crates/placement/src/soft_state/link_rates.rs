//! Divides the rate of each replication link among the partitions that have something to send.
//!
//! Always holds: the grants of a link that have not lapsed add up to its rate at most.

use control::messages::leader::RateClaim;
use protocol::{BucketId, GroupId};
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// A grant lapses after this time.
const GRANT_AGE_MAX: Duration = Duration::from_secs(4);

struct RateGrant {
    at: Instant,
    wanted: u64,
    granted: u64,
}

#[derive(Default)]
pub(crate) struct LinkRates {
    links: BTreeMap<(BucketId, String), BTreeMap<GroupId, RateGrant>>,
    swept: Option<Instant>,
}

impl LinkRates {
    /// Modest claims get what they want, and the others equal parts of the rest. What another partition holds is free once it has renewed.
    pub(crate) fn grant(&mut self, claim: RateClaim, at: Instant) -> u64 {
        let holds = |grant: &RateGrant| at < grant.at + GRANT_AGE_MAX;
        if self.swept.is_none_or(|swept| at >= swept + GRANT_AGE_MAX) {
            self.links.retain(|_, grants| grants.values().any(holds));
            self.swept = Some(at);
        }
        let RateClaim { link, partition, link_rate, wanted } = claim;
        let grants = self.links.entry(link).or_default();
        grants.retain(|other, grant| *other != partition && holds(grant));
        let mut wishes: Vec<u64> = grants.values().map(|grant| grant.wanted).chain([wanted]).collect();
        wishes.sort_unstable();
        let (mut left, mut greatest) = (link_rate, 0);
        for (served, wish) in wishes.iter().enumerate() {
            greatest = (left / (wishes.len() - served) as u64).min(*wish);
            left -= greatest;
        }
        let free = grants.values().fold(link_rate, |free, grant| free.saturating_sub(grant.granted));
        let granted = wanted.min(greatest).min(free);
        grants.insert(partition, RateGrant { at, wanted, granted });
        granted
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn those_who_send_share_the_whole_rate_and_never_more() {
        let (mut rates, begun) = (LinkRates::default(), runtime::time::now());
        let mut grant = |seconds, partition, wanted| {
            let claim = RateClaim { link: (BucketId(1), "far".to_owned()), partition: GroupId(partition), link_rate: 900, wanted };
            rates.grant(claim, begun + Duration::from_secs(seconds))
        };
        let claims = [(1, 900), (2, 900), (3, 100)];
        assert_eq!(claims.map(|(partition, wanted)| grant(0, partition, wanted)), [900, 0, 0]);
        assert_eq!(claims.map(|(partition, wanted)| grant(1, partition, wanted)), [400, 400, 100]);
        assert_eq!([4, 5].map(|seconds| grant(seconds, 2, 900)), [400, 900]);
    }
}
