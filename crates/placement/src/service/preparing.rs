//! What the root leader reads before it decides: the stored cluster, and the list of unsealed volumes.
//!
//! Always holds: one task reads at a time, and the others use what it read.

use super::RootLeader;
use super::following::StoredCluster;
use control::commands::{Command, Query, Reply, VERSION_9, unexpected};
use control::policy::replicas::locations;
use control::root::map::DRIVES_BELOW_VERSION_9_MAX;
use control::{Error, LiveMap};
use runtime::time::{Instant, now, timeout_at};
use std::sync::Arc;
use std::time::Duration;

/// Age at which a request refreshes the list of unsealed volumes.
const REFRESH: Duration = Duration::from_secs(1);

/// How old the list of unsealed volumes is.
#[derive(Default)]
pub(super) struct Freshness {
    /// When the list was asked for. `None` if it must be read before the next decision.
    read: Option<Instant>,
    expired: Option<Instant>,
}

impl Freshness {
    /// The stored volumes may have changed in a way that the list does not show.
    pub(super) fn expire(&mut self) {
        *self = Freshness { read: None, expired: Some(now()) };
    }

    /// A reading that was under way at an expiry may lack the change, so it does not count.
    fn note_reading(&mut self, asked: Instant) {
        self.read = Some(asked).filter(|asked| self.expired <= Some(*asked));
    }
}

impl RootLeader {
    /// Load the stored cluster, and refresh the list of volumes if it is too old.
    pub(crate) async fn prepare(&self, deadline: Instant) -> Result<(), Error> {
        self.prepare_within(REFRESH, deadline).await
    }

    pub(super) async fn prepare_within(&self, age_max: Duration, deadline: Instant) -> Result<(), Error> {
        let begun = now();
        let is_fresh = |refreshed: Option<Instant>| refreshed.is_some_and(|at| begun.saturating_duration_since(at) < age_max);
        let known = || {
            let state = self.state();
            (state.founded.is_some(), state.followed_in == state.term, state.refreshed.read)
        };
        if matches!(known(), (true, true, refreshed) if is_fresh(refreshed)) {
            return Ok(());
        }
        let turn = timeout_at(deadline, self.preparing.lock()).await;
        let (founded, is_followed, refreshed) = known();
        if turn.is_err() {
            return refreshed.map(drop).ok_or_else(|| Error::Unavailable("the root leader cannot read its group".into()));
        }
        if !founded {
            self.found(deadline).await?;
        } else if !is_followed {
            self.read_drives(deadline).await?;
        }
        if is_fresh(refreshed) {
            return Ok(());
        }
        let asked = now();
        let (revision, unsealed, classes) = match self.read(Query::Unsealed, deadline).await {
            Ok((revision, Reply::Unsealed(unsealed))) => (revision, unsealed, Vec::new()),
            Ok((revision, Reply::UnsealedWithClasses(unsealed, classes))) => (revision, unsealed, classes),
            Ok((_, other)) => return Err(unexpected(&other)),
            // A list that was once fetched in this term is better than nothing.
            Err(_) if refreshed.is_some() => return Ok(()),
            Err(error) => return Err(error),
        };
        let allows_many = self.version() >= Some(VERSION_9);
        let mut state = self.state();
        state.volumes.allows_many = allows_many;
        state.volumes.refresh(revision, unsealed, classes);
        state.refreshed.note_reading(asked);
        Ok(())
    }

    /// Read the stored cluster, or bootstrap it if there is none.
    async fn found(&self, deadline: Instant) -> Result<(), Error> {
        let stored = match self.read(Query::Bootstrap, deadline).await? {
            (_, Reply::Bootstrap(Some(stored))) => stored,
            (_, Reply::Bootstrap(None)) => {
                if locations(&self.configured.map).count() > DRIVES_BELOW_VERSION_9_MAX && self.version() < Some(VERSION_9) {
                    let why = "a cluster of this size is bootstrapped only once all root voters run";
                    self.complain(|| tracing::info!("{why}"));
                    return Err(Error::Unavailable(why.into()));
                }
                let founded = self.propose(Command::Bootstrap(self.configured.clone()), deadline).await;
                if let Err(Error::Refused(why)) = &founded {
                    self.complain(|| tracing::error!(%why, "the cluster cannot be bootstrapped as configured"));
                }
                founded?;
                tracing::info!(cluster = %self.configured.map.cluster, scheme = %self.configured.scheme, "bootstrapped the cluster");
                // Two leaders may have proposed a bootstrap: read which one won.
                match self.read(Query::Bootstrap, deadline).await? {
                    (_, Reply::Bootstrap(Some(stored))) => stored,
                    (_, other) => return Err(unexpected(&other)),
                }
            }
            (_, other) => return Err(unexpected(&other)),
        };
        let differences = stored.differences(&self.configured);
        if !differences.is_empty() {
            let differences = differences.join("; ");
            self.complain(|| tracing::error!(%differences, "the configuration differs from the stored cluster; the stored values apply"));
        }
        let live = LiveMap::founded(&stored, &[], &[]);
        self.state().founded.get_or_insert_with(|| Arc::new(StoredCluster::new(stored, live)));
        self.read_drives(deadline).await
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_reading_that_began_before_a_change_is_repeated() {
        let mut freshness = Freshness::default();
        let earlier = now() - Duration::from_millis(1);
        freshness.expire();
        freshness.note_reading(earlier);
        assert_eq!(freshness.read, None);
        let later = now();
        freshness.note_reading(later);
        assert_eq!(freshness.read, Some(later));
    }
}
