//! The data folder of `up` and `server`: the store's identity, and how commands reach the process that runs on it.

use crate::cli::files;
use crate::cli::startup::minio_variables::{self, MASTER_KEY};
use crate::cli::startup::node_folders::NodeFolders;
use crate::cli::startup::{default_scheme, minio_drives};
use keys::object_keys::StoreKey;
use keys::secret_keys::SecretKeys;
use node_local::discovery::{AddressBook, Contacts};
use node_local::secrets::Secrets;
use node_local::settings;
use node_local::store_folders::layout::{self, STATE};
use node_local::store_folders::{self, StoreIdentity, address};
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, NodeId};
use runtime::rpc::Secret;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The data folder, unless another one is named.
pub(crate) const DATA: &str = "./keepstone-data";
const PARTITIONS: u64 = 4;
const CLUSTER_SECRET_LABEL: &[u8] = b"keepstone cluster secret 1";
const SEAL_LABEL: &[u8] = b"store secret";
/// The id of the node.
pub(crate) const THIS: NodeId = NodeId(1);

/// The folder leads to no store.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Files(#[from] files::Error),
    #[error(transparent)]
    Settings(#[from] settings::Error),
    #[error(transparent)]
    Folders(#[from] store_folders::Error),
    #[error("{0}")]
    Credentials(String),
    #[error("the store's secret is sealed under MinIO's master key. Put {MASTER_KEY} back, with the value that MinIO had")]
    Sealed,
    #[error("{MASTER_KEY} does not open the store's secret. Give it the value that MinIO had. If it has that, this file is damaged")]
    WrongMasterKey,
    #[error(
        "no `keepstone up` runs on {data}: {why}. Use --data for another folder, such as any other one of `keepstone server`, or --config for a cluster"
    )]
    NotRunning { data: PathBuf, why: &'static str },
}

/// The identity of a one-machine cluster, kept in `DIR/cluster.toml` with mode 0600.
///
/// MinIO's master key lies outside its drives, so stolen drives give no encrypted object away. A store that is converted with that key
/// keeps this protection: its store secret is *sealed* under the key, and `secret` is then only the cluster secret.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Identity {
    id: String,
    secret: String,
    pub region: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealed_store_secret: Option<String>,
}

impl Identity {
    /// For a store with these `drives` and this store secret. `region` must have been checked.
    pub(crate) fn new(drives: &[PathBuf], id: &str, secret: &[u8], region: &str) -> Result<Identity, Error> {
        // Any one of MinIO's drives may have been emptied.
        let is_converted = drives.iter().filter_map(|drive| drive.parent()).any(minio_drives::is_store_folder);
        let master = if is_converted { minio_variables::master_secret().map_err(Error::Credentials)? } else { None };
        Identity::under(master.as_ref(), id, secret, region)
    }

    /// Equal arguments give equal files, so a copy that `node adopt` writes agrees with the others.
    fn under(master: Option<&Secret>, id: &str, secret: &[u8], region: &str) -> Result<Identity, Error> {
        let plain = Identity { id: id.to_owned(), secret: hex::encode(secret), region: region.to_owned(), sealed_store_secret: None };
        let Some(master) = master else { return Ok(plain) };
        let cluster = settings::cluster_id(id)?;
        let cluster_secret = SecretKeys::new(&Secret(Arc::from(secret)), cluster).derive(CLUSTER_SECRET_LABEL);
        let sealed = StoreKey::new(&SecretKeys::new(master, cluster)).seal(&[SEAL_LABEL], secret.to_vec());
        Ok(Identity { secret: hex::encode(cluster_secret), sealed_store_secret: Some(hex::encode(sealed)), ..plain })
    }

    /// Writes the file at `path`, durably.
    pub(crate) fn write(&self, path: &Path) -> Result<(), files::Error> {
        files::write_secret(path, &self.text())
    }

    pub(crate) fn text(&self) -> String {
        toml::to_string(self).expect("it has only strings")
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed_store_secret.is_some()
    }

    /// The id and the secrets. Without the master key, the cluster secret stands in for a sealed store secret. That is enough to reach
    /// the store, and a command that derives keys compares the fingerprint first.
    pub(crate) fn proved(&self) -> Result<(ClusterId, Secrets), Error> {
        let master = if self.is_sealed() { minio_variables::master_secret().map_err(Error::Credentials)? } else { None };
        self.open(master.as_ref())
    }

    /// As [`Self::proved`], but it fails rather than return a stand-in.
    pub(crate) fn unsealed(&self) -> Result<(ClusterId, Secrets), Error> {
        if self.is_sealed() && minio_variables::master_secret().map_err(Error::Credentials)?.is_none() {
            return Err(Error::Sealed);
        }
        self.proved()
    }

    fn open(&self, master: Option<&Secret>) -> Result<(ClusterId, Secrets), Error> {
        let mut secret = [0; 32];
        hex::decode_to_slice(self.secret.trim_matches(runtime::text::is_blank), &mut secret)
            .map_err(|_| Error::Credentials("the store's secret must be 64 hex digits".to_string()))?;
        let cluster = settings::cluster_id(&self.id)?;
        let mut secrets = Secrets::undivided(Secret(Arc::from(&secret[..])));
        if let Some((sealed, master)) = self.sealed_store_secret.as_ref().zip(master) {
            let key = StoreKey::new(&SecretKeys::new(master, cluster));
            let opened = hex::decode(sealed).ok().and_then(|sealed| key.unseal(&[SEAL_LABEL], &sealed).ok());
            secrets.store = Secret(opened.ok_or(Error::WrongMasterKey)?.into());
        }
        Ok((cluster, secrets))
    }
}

/// The id and secret in the identity file at `path`.
pub(crate) fn read_identity(path: &Path) -> Result<StoreIdentity, String> {
    let identity: Identity = files::read_secret_toml(path).map_err(|error| error.to_string())?;
    identity.proved().map_err(|error| format!("{}: {error}", path.display()))
}

/// The identity in any folder of a store; `None` if it has no such file.
pub(crate) fn identity_of(folder: &Path) -> Result<Option<Identity>, files::Error> {
    layout::identity_file(folder).map(|path| files::read_secret_toml(&path)).transpose()
}

/// The folder that commands use when they are given `data`: see [`address::entrance`].
pub(crate) fn find(data: &Path) -> PathBuf {
    address::entrance(&minio_drives::store_folder(data), read_identity)
}

/// The address and secret needed to reach the `keepstone up` that runs on `data`.
fn running_on(data: &Path) -> Result<(control::Bootstrap, Secrets), Error> {
    let not_running = |why| Error::NotRunning { data: data.to_path_buf(), why };
    let folder = find(data);
    let identity = identity_of(&folder)?.ok_or(not_running("the folder has no cluster.toml"))?;
    let (cluster, secrets) = identity.proved()?;
    let address = address::read(&folder).map_err(not_running)?;
    Ok((bootstrap(cluster, address, &layout::read(&folder)?, &identity.region), secrets))
}

/// The store secret of the store in `data`.
pub(crate) fn store_secret(data: &Path) -> Result<Secret, Error> {
    let identity = identity_of(&find(data))?.ok_or_else(|| Error::Credentials("the store's files are gone".to_owned()))?;
    Ok(identity.unsealed()?.1.store)
}

/// As [`running_on`], with the nodes that have joined.
pub(crate) fn contacts(data: &Path) -> Result<Contacts, Error> {
    let data = &find(data);
    let (mut configured, secrets) = running_on(data)?;
    let addresses = AddressBook { overrides: [(THIS, configured.map.nodes[0].address.to_string())].into(), ..AddressBook::default() };
    let folders = node_folders(data)?;
    let note = folders.read_note(configured.map.cluster);
    // The first start may have chosen another scheme than the default.
    configured.scheme = folders.founding_scheme(configured.map.cluster, note.as_ref()).unwrap_or(configured.scheme);
    Ok(Contacts { note, configured, secrets, addresses })
}

/// The folders of the `keepstone up` on `data`.
pub(crate) fn node_folders(data: &Path) -> Result<NodeFolders, store_folders::Error> {
    Ok(NodeFolders::new(THIS, data.join(STATE), layout::read(data)?))
}

/// The region of the store in `data`, if there is one.
pub(crate) fn region_of(data: &Path) -> Option<String> {
    Some(identity_of(data).ok()??.region)
}

/// Records the founding `drives` in `data`, whose identity file has this name.
pub(crate) fn write_list(data: &Path, identity_name: &str, drives: &[PathBuf]) -> Result<(), files::Error> {
    let path = data.join(layout::LIST);
    let text = layout::encode(data, identity_name, drives).map_err(|reason| files::Error::Write { path: path.clone(), reason })?;
    files::write_durably(&path, &text, 0o644)
}

/// The bootstrap record of a store on the drives at `paths`.
pub(crate) fn bootstrap(cluster: ClusterId, address: SocketAddr, paths: &[PathBuf], region: &str) -> control::Bootstrap {
    control::Bootstrap {
        map: map(cluster, address, paths),
        partitions: (1..=PARTITIONS).map(GroupId).collect(),
        scheme: default_scheme(paths.len()),
        best_effort: true,
        region: region.to_string(),
    }
}

fn map(cluster: ClusterId, address: SocketAddr, paths: &[PathBuf]) -> ClusterMap {
    let drives = paths
        .iter()
        .zip(0..)
        .map(|(path, ordinal)| Drive { id: DriveId::at_bootstrap(THIS, ordinal), state: DriveState::In, weight: 100, label: label(path) })
        .collect();
    let node = protocol::Node { id: THIS, zone: "here".to_string(), rack: "here".to_string(), address, drives };
    ClusterMap { cluster, version: 1, nodes: vec![node] }
}

fn label(path: &Path) -> String {
    path.file_name().map_or_else(|| path.display().to_string(), |name| name.to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_store_secret_is_not_in_the_file_and_opens_only_under_its_key() {
        let key = |text: &str| Secret(text.as_bytes().into());
        let secret = [7; 32];
        let text = Identity::under(Some(&key("right")), &"ab".repeat(16), &secret, "us-east-1").unwrap().text();
        assert!(!text.contains(&hex::encode(secret)), "{text}");
        let read: Identity = toml::from_str(&text).unwrap();
        let opened = read.open(Some(&key("right"))).unwrap().1;
        assert_eq!(*opened.store.0, secret);
        assert_eq!(read.open(None).unwrap().1, Secrets::undivided(opened.cluster));
        assert!(matches!(read.open(Some(&key("wrong"))), Err(Error::WrongMasterKey)));
    }
}
