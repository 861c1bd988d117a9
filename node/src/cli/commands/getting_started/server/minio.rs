//! `keepstone server` on MinIO's own drives.
//!
//! The first start *converts* them: it founds a store in `.keepstone` of each folder, copies and compares everything, and writes a
//! *mark*. Later starts find the mark, make sure that MinIO has taken no write since, and serve. MinIO locks nothing, but each of its
//! starts renews the time of `.minio.sys/tmp`. A new time therefore calls for a walk, whose digest tells whether anything has changed.
//!
//! Always holds:
//! - No client is served before the conversion has finished, and a finished conversion never runs again.
//! - Without `--minio-files delete`, no existing file of MinIO changes, nor its owner or mode.

mod conversion;
mod mark;
mod probes;
mod process;
mod reserve;
mod space;
mod watch;

pub(super) use probes::Probes;
pub(crate) use process::EarlyStop;
pub(crate) use space::forecast_space;

use super::{WELL_KNOWN_KEY, folders};
use crate::cli::commands::getting_started::up::Store;
use crate::cli::startup::data_folder::{Identity, read_identity};
use crate::cli::startup::minio_drives::{self, SYSTEM};
use crate::cli::startup::{minio_variables, run_as};
use crate::cli::{Failure, files};
use mark::{ConversionMark, ID_FILE};
use minio_volume::{DriveFolder, Finding, RealFolder, Volume};
use node_local::store_folders::StoreFolders;
use node_local::store_folders::layout::{BESIDE_MINIO, has_identity};
use node_operator::import::volume::{LossList, VolumeEvent, VolumeObserver, VolumeSource};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use watch::ConvertedFolders;

/// Stands for a time that cannot be read.
const UNKNOWN_TIME: i64 = -1;

// No doc comment: clap would show it as the description of `server`.
#[derive(clap::Args, Clone)]
pub(super) struct MinioFlags {
    /// Go on without the objects, settings or later writes of MinIO that a start has listed under this digest. It accepts no other loss.
    /// Separate several by commas, or repeat the flag
    #[arg(long, value_name = "DIGEST", value_delimiter = ',')]
    minio_accept: Vec<String>,
    /// What becomes of MinIO's files after the conversion. `delete` frees them in the background, each after another comparison with
    /// the store. MinIO then NEVER STARTS on these folders again
    #[arg(long, value_name = "ACTION", default_value = "keep", value_parser = ["keep", "delete"])]
    minio_files: String,
    /// MinIO ran with this flag, so its ETags are no MD5 sums, and the conversion does not check them
    #[arg(long)]
    no_compat: bool,
}

/// The folders of a command line that are, or were, MinIO's drives.
#[derive(Clone)]
pub(super) struct MinioFolders {
    /// Those that do not hang.
    folders: Vec<PathBuf>,
    named_count: usize,
    flags: MinioFlags,
}

/// The folders of the store within MinIO's `folders`.
pub(super) fn homes(folders: &[PathBuf]) -> Vec<PathBuf> {
    folders.iter().map(|folder| folder.join(BESIDE_MINIO)).collect()
}

impl MinioFolders {
    /// `None` if none of the `answering` folders is MinIO's. Fails if one holds other data that the store would not show.
    pub(super) fn find(answering: &[PathBuf], named_count: usize, flags: MinioFlags) -> Result<Option<MinioFolders>, String> {
        if !answering.iter().any(|folder| minio_drives::is_drive(folder)) {
            answering.iter().try_for_each(|folder| folders::check(folder))?;
            if flags.deletes() || flags.no_compat || !flags.minio_accept.is_empty() {
                tracing::warn!("ignoring --minio-accept, --minio-files and --no-compat: none of the folders is a drive of MinIO");
            }
            return Ok(None);
        }
        for folder in answering {
            if has_identity(folder) {
                return Err(format!(
                    "{} holds a store of its own, which does not show MinIO's data. Move that store away",
                    folder.display()
                ));
            }
            if !minio_drives::is_drive(folder) && !has_identity(&folder.join(BESIDE_MINIO)) {
                folders::check(folder)?;
            }
        }
        Ok(Some(MinioFolders { folders: answering.to_vec(), named_count, flags }))
    }

    /// The mark of `store`. `None` if its conversion is still to do. Fails if the drives were converted into a store that is not here.
    pub(super) fn find_mark(&self, store: &Store) -> Result<Option<ConversionMark>, Failure> {
        let id = match StoreFolders::find(&store.data, &store.layout, read_identity)?.identity_file {
            Some(file) => Some(files::read_secret_toml::<Identity>(&file)?.unsealed()?.0.to_string()),
            None => None,
        };
        let (marks, faults) = ConversionMark::read_all(&self.folders);
        if let Some(own) = marks.iter().filter(|mark| Some(&mark.store) == id.as_ref()).max_by_key(|mark| mark.revision) {
            return Ok(Some(own.clone()));
        }
        let found = marks.first().map(|mark| format!("into the store {}, which is not in {BESIDE_MINIO}", mark.store));
        let Some(found) = found.or_else(|| faults.first().map(|fault| format!("but the note of that is unreadable ({fault})"))) else {
            return Ok(None);
        };
        let anew = match self.is_moved() {
            true => "MinIO's files were freed, so that store has the only copy".to_owned(),
            false => format!(
                "Another conversion would lack all writes since the first, and bring revoked keys back. If you want that, move any \
                 {BESIDE_MINIO} out of the folders, and remove {SYSTEM}/{ID_FILE} from each"
            ),
        };
        Err(format!("not started: MinIO's drives were converted before, {found}. Put the store's files back. {anew}").into())
    }

    /// All that a converted store needs before it starts. The process has left root afterwards, if it is to.
    pub(super) async fn prepare_start(self, mut mark: ConversionMark, store: &Store) -> Result<ConvertedFolders, Failure> {
        // Read before the walk, so that a start of MinIO during the walk shows afterwards.
        let times = self.read_times();
        let is_moved = self.is_moved();
        // Once the freeing has begun, MinIO takes no write, but even its failed start renews the time.
        let has_run = !is_moved && times.iter().any(|time| !mark.minio_times.contains(time));
        if has_run {
            self.compare_again(&mut mark, store).await?;
            mark.minio_times = times;
        }
        let existing = Vec::from_iter(self.folders.iter().filter(|folder| files::exists(folder)).cloned());
        // A new disk needs the folder before `keepstone drive replace` can take it. If this fails, the node reports the drive.
        homes(&existing).iter().for_each(|home| _ = files::create_folder(home));
        run_as::leave_root(&homes(&existing), &existing, folders::is_of_store, |owner| {
            let (user, group) = owner.ids();
            if self.flags.deletes()
                && !mark.is_freed
                && let Err(finding) = minio_volume::hand_over(&self.folders, user, group)
            {
                tracing::warn!("cannot give MinIO's files to user {owner}, so they may not be freed: {finding}");
            }
        })?;
        // Only now: root must not write into folders that another user controls.
        if let Err(why) = mark.write(&self.folders, has_run) {
            tracing::warn!("{why}");
        }
        if mark.is_freed || self.read_times().is_empty() {
            reserve::release(&self.folders);
        } else if !self.flags.deletes() {
            reserve::keep(&self.folders);
        }
        Ok(ConvertedFolders::new(self, mark, is_moved))
    }

    /// Fails if MinIO has taken writes that the operator has not accepted, or if that cannot be told.
    async fn compare_again(&self, mark: &mut ConversionMark, store: &Store) -> Result<(), Failure> {
        errln!("keepstone: MinIO may have run on these folders again, so they are compared with their state at the conversion");
        let mut losses = LossList::default();
        let what = match self.open_volume().await? {
            Ok(volume) => {
                let observer: VolumeObserver = Arc::new(|event: VolumeEvent<'_>| {
                    if let VolumeEvent::Progress(progress) = event {
                        errln!("keepstone: {progress}");
                    }
                });
                let survey = source(volume, store).survey(&observer).await;
                if survey.digest.to_string() == mark.digest {
                    return Ok(());
                }
                mark.digest = survey.digest.to_string();
                mark.minio_bytes = survey.minio_bytes;
                losses.add(&mark.digest);
                match survey.stops {
                    0 => "MinIO has taken writes since the conversion, and this store lacks them".to_owned(),
                    _ => "MinIO may have taken writes since the conversion, but a part of its drives cannot be read. `keepstone import \
                          FOLDER... --dry-run` names that part"
                        .to_owned(),
                }
            }
            Err(finding) => {
                losses.add(&finding.to_string());
                format!("MinIO may have taken writes since the conversion, but its drives cannot be read: {finding}")
            }
        };
        if losses.is_accepted(&self.flags.minio_accept) {
            tracing::warn!("{what}. Going on, because of --minio-accept");
            return Ok(());
        }
        Err(format!(
            "not started: {what}. Nothing was changed. Stop MinIO, and choose:\n\
             \x20 - To serve this store without those writes, add --minio-accept {0} (KEEPSTONE_UP_MINIO_ACCEPT={0}).\n\
             \x20 - To convert MinIO's present state, without the writes that this store has taken, move {BESIDE_MINIO} out of each \
             folder, and remove {SYSTEM}/{ID_FILE} from each",
            losses.digest()
        )
        .into())
    }

    /// The outer error is about the master key.
    async fn open_volume(&self) -> Result<Result<Volume, Finding>, String> {
        let master_key = minio_variables::master_key()?;
        let own = self.clone();
        Ok(runtime::task::compute(move || Volume::open(own.drives(), master_key)).await)
    }

    fn drives(&self) -> Vec<Arc<dyn DriveFolder>> {
        self.folders.iter().map(|folder| Arc::new(RealFolder::new(folder)) as Arc<dyn DriveFolder>).collect()
    }

    /// Whether the freeing has begun. Blocks.
    fn is_moved(&self) -> bool {
        minio_volume::is_moved(&self.drives())
    }

    /// The time of `.minio.sys/tmp` in each folder that still has MinIO's files. Blocks.
    fn read_times(&self) -> Vec<i64> {
        let systems = self.folders.iter().map(|folder| folder.join(SYSTEM)).filter(|system| files::exists(system));
        let read = |system: PathBuf| match files::modified_ns(&system.join("tmp")) {
            Ok(time) => time,
            Err(error) if error.kind() == ErrorKind::NotFound => 0,
            Err(_) => UNKNOWN_TIME,
        };
        systems.map(read).collect()
    }
}

impl MinioFlags {
    fn deletes(&self) -> bool {
        self.minio_files == "delete"
    }
}

fn source(volume: Volume, store: &Store) -> VolumeSource {
    let known = store.flags.keys.known.as_ref();
    let root_user = known.map_or(WELL_KNOWN_KEY, |(keys, _)| keys.access_key.as_str());
    let root_password = known.map_or(WELL_KNOWN_KEY, |(keys, _)| keys.secret_key.as_str());
    VolumeSource { volume, root_user: Some(root_user.to_owned()), root_password: Some(root_password.to_owned()) }
}
