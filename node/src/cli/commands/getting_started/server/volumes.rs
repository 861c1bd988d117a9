//! Chooses the folders of `server` where its command line, its variables and its mounts name different ones.
//!
//! The image's command is `server /data`, so a set-up that names its volume in another way has two answers. Data in the wrong one is gone
//! with the container.
//!
//! Always holds: folders that hold a store are never left for empty ones.

use super::environment::Environment;
use super::folders;
use crate::cli::files;
use crate::cli::flags::variables;
use crate::cli::startup::minio_drives;
use node_local::store_folders::layout;
use std::path::{Path, PathBuf};

const VOLUMES: &str = "MINIO_VOLUMES";
const DATA_DIR: &str = "MINIO_DATA_DIR";
/// The folder in the image's default command.
const IMAGE_DATA: &str = "/data";
/// Where Bitnami's image stores without being told.
const BITNAMI_DATA: &str = "/bitnami/minio/data";

/// The absolute folders to serve, given the `arguments` of the command. There is at least one.
pub(super) fn choose(arguments: &[String], environment: &mut Environment) -> Result<Vec<PathBuf>, String> {
    let volumes = environment.take(&[VOLUMES], |text| Ok(Vec::from_iter(text.split_whitespace().map(str::to_owned))))?;
    let data_dir = environment.take(&[DATA_DIR], |text| Ok(vec![text.to_owned()]))?;
    let given = match arguments {
        [] => volumes.clone().unwrap_or_else(|| Vec::from_iter(variables::get(variables::DATA))),
        _ => arguments.to_vec(),
    };
    let bitnami = (given == [IMAGE_DATA] && has_bitnami_mount()).then(|| vec![BITNAMI_DATA.to_owned()]);
    let others = [(VOLUMES, volumes), (DATA_DIR, data_dir), ("the volume in /bitnami", bitnami)];
    let others = Vec::from_iter(others.into_iter().filter_map(|(source, patterns)| Some((source, patterns?))));
    let Some((source, wanted)) = others.first() else { return folders::expand(&given) };

    let shown = wanted.join(" ");
    let wanted = folders::expand(wanted).map_err(|why| format!("{source}: {why}"));
    let named = std::iter::once(&given).chain(others.iter().map(|(_, patterns)| patterns));
    let used = named
        .filter_map(|patterns| folders::expand(patterns).ok())
        .find(|folders| node_local::store_folders::answering(folders).iter().any(|folder| holds_data(folder)));
    if let Some(used) = used.filter(|used| wanted.as_ref() != Ok(used)) {
        tracing::warn!(
            "{source} means {shown}, but there is data in {}, so the store STAYS THERE. If that is no lasting volume, stop the store and \
             move its files",
            used[0].display()
        );
        return Ok(used);
    }
    let wanted = wanted?;
    if folders::expand(&given).is_ok_and(|given| given != wanted) {
        // For an import, a new store starts beside MinIO, and often with its variables.
        let is_converted = node_local::store_folders::answering(&wanted).iter().any(|folder| has_inner_store(folder));
        if given != [IMAGE_DATA] && !is_converted && minio_drives::find(&wanted[0]).is_some() {
            tracing::warn!("ignoring {source}, which names MinIO's own data");
            return folders::expand(&given);
        }
        let given = given.join(" ");
        // MinIO's own image ignores this variable, and Compose files use the name for the host's side of a mount.
        if *source == DATA_DIR && !files::exists(&wanted[0]) {
            return Err(format!(
                "not started: {DATA_DIR} names {shown}, which is missing. Mount it, or remove the variable to use {given}"
            ));
        }
        tracing::warn!("using {shown} in place of {given}, because of {source}. Other commands need --data {}", wanted[0].display());
    }
    Ok(wanted)
}

/// The image has no `/bitnami`, so a mount has made it.
fn has_bitnami_mount() -> bool {
    ["/bitnami/minio", "/bitnami/lost+found"].iter().any(|path| files::exists(Path::new(path))) || files::is_empty(Path::new("/bitnami"))
}

fn has_inner_store(folder: &Path) -> bool {
    layout::has_identity(&folder.join(layout::BESIDE_MINIO))
}

/// MinIO's files count too, and what the start will refuse: an empty store elsewhere would hide them.
fn holds_data(folder: &Path) -> bool {
    let is_drive = |inner: &PathBuf| inner.file_name().is_some_and(|name| layout::is_drive(&name.to_string_lossy()));
    layout::has_identity(folder)
        || has_inner_store(folder)
        || files::subfolders(folder).iter().any(is_drive)
        || folders::check(folder).is_err()
}
