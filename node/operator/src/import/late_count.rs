//! A last pass that lets the writers go on before MinIO has counted its keys.
//!
//! The count takes about 18 minutes, and shows only whether MinIO hides keys, which no pass could copy anyway. So all buckets are finished
//! first. MinIO has no writers any more, and its count can still be held against the listing of that pass.
//!
//! Always holds: a bucket's report comes after its count, and an import that ends before the count fails.

use super::Import;
use super::gap::{AcceptedGaps, ImportGap};
use super::pass::PassLog;
use super::report::{ImportEvent, Observer};
use super::source_count::SourceCount;
use std::sync::Arc;

/// The logs of the passes whose reports are held back. Dropping it delivers them, however the import ends.
pub(super) struct LateCount<'a> {
    import: &'a Import,
    logs: Vec<Arc<PassLog>>,
}

impl<'a> LateCount<'a> {
    pub(super) fn new(import: &'a Import) -> LateCount<'a> {
        LateCount { import, logs: Vec::new() }
    }

    /// A log whose end the import's observer sees as progress.
    pub(super) fn open_log(&mut self, bucket: &str) -> Arc<PassLog> {
        let observer = self.import.observer.clone();
        let holding: Observer = Arc::new(move |event: ImportEvent<'_>| match event {
            ImportEvent::Done(report) => observer(ImportEvent::Progress(report)),
            other => observer(other),
        });
        let log = Arc::new(PassLog::new(bucket, holding));
        self.logs.push(log.clone());
        log
    }

    /// Says that the writers may switch, and awaits the count. Fails at once if they may not, because they are waiting.
    pub(super) async fn conclude(&self, accepted: &AcceptedGaps, source_count: &mut SourceCount) -> Result<(), &'static str> {
        let reports = Vec::from_iter(self.logs.iter().map(|log| log.report()));
        if !reports.iter().all(|report| report.finished && (report.failed == 0 || self.import.options.force)) {
            return Err("the buckets named above are not complete here, so their writers must not switch yet");
        }
        if self.import.buckets.is_empty() && !accepted.contains(ImportGap::Hidden) {
            let listed = Vec::from_iter(reports.iter().map(|report| report.bucket.clone()));
            let unlisted = source_count.fetch_unlisted_buckets(&self.import.source, &listed).await;
            if !unlisted.is_empty() {
                accepted.remark(&format!("MinIO did not list {unlisted:?}. Widen the key pair's rights, or choose buckets with --bucket."));
                return Err("MinIO counts buckets that are not imported, so their writers must not switch yet");
            }
        }
        let except = if reports.iter().any(|report| report.left_out + report.failed > 0) { ", except what is named above" } else { "" };
        accepted.remark(&format!("All listed objects and the settings are here{except}. The writers may switch to this store now."));
        source_count.check_deferred(accepted).await;
        Ok(())
    }
}

impl Drop for LateCount<'_> {
    fn drop(&mut self) {
        self.logs.iter().for_each(|log| (self.import.observer)(ImportEvent::Done(&log.report())));
    }
}
