//! The drill of a mirror whose state folder lies on the disk of its first drive, and fails with it.
//!
//! - Reads resume without a command if either disk fails while the node runs, and go on after a restart.
//! - The other disk then serves nothing alone, although its state folder may know of no failover.
//! - If the first disk is replaced, writes resume and the next failure is survived, without a restart. The new state folder stays
//!   empty until both drives run.
//! - After a restart, only the operator's word ends the pause.

use super::automatic::fails;
use super::{DriveFailure, MirrorTrial, PAUSE, ROUNDS};
use crate::{Verdict, demand, done};
use rand::RngExt;
use runtime::side::SimDrive;
use runtime::time::sleep;
use sim::plan::DRIVE_BYTES;

impl MirrorTrial<'_> {
    pub(super) async fn share_a_disk(&mut self, single_copy: bool) -> Verdict {
        self.store.await_level().await?;
        self.store.cluster.put_state_beside_first_drive(0);
        self.shares_a_disk = true;
        self.crash().await;
        for _ in 0..ROUNDS {
            let (victim, hangs) = (self.store.random.random_range(0..2), self.store.random.random_bool(0.3));
            self.until_mirrored().await?;
            sleep(PAUSE).await;
            if self.store.random.random() {
                self.replace_first_disk(single_copy).await.map_err(|text| format!("the first disk is replaced: {text}"))?;
            }
            tracing::info!(victim, hangs, "a disk fails");
            self.lose_disk(victim, hangs, single_copy).await.map_err(|text| format!("without disk {victim} (hangs: {hangs}): {text}"))?;
        }
        Ok(())
    }

    async fn replace_first_disk(&mut self, single_copy: bool) -> Verdict {
        tracing::info!("the first disk fails, and is replaced");
        let state = self.state_folder();
        state.set_gone(Some("it failed"));
        self.strike(0, DriveFailure::WhileRunning).await?;
        self.serves(single_copy).await?;
        if self.store.random.random() {
            self.fail_over().await?;
            self.put_small().await?;
        }
        state.renew(DRIVE_BYTES);
        sleep(PAUSE * 3).await;
        let files = done("listing the state folder", state.inspect().list(""))?;
        demand(files.is_empty(), || format!("a mirror on one drive has written {files:?} to an empty state folder"))?;
        self.until_status("the closed state folder is not reported", |status| fails(status, "state-folder-writes")).await?;
        self.replace(0).await?;
        self.until_mirrored().await?;
        let client = self.store.client();
        self.put_large(&client).await
    }

    async fn lose_disk(&mut self, victim: usize, hangs: bool, single_copy: bool) -> Verdict {
        self.state_folder().set_stuck(victim == 0 && hangs);
        self.state_folder().set_gone((victim == 0 && !hangs).then_some("it failed"));
        self.strike(victim, if hangs { DriveFailure::Hangs } else { DriveFailure::WhileRunning }).await?;
        let mut unmounted = None;
        if self.store.random.random_bool(0.25) {
            self.interrupt_node(1 - victim).await;
            self.start_without(None, &mut unmounted).await;
        } else {
            self.serves(single_copy).await?;
            self.start_without(Some(victim), &mut unmounted).await;
            self.serves(single_copy).await?;
            if !single_copy {
                let operator = self.store.cluster.operator();
                let refusal = self.run_failover().await;
                demand(refusal.as_ref().is_err_and(|why| why.contains("--unchecked")), || format!("writes in doubt: {refusal:?}"))?;
                if self.store.random.random() {
                    done("allowing writes", operator.fail_over(true, |_| {}).await)?;
                    self.put_small().await?;
                }
            }
            self.start_without(Some(1 - victim), &mut unmounted).await;
            self.stays_stopped("nothing shows that the store has not gone on").await?;
            self.start_without(None, &mut unmounted).await;
        }
        self.until_mirrored().await?;
        self.read_all().await
    }

    /// Without the first disk, the node makes an empty state folder on the mount point. `unmounted` keeps the real one meanwhile.
    async fn start_without(&mut self, disk: Option<usize>, unmounted: &mut Option<SimDrive>) {
        let state = self.state_folder();
        self.store.cluster.machines[0].kill();
        state.set_stuck(false);
        state.set_gone(None);
        if disk == Some(0) {
            *unmounted = Some(state.copy("the unmounted state folder"));
            state.bring_back(&SimDrive::new(state.label(), DRIVE_BYTES));
        } else if let Some(real) = unmounted.take() {
            state.bring_back(&real);
        }
        self.absent = disk;
        self.crash().await;
    }
}
