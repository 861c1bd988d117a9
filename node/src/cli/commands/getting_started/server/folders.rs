//! The folders that `keepstone server` is given, and the empty folders in them that stand for buckets.

use crate::cli::commands::cluster::drive;
use crate::cli::commands::getting_started::apply::DeclaredBucket;
use crate::cli::startup::node_folders::name_apart;
use crate::cli::startup::{data_folder, minio_drives};
use crate::cli::{ANSWER_WAIT, Failure, files};
use node_local::store_folders::layout::{self, FOLDERS_MAX, IDENTITY};
use node_operator::operator::Operator;
use runtime::time::{now, sleep};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A file in the data folder with the buckets that the first start has yet to create. So a start that is cut short loses none.
const FIRST_BUCKETS: &str = "first-buckets.txt";
/// What a store keeps in its folders, besides drives and drafts.
const OWN: &str = "cluster.toml cluster-copy.toml credentials.toml drives.toml first-buckets.txt first-login.toml minio.toml \
    minio-reserve rpc-address self-signed.crt self-signed.key state";
const SECRETS: [&str; 5] = [IDENTITY, layout::IDENTITY_COPY, "credentials.toml", "first-login.toml", "self-signed.key"];
/// How long a first start waits for more folders, and how often it looks.
const LATE_WAIT: Duration = Duration::from_secs(60);
const LATE_INTERVAL: Duration = Duration::from_millis(200);

/// The absolute folders that `patterns` stand for. There is at least one, and none overlaps with another.
pub(super) fn expand(patterns: &[String]) -> Result<Vec<PathBuf>, String> {
    let (mut left, mut folders) = (Vec::from_iter(patterns.iter().rev().cloned()), Vec::new());
    while let Some(pattern) = left.pop() {
        if pattern.contains("://") {
            return Err(format!("{pattern}: `server` runs on one machine. For several, use `keepstone init` and `keepstone node join`"));
        }
        if pattern.contains(['{', '}']) {
            let expanded = expand_first(&pattern).ok_or_else(|| format!("{pattern}: write a range with three dots, such as {{1...4}}"))?;
            left.extend(expanded.into_iter().rev());
        } else {
            folders.push(std::path::absolute(&pattern).map_err(|error| format!("{pattern:?}: {error}"))?.components().collect::<PathBuf>());
        }
        if folders.len() + left.len() > FOLDERS_MAX.into() {
            return Err(format!("name at most {FOLDERS_MAX} folders. `keepstone drive add` adds more later"));
        }
    }
    // Links cannot be resolved in a folder that hangs.
    let answering = node_local::store_folders::answering(&folders);
    for (position, folder) in answering.iter().enumerate() {
        name_apart(folder, &answering[..position], &[])?;
    }
    if folders.is_empty() { Err("name a folder, as in `keepstone server /data`".to_owned()) } else { Ok(folders) }
}

/// Expands the first range, to at most one text too many. Leading zeros set the width.
fn expand_first(pattern: &str) -> Option<Vec<String>> {
    let (before, rest) = pattern.split_once('{')?;
    let (range, after) = rest.split_once('}')?;
    let (first, last) = range.split_once("...")?;
    let (numbers, width) = (first.parse::<u64>().ok()?..=last.parse().ok()?, first.len());
    let texts = Vec::from_iter(numbers.take(usize::from(FOLDERS_MAX) + 1).map(|number| format!("{before}{number:0width$}{after}")));
    (!texts.is_empty()).then_some(texts)
}

/// Fails if `folder` holds data that a store directly in it would not show.
pub(super) fn check(folder: &Path) -> Result<(), String> {
    if let Some(drive) = minio_drives::find(folder) {
        return Err(minio_drives::advice(&drive));
    }
    if drive::has_superblock(folder) || files::exists(&folder.join(files::NODE_FILE)) {
        return Err(format!("{} is a drive or a node's folder. Start its store as before, or name an empty folder", folder.display()));
    }
    if !layout::has_identity(folder)
        && let Some(inner) = files::subfolders(folder).into_iter().find(|inner| files::exists(&inner.join(IDENTITY)))
    {
        return Err(format!("there is a store in {0}. To serve it, run `keepstone server {0}`", inner.display()));
    }
    Ok(())
}

/// Makes the store's secrets private again. Under `fsGroup`, Kubernetes opens all files of a volume to the group when it mounts it.
pub(super) fn protect_secrets(folder: &Path) {
    for name in SECRETS {
        // A file that stays exposed is refused where it is read, with advice.
        let _ = runtime::owner::revoke_group_access(&folder.join(name));
    }
}

/// Whether a store makes an entry of this name in its folders.
pub(super) fn is_of_store(name: &OsStr) -> bool {
    name.to_str().is_some_and(|name| layout::is_drive(name) || name.ends_with(".draft") || OWN.split(' ').any(|own| own == name))
}

/// The names of the empty folders in `folders` that buckets may have. Warns of those that hold files.
pub(super) fn find_empty(folders: &[PathBuf]) -> Vec<String> {
    let mut names = Vec::new();
    for path in folders.iter().flat_map(|folder| files::subfolders(folder)) {
        match bucket_name(&path) {
            Some(name) if files::is_empty(&path) => names.push(name.to_owned()),
            Some(name) if !is_of_store(name.as_ref()) && !drive::has_superblock(&path) => {
                tracing::warn!("the files in {} are not served. To make them objects, upload them", path.display());
            }
            _ => {}
        }
    }
    names
}

fn bucket_name(folder: &Path) -> Option<&str> {
    folder.file_name()?.to_str().filter(|name| gateway::is_bucket_name(name) && !layout::is_drive(name))
}

/// The buckets that the first start owes. `found` are the empty folders, if the store is new.
pub(super) fn first_buckets(data: &Path, found: Option<&[String]>) -> Result<Vec<DeclaredBucket>, Failure> {
    let path = data.join(FIRST_BUCKETS);
    if let Some(names) = found.filter(|names| !names.is_empty()) {
        files::create_folder(data)?;
        files::write_durably(&path, &names.join("\n"), 0o644)?;
    }
    let names = if files::exists(&path) { files::read_line(&path)? } else { String::new() };
    Ok(names.lines().map(|name| DeclaredBucket::if_missing(name, &[])).collect::<Result<_, _>>()?)
}

/// Notes that those buckets are created, and names the `empty` folders that are no bucket.
pub(super) async fn finish_buckets(data: &Path, empty: &[String], control: &control::Client) -> Result<(), files::Error> {
    let (path, deadline) = (data.join(FIRST_BUCKETS), now() + ANSWER_WAIT);
    for name in empty {
        if matches!(control.bucket_now(name, deadline).await, Err(control::Error::NoSuchBucket)) {
            tracing::warn!("folders become buckets only at the first start. To get this one, add --bucket {name}");
        }
    }
    if files::exists(&path) { files::remove(&path) } else { Ok(()) }
}

/// Makes buckets of the empty folders that appear in `data` just after a first start, as by a `postStart` hook of Kubernetes.
/// The `known` ones are buckets already. Reads without yielding: not for a thread that serves requests.
pub(super) async fn create_late_buckets(data: &Path, mut known: Vec<String>) {
    let deadline = now() + LATE_WAIT;
    while now() < deadline {
        for path in files::subfolders(data) {
            let is_new = |name: &&str| !is_of_store(OsStr::new(name)) && !known.iter().any(|other| other == name);
            let Some(name) = bucket_name(&path).filter(is_new).filter(|_| files::is_empty(&path)) else { continue };
            known.push(name.to_owned());
            match create_bucket(data, name).await {
                Ok(()) => errln!("keepstone: bucket {name} is created, for the new folder {}", path.display()),
                Err(why) => tracing::warn!("the new folder {} made no bucket: {why}. To get one, add --bucket {name}", path.display()),
            }
        }
        sleep(LATE_INTERVAL).await;
    }
}

async fn create_bucket(data: &Path, name: &str) -> Result<(), Failure> {
    Ok(Operator::at(data_folder::contacts(data)?).create_bucket(access::AccountId::FIRST, name, false, ANSWER_WAIT).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_expand_in_order_and_within_a_bound() {
        let expand = |line: &str| expand(&Vec::from_iter(line.split_whitespace().map(str::to_owned)));
        assert_eq!(expand("/d{09...10}/{1...2} /e").unwrap(), ["/d09/1", "/d09/2", "/d10/1", "/d10/2", "/e"].map(PathBuf::from));
        assert_eq!(expand("/d{1...64}").unwrap().len(), 64);
        for wrong in ["", "/d{1..4}", "/d{4...1}", "/d{1...4", "/d{1...99999999999}", "/{1...9}/{1...9}", "/d /d/", "/d /d/e", "http://m/d"]
        {
            assert!(expand(wrong).is_err(), "{wrong}");
        }
    }
}
