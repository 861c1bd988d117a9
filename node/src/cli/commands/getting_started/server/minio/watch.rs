//! Looks after MinIO's files while the converted store serves: it tells `status` about them, and frees them if that is asked for.

use super::mark::ConversionMark;
use super::{MinioFolders, UNKNOWN_TIME, reserve};
use crate::cli::Failure;
use crate::cli::startup::data_folder::{self, THIS};
use crate::cli::startup::minio_variables;
use minio_volume::{RealFolder, WritableFolder};
use node_local::facts::MinioReport;
use node_local::units::size;
use node_operator::freeing::{Freeing, FreeingProgress};
use node_operator::operator::Operator;
use runtime::sync::watch;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(2);
const HOW_TO_FREE: &str = "start with --minio-files delete (KEEPSTONE_UP_MINIO_FILES=delete)";

/// MinIO's folders after a finished conversion.
pub(crate) struct ConvertedFolders {
    minio: MinioFolders,
    mark: ConversionMark,
    /// The freeing had begun before this start.
    is_moved: bool,
    /// MinIO's files were there at this start, and not all freed.
    has_files: bool,
}

impl ConvertedFolders {
    pub(super) fn new(minio: MinioFolders, mark: ConversionMark, is_moved: bool) -> ConvertedFolders {
        let has_files = !mark.is_freed && !minio.read_times().is_empty();
        ConvertedFolders { minio, mark, is_moved, has_files }
    }

    /// What the banner says about MinIO's files. `None` if they are gone.
    pub(crate) fn describe_files(&self) -> Option<String> {
        let held = size(self.mark.minio_bytes);
        self.has_files.then(|| match (self.minio.flags.deletes(), self.is_moved) {
            (true, _) => format!("MinIO's files, up to {held}, are being freed in the background. `keepstone status` shows the progress"),
            (false, true) => format!("MinIO's files, up to {held}, are partly freed, and MinIO no longer starts. To go on, {HOW_TO_FREE}"),
            (false, false) => format!(
                "MinIO's files still hold about {held}. MinIO can start on them, and then shows the state before the switch. To free \
                 them and give up that way back, {HOW_TO_FREE}"
            ),
        })
    }

    /// Keeps `report` current, for the store in `data`.
    pub(crate) async fn watch(self, data: &Path, report: impl Fn(MinioReport)) -> Infallible {
        let (files, shown) = watch::channel(self.describe_files());
        let freeing = async {
            if self.has_files
                && self.minio.flags.deletes()
                && let Err(why) = self.free(data, files.clone()).await
            {
                let line = format!("MinIO's files are not being freed: {why}. Remove that cause, and restart");
                tracing::error!("{line}");
                files.send_replace(Some(line));
            }
            std::future::pending::<Infallible>().await
        };
        runtime::select! {
            never = self.look(shown, report) => never,
            never = freeing => never,
        }
    }

    async fn look(&self, shown: watch::Receiver<Option<String>>, report: impl Fn(MinioReport)) -> Infallible {
        let mut gap = None;
        let mut times = self.mark.minio_times.clone();
        loop {
            // The operator may have removed MinIO's files by hand.
            let mut files = shown.borrow().clone().filter(|_| !times.is_empty());
            if let Some(line) = files.as_mut().filter(|_| times.contains(&UNKNOWN_TIME)) {
                line.push_str(". This user cannot read .minio.sys, so only a restart notices whether MinIO has run again");
            }
            report(MinioReport { gap: gap.clone(), files });
            runtime::time::sleep(LOOK_EVERY).await;
            let minio = self.minio.clone();
            let (found, is_moved) = runtime::task::compute(move || (minio.read_times(), minio.is_moved())).await;
            times = found;
            let is_new = |time: &i64| *time != UNKNOWN_TIME && !self.mark.minio_times.contains(time);
            if is_moved {
                gap = None;
            } else if gap.is_none() && times.iter().any(is_new) {
                let line = "MinIO has run on the store's folders again, and the store lacks any write that MinIO took. Stop MinIO, and \
                            restart the store, which then compares";
                tracing::error!("{line}");
                gap = Some(line.to_owned());
            }
        }
    }

    async fn free(&self, data: &Path, files: watch::Sender<Option<String>>) -> Result<(), Failure> {
        // Only now that the node runs, or its start might take the space.
        let folders = self.minio.folders.clone();
        runtime::task::compute(move || reserve::release(&folders)).await;
        let progress = files.clone();
        let freeing = Freeing {
            folders: self.minio.folders.iter().map(|folder| Arc::new(RealFolder::new(folder)) as Arc<dyn WritableFolder>).collect(),
            master_key: minio_variables::master_key()?,
            node: THIS,
            accepted: self.minio.flags.minio_accept.clone(),
            observer: Arc::new(move |now: &FreeingProgress| _ = progress.send_replace(Some(now.to_string()))),
        };
        let ended = Box::pin(freeing.run(&Operator::at(data_folder::contacts(data)?))).await;
        errln!("keepstone: {ended}");
        // What was left for a read error or a lack of rights may go at the next start, and `status` must not hide it.
        let is_freed = ended.is_finished && ended.kept_keys == 0 && ended.untouched == 0;
        files.send_replace((!is_freed).then(|| ended.to_string()));
        if is_freed && let Err(why) = (ConversionMark { is_freed, ..self.mark.clone() }).write(&self.minio.folders, true) {
            tracing::warn!("{why}");
        }
        Ok(())
    }
}
