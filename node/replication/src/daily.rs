//! The root group's leader verifies each link once a day, one link at a time.
//!
//! A remote can lose what it acknowledged, and a deletion by version id can make the two sides serve different versions. Nothing else
//! would show either. The times are in the directory, so a new leader keeps the schedule.
//!
//! It also searches a link for unsent versions whenever the settings of its bucket have changed.

use super::inspection::GROUP_WAIT;
use super::link::{ByteDifferences, LastVerification, LinkReview, ReplicationLink};
use super::verifier::{LinkVerifier, PassPurpose};
use control::{Directory, Edit};
use gateway::replication::ResyncMarks;
use runtime::shrinkable;
use runtime::time::{now, sleep, wall_ms};
use std::collections::BTreeSet;
use std::time::Duration;

/// The job that the node runs it as.
const JOB: &str = "verify-replicas";
const LEADER_CHECK: Duration = Duration::from_secs(60);
/// Also the time until a verification that failed is tried again.
const ROUND_PAUSE: Duration = Duration::from_hours(1);
const CHANGE_CHECK: Duration = Duration::from_secs(5);
const INTERVAL_MS: u64 = 86_400_000;

impl LinkVerifier {
    /// Never ends.
    pub async fn verify_daily(self, leads_root: impl Fn() -> bool + Sync) {
        let leads_root = &leads_root;
        let until_leading_is = |wanted: bool| async move {
            while leads_root() != wanted {
                sleep(CHANGE_CHECK).await;
            }
        };
        loop {
            // The next leader answers for a search that has failed here.
            self.control.job(JOB).note_success();
            until_leading_is(true).await;
            runtime::select! {
                () = until_leading_is(false) => {}
                () = self.run_rounds() => {}
                () = self.follow_changes() => {}
            }
        }
    }

    async fn run_rounds(&self) {
        loop {
            if let Err(error) = self.verify_due_links().await {
                tracing::debug!(%error, "replication links were not verified");
            }
            sleep(shrinkable("replication-verify-daily", ROUND_PAUSE, LEADER_CHECK)).await;
        }
    }

    /// Asks the root group only when some bucket has changed, a result was removed, or a search has failed.
    async fn follow_changes(&self) {
        let mut changes_seen = None;
        loop {
            sleep(CHANGE_CHECK).await;
            let reviews = self
                .control
                .last_directory()
                .map(|directory| directory.all::<LinkReview>().iter().filter(|(_, it)| it.unsent_keys.is_some()).count());
            let changes = self.control.bucket_changes().map(|changes| (changes, reviews));
            if changes.is_none() || changes == changes_seen {
                continue;
            }
            let searched = self.search_changed_links().await;
            self.control.job(JOB).note(searched.clone());
            if searched.is_ok() {
                changes_seen = changes;
            } else {
                sleep(LEADER_CHECK).await;
            }
        }
    }

    /// Fails with the reason of the last search that did not reach its end.
    async fn search_changed_links(&self) -> Result<(), String> {
        let mut outcome = Ok(());
        for link in ReplicationLink::fetch_all(&self.control, now() + GROUP_WAIT).await.map_err(|error| error.to_string())? {
            let directory = self.control.directory(now() + GROUP_WAIT).await.map_err(|error| error.to_string())?;
            if LinkReview::of(&directory, &link, link.bucket.attempt).unsent_keys.is_none()
                && let Err(error) = Box::pin(self.verify(&link, PassPurpose::Unsent, &mut |_| {})).await
            {
                outcome = Err(format!("a link was not searched for unsent versions: see `keepstone replication status` ({error})"));
            }
        }
        outcome
    }

    async fn verify_due_links(&self) -> Result<(), control::Error> {
        let directory = self.control.directory_now(now() + GROUP_WAIT).await?;
        let mut links = ReplicationLink::fetch_all(&self.control, now() + GROUP_WAIT).await?;
        let names: BTreeSet<String> = links.iter().map(ReplicationLink::row_name).collect();
        let remove_stale = |_: &Directory, edit: &mut Edit| {
            let rows = directory.all::<LastVerification>();
            rows.iter().filter(|(name, _)| !names.contains(name)).for_each(|(name, _)| edit.remove::<LastVerification>(name));
            let rows = directory.all::<ByteDifferences>();
            rows.iter().filter(|(name, _)| !names.contains(name)).for_each(|(name, _)| edit.remove::<ByteDifferences>(name));
            let rows = directory.all::<LinkReview>();
            rows.iter().filter(|(name, _)| !names.contains(name)).for_each(|(name, _)| edit.remove::<LinkReview>(name));
            let rows = directory.all::<ResyncMarks>();
            rows.iter().filter(|(name, _)| !names.contains(name)).for_each(|(name, _)| edit.remove::<ResyncMarks>(name));
            Ok(())
        };
        self.control.edit(now() + GROUP_WAIT, remove_stale).await?;

        let last = |link: &ReplicationLink| directory.get::<LastVerification>(&link.row_name());
        links.sort_by_cached_key(|link| last(link).map(|last| last.time_ms));
        let interval_ms = shrinkable("replication-verify-daily", INTERVAL_MS, 0);
        for link in links {
            match last(&link) {
                // From now on `status` can tell for how long it has gone unverified.
                None => {
                    let begin = |_: &Directory, edit: &mut Edit| {
                        edit.put(&link.row_name(), &LastVerification { time_ms: wall_ms(), differing_keys: None });
                        Ok(())
                    };
                    self.control.edit(now() + GROUP_WAIT, begin).await?;
                }
                Some(last) if last.differing_keys.is_some() && wall_ms().abs_diff(last.time_ms) < interval_ms => continue,
                Some(_) => {}
            }
            match Box::pin(self.verify(&link, PassPurpose::Daily, &mut |_| {})).await.map(|verdict| verdict.totals.differing_keys) {
                Ok(0) => {}
                Ok(keys) => tracing::warn!(%link, keys, "a remote differs: `keepstone replication verify` names the keys"),
                Err(error) => tracing::warn!(%link, %error, "a remote could not be verified; it is tried again in an hour"),
            }
        }
        Ok(())
    }
}
