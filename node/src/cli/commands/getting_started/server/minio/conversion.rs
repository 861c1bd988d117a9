//! The first start on MinIO's drives: survey them, found the store, run it without clients, convert, and write the mark.
//!
//! Always holds: a refusal of the survey, and a lack of space, stop it before it has written anything.

use super::mark::ConversionMark;
use super::{MinioFolders, process, source, space};
use crate::cli::Failure;
use crate::cli::commands::getting_started::server::parity;
use crate::cli::commands::getting_started::up::Store;
use crate::cli::startup::data_folder::{self, THIS};
use minio_volume::Volume;
use node_local::facts::MinioReport;
use node_local::plural::count;
use node_local::units::size;
use node_operator::import::volume::{Conversion, VolumeEvent, VolumeObserver};
use node_operator::operator::Operator;
use runtime::time::timeout;
use std::sync::Arc;
use std::time::Duration;

/// An orderly stop spares the next start a recovery, but nothing depends on it.
const STOP_WAIT: Duration = Duration::from_secs(30);

impl MinioFolders {
    /// Converts the drives into `store`, or goes on with that, and starts the process anew. Returns only with an error.
    pub(crate) async fn convert(self, mut store: Store, asked_parity: Option<u8>) -> Result<(), Failure> {
        // Read before the survey, so that a start of MinIO from here on shows afterwards.
        let minio_times = self.read_times();
        let source = source(self.open_whole_volume().await?, &store);
        errln!("keepstone: found MinIO's drives. Reading what they hold; clients get 503 until all is converted");
        let printer: VolumeObserver = Arc::new(print);
        let survey = source.survey(&printer).await;
        errln!(
            "keepstone: MinIO has {}, {} and {}, with {}",
            count(survey.buckets, "bucket"),
            count(survey.keys, "key"),
            count(survey.versions, "version"),
            size(survey.bytes)
        );
        survey.verdict(&self.flags.minio_accept)?;
        let space::StorePlan { parity, scheme, space_line } =
            space::plan(&self.folders, &survey, asked_parity).map_err(|why| format!("not started, and nothing was written: {why}"))?;
        if let Some(line) = space_line {
            errln!("keepstone: {line}");
        }

        store.scheme = Some(scheme);
        let data = store.data.clone();
        let running = Box::pin(store.without_clients().start()).await?;
        if let Some(shortfall) = parity::judge_new(&running.bootstrap, parity, self.named_count) {
            tracing::warn!("{shortfall}");
        }
        let node = running.node;
        let report = node.minio_setter();
        let report = move |step: String| {
            report(MinioReport {
                gap: Some(format!("no client is served yet, because MinIO's drives are being converted: {step}")),
                files: None,
            });
        };
        report("it has just begun".to_owned());
        node.open_privately();
        let observer: VolumeObserver = Arc::new(move |event: VolumeEvent<'_>| {
            if let VolumeEvent::Progress(progress) = event {
                report(progress.to_string());
            }
            print(event);
        });
        let conversion = Conversion {
            source,
            node: THIS,
            root_access_key: Some(node.root_key().access_key()),
            accepted: self.flags.minio_accept.clone(),
            ignore_etags: self.flags.no_compat,
            observer,
        };
        let operator = Operator::at(data_folder::contacts(&data)?);
        let digest = runtime::select! {
            state = conversion.run(&operator, &survey) => state?.digest.to_string(),
            why = node.jobs().fatal_panic() => return Err(why.into()),
        };

        let store = running.bootstrap.map.cluster.to_string();
        // The row may have finished in an earlier run, and MinIO may have written since. Without times, the next start compares.
        let minio_times = if digest == survey.digest.to_string() { minio_times } else { Vec::new() };
        let mut mark = ConversionMark { store, revision: 0, digest, minio_times, minio_bytes: survey.minio_bytes, is_freed: false };
        // These go first: they count as marks, and later starts may lack the right to write them.
        mark.write_id_files(&self.folders)?;
        mark.write(&self.folders, false)?;
        errln!("keepstone: MinIO's drives are converted, and all copies are compared. Starting to serve");
        drop(operator);
        let _ = timeout(STOP_WAIT, node.shut_down()).await;
        Err(process::start_anew())
    }

    /// Fails unless the folders are MinIO's own, because the store keeps their number for good.
    async fn open_whole_volume(&self) -> Result<Volume, String> {
        let refuse = |why: String| {
            format!(
                "not started, because MinIO's drives cannot be converted: {why}. MinIO's files were not changed. `keepstone import` can \
                 also copy from a MinIO that runs: see docs/operating/move-from-minio.md"
            )
        };
        if self.folders.len() < self.named_count {
            return Err(refuse("a folder does not answer. Check its disk".to_owned()));
        }
        let volume = self.open_volume().await?.map_err(|finding| refuse(finding.to_string()))?;
        let drives: usize = volume.sets().iter().map(|set| set.width).sum();
        if drives != self.named_count {
            let (had, named) = (count(drives as u64, "drive"), self.named_count);
            return Err(refuse(format!("MinIO had {had}, and the command names {named}. Name exactly MinIO's folders, empty ones too")));
        }
        Ok(volume)
    }
}

fn print(event: VolumeEvent<'_>) {
    match event {
        VolumeEvent::Finding(finding) => errln!("keepstone: {finding}"),
        VolumeEvent::Progress(progress) => errln!("keepstone: {progress}"),
    }
}
