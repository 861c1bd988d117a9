//! Released names: functions that only forward to their successors, and the paths of items that now live in internal crates.
//! New code uses the successors and those crates.
//!
//! Always holds: items are re-exported by name, so that nothing else of an internal crate becomes a promise.

use crate::import::{AcceptedGaps, Import};
use crate::operator::{ClassChange, ClassRequest, Error, Operator, RemoteOptionsChange, RemoteOwner, RemoteSettings};
use keys::remotes::RemoteKind;
use node_replication::{Difference, Gap, ReplicationLink, VerifyOptions, VerifyTotals};
use protocol::DriveId;
use runtime::time::Instant;

impl Operator {
    /// [`Operator::set_class_in_map`] without the maps.
    #[runtime::boxed]
    pub async fn set_class(&self, request: &ClassRequest, dry_run: bool, deadline: Instant) -> Result<ClassChange, Error> {
        Ok(self.set_class_in_map(request, dry_run, deadline).await?.0)
    }

    /// [`Operator::follow_replacement`], but `progress` gets only the number of replicas left.
    pub async fn wait_until_replaced(&self, drive: DriveId, mut progress: impl FnMut(usize), deadline: Instant) -> Result<(), Error> {
        let mut reported = None;
        let on_change = |left, _: Option<&str>| {
            if reported.replace(left) != Some(left) {
                progress(left);
            }
        };
        self.follow_replacement(drive, on_change, deadline).await
    }

    /// [`Operator::add_remote_with`] with the default options.
    #[runtime::boxed]
    pub async fn add_remote(
        &self,
        owner: RemoteOwner,
        name: &str,
        settings: &RemoteSettings,
        deadline: Instant,
    ) -> Result<RemoteKind, Error> {
        self.add_remote_with(owner, name, settings, &RemoteOptionsChange::default(), deadline).await
    }

    /// [`Operator::change_remote_with`] that leaves the options as they are.
    #[runtime::boxed]
    pub async fn change_remote(&self, owner: RemoteOwner, name: &str, change: &RemoteSettings, deadline: Instant) -> Result<(), Error> {
        self.change_remote_with(owner, name, change, &RemoteOptionsChange::default(), deadline).await
    }

    /// [`Operator::compare_link`] in coarser terms. It names neither pending versions nor keys that only the remote has.
    pub async fn verify_link(
        &self,
        link: &ReplicationLink,
        options: VerifyOptions,
        mut found: impl FnMut(Difference) + Send,
    ) -> Result<VerifyTotals, Error> {
        let found = |gap: Gap| gap.into_difference().into_iter().for_each(&mut found);
        Ok(self.compare_link(link, options, &[], found).await?.totals)
    }
}

impl Import {
    /// [`Import::run_accepting`] that accepts no gap.
    pub async fn run(&self, operator: &Operator, stop: impl Future<Output = ()>) -> Result<(), Error> {
        self.run_accepting(operator, &AcceptedGaps::new(Vec::new(), |_| ()), stop).await
    }
}
