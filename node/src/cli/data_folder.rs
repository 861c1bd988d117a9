//! The data folder of `up` and `server`: the store's identity, and how commands reach the process that runs on it.

pub mod identity_copies;
pub mod layout;

use crate::cli::files;
use crate::cli::node_folders::NodeFolders;
use crate::cli::startup::default_scheme;
use layout::IDENTITY;
use node::discovery::{AddressBook, Contacts};
use node::secrets::Secrets;
use node::settings;
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, NodeId};
use runtime::rpc::Secret;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The data folder, unless another one is named.
pub const DATA: &str = "./keepstone-data";
const PARTITIONS: u64 = 4;
/// The id of the node.
pub const THIS: NodeId = NodeId(1);
/// The state folder within a data folder.
pub const STATE: &str = "state";
/// A file in the data folder with the address for `keepstone status`. It also identifies the folder, because a copy has this file too.
pub const ADDRESS: &str = "rpc-address";

/// The folder leads to no store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Files(#[from] files::Error),
    #[error(transparent)]
    Settings(#[from] settings::Error),
    #[error("{0}")]
    Credentials(String),
    #[error("no `keepstone up` runs on {data}: {why}. Use --data for another folder, or --config for a cluster")]
    NotRunning { data: PathBuf, why: &'static str },
}

/// The identity of a one-machine cluster, kept in `DIR/cluster.toml` with mode 0600.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    id: String,
    secret: String,
    pub region: String,
}

impl Identity {
    /// Writes the file in `data`, durably. `region` must have been checked.
    pub fn write(data: &Path, id: &str, secret: &[u8], region: &str) -> Result<(), files::Error> {
        let identity = Identity { id: id.to_owned(), secret: hex::encode(secret), region: region.to_owned() };
        files::write_secret(&data.join(IDENTITY), &identity.text())
    }

    fn text(&self) -> String {
        toml::to_string(self).expect("three strings")
    }

    pub fn proved(&self) -> Result<(ClusterId, Secrets), Error> {
        let mut secret = [0; 32];
        hex::decode_to_slice(self.secret.trim_matches(runtime::text::is_blank), &mut secret)
            .map_err(|_| Error::Credentials("cluster.toml: the secret must be 64 hex digits".to_string()))?;
        // Only loopback is used, and a command may meet the process of an older release.
        Ok((settings::cluster_id(&self.id)?, Secrets::undivided(Secret(Arc::from(&secret[..])), node::config::Encryption::Accept)))
    }
}

/// The address and secret needed to reach the `keepstone up` that runs on `data`.
pub fn running_on(data: &Path) -> Result<(placement::Bootstrap, Secrets), Error> {
    let identity = data.join(IDENTITY);
    if !files::exists(&identity) {
        return Err(Error::NotRunning { data: data.to_path_buf(), why: "the folder has no cluster.toml" });
    }
    let identity: Identity = files::read_secret_toml(&identity)?;
    let (cluster, secrets) = identity.proved()?;
    let not_running = |why| Error::NotRunning { data: data.to_path_buf(), why };
    let left = files::read_line(&data.join(ADDRESS)).unwrap_or_default();
    let (address, folder) = left.split_once(' ').ok_or(not_running("the folder has no address file"))?;
    if folder != files::mark_of(data)? {
        return Err(not_running("the folder is a copy, and its address file belongs to the original"));
    }
    let address = address.parse().map_err(|_| not_running("its address file is invalid"))?;
    Ok((bootstrap(cluster, address, &layout::read(data)?, &identity.region), secrets))
}

/// As [`running_on`], with the nodes that have joined.
pub fn contacts(data: &Path) -> Result<Contacts, Error> {
    let (configured, secrets) = running_on(data)?;
    let addresses = AddressBook { overrides: [(THIS, configured.map.nodes[0].address.to_string())].into(), ..AddressBook::default() };
    Ok(Contacts { note: node_folders(data)?.read_note(configured.map.cluster), configured, secrets, addresses })
}

/// The folders of the `keepstone up` on `data`.
pub fn node_folders(data: &Path) -> Result<NodeFolders, files::Error> {
    Ok(NodeFolders { node: THIS, state: data.join(STATE), listed: layout::read(data)? })
}

/// The region of the store in `data`, if there is one.
pub fn region_of(data: &Path) -> Option<String> {
    files::read_secret_toml::<Identity>(&data.join(IDENTITY)).ok().map(|identity| identity.region)
}

/// Records in `data` how `keepstone status` reaches this process.
pub fn leave_address(data: &Path, address: SocketAddr) -> Result<(), files::Error> {
    files::write_over(&data.join(ADDRESS), &format!("{address} {}\n", files::mark_of(data)?))
}

/// The bootstrap record of a store on the drives at `paths`.
pub fn bootstrap(cluster: ClusterId, address: SocketAddr, paths: &[PathBuf], region: &str) -> placement::Bootstrap {
    placement::Bootstrap {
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
    fn a_copy_of_a_data_folder_does_not_answer_for_the_original() {
        let folder = tempfile::tempdir().unwrap();
        let (original, copy) = (folder.path().join("original"), folder.path().join("copy"));
        let identity = format!("id = \"{}\"\nsecret = \"{}\"\nregion = \"here\"\n", "0a".repeat(16), "0b".repeat(32));
        for data in [&original, &copy] {
            files::create_folder(data).unwrap();
            files::write_secret(&data.join(IDENTITY), &identity).unwrap();
        }
        assert!(running_on(&original).is_err_and(|error| error.to_string().contains("has no address file")));
        for port in [40_000, 400] {
            leave_address(&original, SocketAddr::from(([127, 0, 0, 1], port))).unwrap();
            assert_eq!(running_on(&original).unwrap().0.map.nodes[0].address.port(), port);
        }
        files::write_over(&copy.join(ADDRESS), &files::read_line(&original.join(ADDRESS)).unwrap()).unwrap();
        assert!(running_on(&copy).is_err_and(|error| error.to_string().contains("is a copy")));
    }
}
