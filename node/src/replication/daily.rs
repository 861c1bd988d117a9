//! The root group's leader verifies each link once a day, one link at a time.
//!
//! A remote can lose what it acknowledged, and a deletion by version id can make the two sides serve different versions. Nothing else
//! would show either. The times are in the directory, so a new leader keeps the schedule.

use super::link::{ByteDifferences, LastVerification, ReplicationLink};
use super::verifier::{LinkVerifier, VerifyOptions, soon};
use placement::level::LEVEL_6;
use placement::{Directory, Edit};
use runtime::shrinkable;
use runtime::time::{sleep, wall_ms};
use std::collections::BTreeSet;
use std::time::Duration;

const LEADER_CHECK: Duration = Duration::from_secs(60);
/// Also the time until a verification that failed is tried again.
const ROUND_PAUSE: Duration = Duration::from_secs(3600);
const INTERVAL_MS: u64 = 86_400_000;

impl LinkVerifier {
    /// Never ends.
    pub async fn verify_daily(self, leads_root: impl Fn() -> bool + Sync) {
        let leads_root = &leads_root;
        let until_leading_is = |wanted: bool| async move {
            while leads_root() != wanted {
                sleep(LEADER_CHECK).await;
            }
        };
        loop {
            until_leading_is(true).await;
            runtime::select! {
                () = until_leading_is(false) => {}
                () = self.run_rounds() => {}
            }
        }
    }

    async fn run_rounds(&self) {
        loop {
            if self.placement.level() >= LEVEL_6
                && let Err(error) = self.verify_due_links().await
            {
                tracing::debug!(%error, "replication links were not verified");
            }
            sleep(shrinkable("replication-verify-daily", ROUND_PAUSE, LEADER_CHECK)).await;
        }
    }

    async fn verify_due_links(&self) -> Result<(), placement::Error> {
        let directory = self.placement.directory_now(soon()).await?;
        let mut links = ReplicationLink::fetch_all(&self.placement, soon()).await?;
        let names: BTreeSet<String> = links.iter().map(ReplicationLink::row_name).collect();
        let remove_stale = |_: &Directory, edit: &mut Edit| {
            let rows = directory.all::<LastVerification>();
            rows.iter().filter(|(name, _)| !names.contains(name)).for_each(|(name, _)| edit.remove::<LastVerification>(name));
            let rows = directory.all::<ByteDifferences>();
            rows.iter().filter(|(name, _)| !names.contains(name)).for_each(|(name, _)| edit.remove::<ByteDifferences>(name));
            Ok(())
        };
        self.placement.edit(soon(), remove_stale).await?;

        let last = |link: &ReplicationLink| directory.get::<LastVerification>(&link.row_name());
        links.sort_by_cached_key(|link| last(link).map(|last| last.time_ms));
        let interval_ms = shrinkable("replication-verify-daily", INTERVAL_MS, 0);
        for link in links {
            match last(&link) {
                // From now on `status` can tell for how long it has gone unverified.
                None => self.record(&link, None, None).await?,
                Some(last) if last.differing_keys.is_some() && wall_ms().abs_diff(last.time_ms) < interval_ms => continue,
                Some(_) => {}
            }
            match self.verify(&link, VerifyOptions::default(), &mut |_| {}).await.map(|totals| totals.differing_keys) {
                Ok(0) => {}
                Ok(keys) => tracing::warn!(%link, keys, "a remote differs: `keepstone replication verify` names the keys"),
                Err(error) => tracing::warn!(%link, %error, "a remote could not be verified; it is tried again in an hour"),
            }
        }
        Ok(())
    }
}
