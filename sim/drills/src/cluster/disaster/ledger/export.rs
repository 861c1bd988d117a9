//! The verdict on an export of what the disaster has left: it has all that the drives hold, and is called complete only if it is.

use super::Ledger;
use crate::cluster::Store;
use crate::{Verdict, demand};
use node_recovery::export::{ExportProgress, ExportRequest, MemoryDestination, export};
use runtime::side::SimDrive;
use sim::cluster::Site;

impl Ledger {
    /// It reads images of the drives, because some machines still run.
    pub(crate) async fn judge_export(&self, store: &mut Store) -> Verdict {
        let mut images = Vec::new();
        for machine in &store.cluster.machines {
            for drive in machine.drives().iter().filter(|drive| !drive.has_failed()) {
                images.push(drive.copy(&format!("image-of-{}", drive.label())).mount());
            }
        }
        let mut request = ExportRequest::new(images, SimDrive::new("export-scratch", 1 << 30).mount());
        request.store_secret = Some(Site::Drill.secrets().store);
        request.state = store.cluster.state_folder(0).map(|state| (protocol::NodeId(1), state.copy("image-of-state").mount()));
        let mut files = MemoryDestination::default();
        let report = export(request, &mut files, &ExportProgress::default()).await?;
        tracing::info!(?report, "the drives are exported");
        for (key, history) in &self.keys {
            let wrong = |what: &str| format!("the export of key {key} {what}: {history:?}. {report:?}");
            let exported = files.versions.iter().find(|(version, _)| version.key == *key);
            let size = exported.map(|(version, _)| version.bytes);
            let at = history.writes.iter().rposition(|write| write.content.map(|(bytes, _)| bytes) == size);
            let (found, undone) = history.writes[at.ok_or_else(|| wrong("was never written so"))?..].split_first().expect("it was found");
            demand(undone.iter().all(|write| write.phase > history.held_to()), || wrong("lacks a write that the drives held"))?;
            demand(undone.is_empty() || !report.doubts.is_empty(), || wrong("is out of date without a warning"))?;
            match (exported, found.content) {
                (Some((_, Ok(bytes))), Some((_, content))) => demand(content.bytes() == *bytes, || wrong("has other bytes"))?,
                (Some((_, Err(why))), _) => demand(!found.is_held && !report.is_complete(), || wrong(&format!("is skipped ({why})")))?,
                _ => {}
            }
        }
        Ok(())
    }
}
