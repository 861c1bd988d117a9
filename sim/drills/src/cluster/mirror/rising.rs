//! The drill of a mirror that is upgraded from level 9 while it serves only reads.
//!
//! - It rises to the base level on the drive that it has, and serves reads.
//! - The absent drive, which is still at level 9, keeps its claim. The store goes on from it without a loss or a doubt, and rises again.

use super::automatic::fails;
use super::{DriveFailure, MirrorTrial, PAUSE};
use crate::cluster::backup::{repeated, soon};
use crate::{Verdict, demand, same};
use control::level::{BASE_LEVEL, LEVEL_9};
use rand::RngExt;
use runtime::time::{now, sleep};
use std::time::Duration;

/// Longer than the time between two notes of how far the groups have come.
const NOTED: Duration = Duration::from_secs(40);

impl MirrorTrial<'_> {
    /// The node must play a release that holds level 9. Leaves the mirror whole, with this release.
    pub(super) async fn rise_while_paused(&mut self) -> Verdict {
        let operator = self.store.cluster.operator();
        repeated("the old level", || operator.control().require_level_of(LEVEL_9, soon())).await?;
        let client = self.store.client();
        self.put_large(&client).await?;
        sleep(NOTED).await;
        let victim = self.store.random.random_range(0..2);
        self.strike(victim, DriveFailure::WhileOff).await?;
        // Otherwise this release finds the mirror stopped, and fails over itself.
        if self.store.random.random_bool(0.7) {
            self.serves(false).await?;
            self.is_undoubted_at(LEVEL_9).await?;
        }

        self.store.cluster.install_this_release(0);
        for absent in [victim, 1 - victim, victim].into_iter().take(self.store.random.random_range(2..=3)) {
            self.absent = Some(absent);
            self.crash().await;
            self.serves(false).await?;
            sleep(NOTED).await;
            self.is_undoubted_at(BASE_LEVEL).await?;
        }
        self.absent = None;
        self.crash().await;
        self.until_mirrored().await?;
        sleep(NOTED).await;
        self.is_undoubted_at(BASE_LEVEL).await?;
        self.read_all().await
    }

    async fn is_undoubted_at(&self, level: u32) -> Verdict {
        let operator = self.store.cluster.operator();
        let standing = repeated("the level", || operator.control().standing(soon())).await?;
        same("the level, up to the base", standing.level.min(BASE_LEVEL), level)?;
        let status = operator.overview(now() + PAUSE * 2).await;
        let is_in_doubt = ["metadata-trusted", "replicas-agree", "permissions-confirmed"].iter().any(|code| fails(&status, code));
        demand(!is_in_doubt, || format!("the rise has raised a doubt:\n{status}"))
    }
}
