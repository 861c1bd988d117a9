//! The operator's commands after a loss: listing unreadable objects, and confirming what is lost.

use super::{Error, Operator};
use control::level::{BASE_LEVEL, why_base_is_awaited};
use control::{Directory, DivergedReplica, Doubt, Edit};
use repair::{Inventory, LossReview};
use runtime::time::{Instant, now};

/// Rows in one edit.
const CONFIRMED_AT_ONCE: usize = 64;

impl Operator {
    /// What [lists lost objects](Inventory::list_losses) and [reviews recoveries](Inventory::review_losses). Fails without the root group.
    #[runtime::boxed]
    pub async fn inventory(&self, deadline: Instant) -> Result<Inventory, control::Error> {
        // This machine's copy of the map may lack nodes, whose drives would count as away.
        let (map, known) = (self.control.live_map_now(deadline).await?, self.view.rpc.known_peers());
        for node in map.members().filter(|node| !known.contains(&node.id)) {
            node.address.iter().for_each(|address| self.view.rpc.introduce_at(node.id, address));
        }
        self.learn_groups(deadline).await?;
        Ok(Inventory {
            partitions: self.control.founding(deadline).await?.partitions,
            control: self.control.clone(),
            storage: storage::Client::new(self.view.rpc.clone()),
            walks: metadata::Walks::new(self.groups.clone()),
        })
    }

    /// The replicas that are set aside because they have diverged from their groups, unless an operator has confirmed that. It includes
    /// the [metadata copies](DivergedReplica::is_copy) that are ahead.
    #[runtime::boxed]
    pub async fn diverged_replicas(&self, deadline: Instant) -> Result<Vec<DivergedReplica>, control::Error> {
        Ok(DivergedReplica::unconfirmed(&*self.control.directory_now(deadline).await?))
    }

    /// Gives up for good what only these replicas hold. Call [`confirm_losses`](Self::confirm_losses) first, which saves moved
    /// data from the audit. Safe to repeat.
    #[runtime::boxed]
    pub async fn confirm_diverged_replicas(&self, diverged: &[DivergedReplica], deadline: Instant) -> Result<(), control::Error> {
        for some in diverged.chunks(CONFIRMED_AT_ONCE) {
            let confirm = |directory: &Directory, edit: &mut Edit| {
                some.iter().for_each(|one| one.confirm(directory, edit));
                Ok(())
            };
            self.control.edit(deadline, confirm).await?;
        }
        Ok(())
    }

    /// The evidence of lost writes that no operator has confirmed.
    #[runtime::boxed]
    pub async fn doubts(&self, deadline: Instant) -> Result<Vec<Doubt>, control::Error> {
        Ok(Doubt::unconfirmed(&*self.control.directory_now(deadline).await?))
    }

    /// [Reattaches](Inventory::reattach) moved data, then gives up for good the rest of what `review` has counted, and confirms its doubts.
    /// Audits may delete only the orphans that it has counted. Each step has as long as is left until `deadline` at the call.
    /// It fails if a doubt was raised after the review, and that doubt then keeps the data.
    #[runtime::boxed]
    pub async fn confirm_losses(&self, review: &LossReview, deadline: Instant) -> Result<(), Error> {
        let wait = deadline.saturating_duration_since(now());
        let check_current = |directory: &Directory| match Doubt::unconfirmed(directory).iter().find(|one| !review.doubts.contains(one)) {
            Some(new) => Err(control::Error::Refused(format!("more is lost than was counted, so repeat the command: {new}"))),
            None => Ok(()),
        };
        // Below the base, the recoveries could be confirmed without the row that limits which orphans go.
        self.control.require_level_of(BASE_LEVEL, deadline).await?;
        let directory = self.control.directory_now(deadline).await?;
        // The cached level does not fall with a root group that was set back.
        if directory.level() < BASE_LEVEL {
            return Err(control::Error::Unavailable(why_base_is_awaited(directory.level())).into());
        }
        check_current(&directory)?;
        self.confirm_recoveries(review, now() + wait).await?;
        // Only now: moved data was among the orphans until it was reattached.
        let store =
            |directory: &Directory, edit: &mut Edit| check_current(directory).map(|()| review.counted_orphans.store(directory, edit));
        self.control.edit(now() + wait, store).await?;
        for volume in &review.open_volumes {
            self.control.seal_volume(volume.id, volume.epoch, now() + wait).await?;
        }
        for some in review.doubts.chunks(CONFIRMED_AT_ONCE) {
            let confirm = |directory: &Directory, edit: &mut Edit| {
                some.iter().for_each(|doubt| doubt.confirm(directory, edit));
                check_current(directory)
            };
            self.control.edit(now() + wait, confirm).await?;
        }
        Ok(())
    }

    /// Reattaches moved data, then confirms the recoveries. `deadline` is extended by the time of the first step.
    /// [`Error::Incomplete`] if that fails, or some drive could not be checked.
    #[runtime::boxed]
    async fn confirm_recoveries(&self, review: &LossReview, deadline: Instant) -> Result<(), Error> {
        let begun = runtime::time::now();
        let found = self.inventory(deadline).await?.reattach(true).await;
        let found = found.map_err(|error| Error::Incomplete(format!("nothing was confirmed; repeat the command: {error}")))?;
        if let Some(drive) = review.silent_drives.first().or(found.silent_drives.first()) {
            return Err(Error::Incomplete(format!(
                "nothing was confirmed, as drive {drive} could not be checked: bring it back, replace it with `keepstone drive replace FOLDER`, \
                 or give it up with `keepstone metadata-group replace --drive {drive}`"
            )));
        }
        let confirmed = self.confirm_restores(&review.unconfirmed).await;
        confirmed.map_err(|error| Error::Incomplete(format!("not all restores were confirmed; repeat the command: {error}")))?;
        let deadline = deadline + runtime::time::since(begun);
        Ok(self.control.confirm_recoveries(review.unconfirmed.clone(), 0, deadline).await?)
    }
}
