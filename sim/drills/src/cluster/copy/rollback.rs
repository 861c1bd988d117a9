//! All metadata replicas are set back, while shards and copies stay. One such loss ends by a restore, and one by a confirmation.
//! Last, a restore from an older copy must not give up a newer one.

use super::{CopyTrial, PAUSE, files_on, refused};
use crate::cluster::BUCKET;
use crate::cluster::backup::{confirm, repeated, soon, wipe};
use crate::{COPY_AHEAD_PROBE, Verdict, demand, done, same};
use node_backup::{Backup, Store};
use node_health::check::CheckResult;
use node_recovery::export::{ExportProgress, ExportReport, ExportRequest, MemoryDestination, export};
use node_recovery::restore::RestoreRequest;
use rand::RngExt;
use runtime::side::{self, Machine, SimDrive};
use runtime::time::{now, since, sleep, timeout};
use sim::cluster::Site;
use sim::first_buckets::create_buckets;
use sim::nemesis::guard::Guard;
use sim::nemesis::transient::progress;

/// The objects that are written after the snapshot.
const LATER: usize = 6;

impl CopyTrial {
    pub(super) async fn go_back_twice(&mut self) -> Verdict {
        demand(!side::probes().contains_key(COPY_AHEAD_PROBE), || "a copy counts as ahead, and nothing was set back".to_owned())?;
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.add_object().await?;

        let observer = self.go_back(false).await?;
        wipe(&self.store.cluster.machines, None).await?;
        let folder = Store::of_drive(observer.copy("an image").mount());
        let copy = done("opening the copy", Backup::open(&folder, None, &Site::Peer.secrets().store.0).await)?;
        let request = RestoreRequest { backup: Some(&copy), apply: true, ..RestoreRequest::default() };
        let operator = self.store.cluster.following_operator();
        self.store.insist("the restore", || operator.restore(request.clone(), progress)).await?;
        self.read_all().await?;
        let operator = self.store.cluster.following_operator();
        // The copy of another drive may be a little newer than the restored one. It then stays ahead until it is given up.
        sleep(6 * PAUSE).await;
        let rows = done("listing the copies", operator.diverged_replicas(soon()).await)?;
        self.store.insist("the confirmation of the restore", || confirm(&operator)).await?;
        done("giving up the other copies", self.store.command(|| operator.confirm_diverged_replicas(&rows, soon())).await)?;
        self.ends_well().await?;

        let before = self.objects.clone();
        self.go_back(self.store.cluster.machines.len() > 1).await?;
        self.objects = before;
        let operator = self.store.cluster.following_operator();
        let rows = done("listing the copies", operator.diverged_replicas(soon()).await)?;
        self.store.insist("the confirmation of the orphans", || confirm(&operator)).await?;
        done("the confirmation of the loss", self.store.command(|| operator.confirm_diverged_replicas(&rows, soon())).await)?;
        self.ends_well().await?;
        self.restore_past_a_newer_copy().await
    }

    /// The metadata is lost, and restored from an older copy than the drives have. No node has marked the newer one by then.
    async fn restore_past_a_newer_copy(&mut self) -> Verdict {
        let older = Store::of_drive(self.drive_of(&self.renew().await?).copy("an older image").mount());
        self.store.put("only-in-the-newer-copy", 20_000).await?;
        let observer = self.drive_of(&self.renew().await?);
        wipe(&self.store.cluster.machines, None).await?;
        let kept = files_on(&observer);
        let copy = done("opening the copy", Backup::open(&older, None, &Site::Peer.secrets().store.0).await)?;
        let request = RestoreRequest { backup: Some(&copy), apply: true, ..RestoreRequest::default() };
        let operator = self.store.cluster.following_operator();
        self.store.insist("the restore", || operator.restore(request.clone(), progress)).await?;
        repeated("the alarm after a restore", || self.raises_alarm()).await?;
        let operator = self.store.cluster.following_operator();
        self.store.insist("the confirmation of the restore", || confirm(&operator)).await?;
        sleep(6 * PAUSE).await;
        refused(self.store.command(|| operator.copy_metadata(|_| ())).await.map_err(|error| error.to_string()), "keepstone recover")?;
        same("the files of the newer copy", files_on(&observer), kept)?;
        let rows = done("listing the copies", operator.diverged_replicas(soon()).await)?;
        done("giving up the newer copy", self.store.command(|| operator.confirm_diverged_replicas(&rows, soon())).await)?;
        self.ends_well().await
    }

    /// Returns a drive whose copy is ahead. If it `is_late`, it is the only one, and its machine starts after the groups have overtaken it.
    async fn go_back(&mut self, is_late: bool) -> Result<SimDrive, String> {
        let machines = self.store.cluster.machines.clone();
        self.renew().await?;
        let snapshot = |drive: SimDrive| (drive.copy("a snapshot"), drive);
        let drives = Vec::from_iter(self.drives().into_iter().map(snapshot));
        let states = Vec::from_iter((0..machines.len()).filter_map(|index| self.store.cluster.state_folder(index)).map(snapshot));
        // After a restart, both branches use the same terms.
        if self.store.random.random() {
            machines.iter().for_each(Machine::restart);
            sleep(2 * PAUSE).await;
        }
        for _ in 0..LATER {
            self.add_object().await?;
        }
        // The notes `reached` get ahead of the snapshot.
        sleep(6 * PAUSE).await;
        let observer = self.drive_of(&self.renew().await?);
        machines.iter().for_each(Machine::kill);
        sleep(PAUSE).await;
        let kept = files_on(&observer);
        if let [machine] = &machines[..] {
            self.wait_for_the_copy(machine, &drives).await?;
        }
        let is_observer = |drive: &SimDrive| drive.label() == observer.label();
        states.iter().for_each(|(old, state)| state.bring_back(old));
        for (old, drive) in &drives {
            done("setting the replicas back", Guard::Replicas.take_from(old, drive))?;
            // Only the copies are to show the loss.
            done("removing a note", Guard::ProgressNote.remove(drive))?;
            if is_late && !is_observer(drive) && !files_on(drive).is_empty() {
                done("setting a copy back", Guard::MetadataCopy.take_from(old, drive))?;
            }
        }
        let (late, early): (Vec<_>, Vec<_>) = machines.iter().partition(|machine| is_late && machine.drives().iter().any(is_observer));
        early.into_iter().for_each(Machine::restart);
        let restarted = now();
        if is_late {
            // The other drives get copies of the set-back branch, unless the late machine holds that up.
            sleep(4 * PAUSE).await;
            let _ = timeout(4 * PAUSE, self.store.cluster.following_operator().copy_metadata(|_| ())).await;
        }
        // Longer than the audit's delay, so that the later blobs are due for deletion when the copy's machine returns.
        sleep((16 * PAUSE).saturating_sub(since(restarted))).await;
        late.into_iter().for_each(Machine::restart);
        self.store.faults().aimed_at(Some(&observer)).during(sleep(PAUSE)).await;
        repeated("the alarm", || self.raises_alarm()).await?;
        self.keep_through_all(&observer, kept).await?;
        if is_late {
            let chosen_ms = chosen_since_ms(&self.drives()).await?;
            same("the date of the copy that a restore takes", chosen_ms, chosen_since_ms(std::slice::from_ref(&observer)).await?)?;
        }
        Ok(observer)
    }

    /// With its notes, a machine that has all voters does not even serve the old metadata. It is left stopped.
    async fn wait_for_the_copy(&self, machine: &Machine, drives: &[(SimDrive, SimDrive)]) -> Verdict {
        for (old, drive) in drives {
            done("setting the replicas back", Guard::Replicas.take_from(old, drive))?;
        }
        machine.restart();
        repeated("the wait for the copy", || async {
            let status = self.store.cluster.following_operator().overview(now() + PAUSE).await.to_string();
            demand(status.contains("a metadata copy has later writes"), || status.clone())
        })
        .await?;
        machine.kill();
        sleep(PAUSE).await;
        Ok(())
    }

    /// The copy and its objects outlast new writes, a power cut, a renewal, audits and full drives.
    async fn keep_through_all(&mut self, observer: &SimDrive, kept: Vec<String>) -> Verdict {
        sleep(2 * PAUSE).await;
        for key in 0..2 * LATER {
            self.store.put(&format!("other-branch-{key}"), 20_000).await?;
        }
        self.cut_all_power();
        self.store.cluster.machines.iter().for_each(Machine::restart);
        sleep(2 * PAUSE).await;
        let operator = self.store.cluster.following_operator();
        refused(self.store.command(|| operator.copy_metadata(|_| ())).await.map_err(|error| error.to_string()), "keepstone recover")?;
        self.store.seal_all().await?;
        sleep(8 * PAUSE).await;
        self.run_full().await;
        repeated("the lasting alarm", || self.raises_alarm()).await?;
        same("the files of the copy that is ahead", files_on(observer), kept)?;

        let (_, report) = self.export(false).await?;
        demand(names_the_copy(&report), || format!("a plain export does not name the copy: {report:?}"))?;
        let (files, report) = self.export(true).await?;
        for (key, content) in &self.objects {
            let exported = files.versions.iter().find(|(version, _)| version.key == *key).and_then(|(_, bytes)| bytes.as_ref().ok());
            demand(exported.is_some_and(|bytes| content.bytes() == *bytes), || format!("the copy's export lacks {key}: {report:?}"))?;
        }
        Ok(())
    }

    pub(super) async fn raises_alarm(&self) -> Verdict {
        let status = self.store.cluster.following_operator().overview(now() + PAUSE).await;
        let is_raised = status.checks().iter().any(|row| row.code == "copy-not-ahead" && row.result == CheckResult::Failed);
        demand(is_raised, || status.to_string())
    }

    async fn ends_well(&mut self) -> Verdict {
        self.renew().await?;
        repeated("the status after going back", || async {
            let status = self.store.cluster.following_operator().overview(now() + PAUSE).await;
            demand(status.is_well(), || status.to_string())
        })
        .await?;
        let (_, report) = self.export(false).await?;
        demand(!names_the_copy(&report), || format!("a mark stays: {report:?}"))?;
        self.read_all().await
    }

    pub(super) async fn export(&self, only_copy: bool) -> Result<(MemoryDestination, ExportReport), String> {
        let images = self.drives().iter().map(|drive| drive.copy(&format!("image of {}", drive.label())).mount()).collect();
        let mut request = ExportRequest::new(images, SimDrive::new("scratch", 1 << 30).mount());
        request.store_secret = Some(Site::Peer.secrets().store);
        request.only_copy = only_copy;
        let mut files = MemoryDestination::default();
        let report = export(request, &mut files, &ExportProgress::default()).await?;
        Ok((files, report))
    }
}

/// The start of the copy that a restore would take from `drives`.
async fn chosen_since_ms(drives: &[SimDrive]) -> Result<u64, String> {
    let stores = Vec::from_iter(drives.iter().map(|drive| Store::of_drive(drive.copy("an image").mount())));
    let copy = Backup::newest_copy(&stores, &Site::Peer.secrets().store.0, &mut |line| tracing::info!(line, "search")).await;
    Ok(copy.ok_or("the drives have no copy")?.manifest().started_ms)
}

fn names_the_copy(report: &ExportReport) -> bool {
    report.doubts.iter().any(|doubt| doubt.contains("--copy"))
}
