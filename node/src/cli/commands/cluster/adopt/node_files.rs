//! Adopts the drives of a node that was set up by `init`, by `node join` or by hand.

use super::{AdoptionRun, INVITED_WAIT, SecretSource, new_secret};
use crate::cli::startup::node_folders::{NodeFolders, name_apart};
use crate::cli::startup::setup::{self, CLUSTER_FILE, CLUSTER_SECRET, CREDENTIALS, STORE_SECRET, SetupFlags, quoted};
use crate::cli::{Failure, files};
use node_local::discovery::{AddressBook, default_listen};
use node_local::notes::map_note::MAP;
use node_local::notes::settings_note::NEW_FILES;
use node_local::secrets::Secrets;
use node_local::settings;
use protocol::NodeId;
use runtime::net::{TcpListener, check_address};
use runtime::time::now;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

const COMMAND: &str = "adopt";
const S3_PORT: u16 = 9000;

type Addresses = BTreeMap<NodeId, String>;

impl AdoptionRun<'_> {
    /// Returns whether it has written anything.
    pub(super) async fn write_node_files(&mut self) -> Result<bool, Failure> {
        let setup = self.setup();
        if files::exists(&setup.node_file()) {
            let config = files::read_node_config(&setup.node_file())
                .map_err(|error| format!("{error}\nTo write the files anew, move {} away", setup.node_file().display()))?;
            self.accept_existing(&setup.node_file(), settings::cluster_id(&config.cluster.id)?, NodeId(config.file.node))?;
            return match self.drives.iter().find(|drive| config.folders().find(drive).is_none()) {
                Some(new) => Err(format!("{} exists already: add {} to its `drives`", setup.node_file().display(), new.display()).into()),
                None => Ok(false),
            };
        }
        setup.check_absent(COMMAND, &[CLUSTER_FILE])?;
        let folders = NodeFolders { node: self.found.node, ..setup.check_folders(&self.drives)? };
        let (source, seeds) = match self.check_invitation(&folders.state).await? {
            Some((token, seeds)) => (SecretSource::Invitation(token), seeds),
            None => (SecretSource::Files(self.read_secrets(&setup).await?), Addresses::new()),
        };
        self.check_drives()?;
        let addresses = self.addresses(seeds)?;
        self.check_own_address(&addresses[&self.found.node]).await?;
        if self.flags.dry_run {
            return Ok(false);
        }
        self.write(&setup, folders, source, addresses).await?;
        self.notes.extend([
            format!("TLS and all other local settings are lost: S3 listens on {} without TLS", setup.listen),
            "if other nodes have certificates, S3 stays closed until `[s3]` has one too, or `plain = true`".to_owned(),
            format!("check {}. The cluster keeps its settings: see `keepstone settings` after the start", setup.node_file().display()),
            format!("start the node with: {}", setup.start_command()),
        ]);
        Ok(true)
    }

    fn setup(&self) -> SetupFlags {
        let flags = self.flags;
        SetupFlags {
            address: flags.address.clone().unwrap_or_default(),
            rpc_listen: flags.rpc_listen,
            rack: None,
            listen: flags.listen.unwrap_or((Ipv4Addr::LOCALHOST, S3_PORT).into()),
            metrics: flags.metrics,
            admin: flags.admin.clone(),
            config: flags.config.clone(),
            data: flags.data.clone(),
            state: flags.state.clone(),
            dry_run: flags.dry_run,
            json: flags.json,
        }
    }

    async fn read_secrets(&mut self, setup: &SetupFlags) -> Result<Secrets, Failure> {
        let store = self.store_secret(left(setup, STORE_SECRET).as_deref().map(files::read_store_secret).transpose()?)?;
        let (cluster, second) = match self.flags.cluster_secret_file.clone().or_else(|| left(setup, CLUSTER_SECRET)) {
            Some(file) => files::read_secrets(&file)?,
            None if self.found.is_alone() => (new_secret(), None),
            None => return Err(self.lacks_secrets().into()),
        };
        let secrets = Secrets { cluster, second, store };
        check_same(setup, &secrets)?;
        self.ask_peers(&secrets, AddressBook { hints: self.addresses(Addresses::new())?, ..AddressBook::default() }).await?;
        Ok(secrets)
    }

    /// Of all members. The drives do not have a founder's host name until a node has joined.
    fn addresses(&self, seeds: Addresses) -> Result<Addresses, String> {
        let (note, own) = (&self.found.note, self.found.node);
        if let Some((unknown, _)) = self.flags.peer.iter().find(|(node, _)| !note.map.nodes.contains_key(node)) {
            return Err(format!("the cluster has no node {unknown}: correct --peer"));
        }
        let hints =
            seeds.into_iter().chain(self.flags.peer.clone()).chain(self.flags.address.clone().map(|address| (own, address))).collect();
        let book = AddressBook { hints, ..AddressBook::default() };
        let address = |node: NodeId| {
            let address = book.address(node, Some(note)).unwrap_or_default();
            match address.parse::<SocketAddr>() {
                _ if check_address(&address).is_ok() => Ok((node, address)),
                Ok(unnamed) if self.found.is_alone() => Ok((node, format!("localhost:{}", unnamed.port()))),
                _ => Err(format!("the drives do not have the host name of node {node}: add --peer {node}=HOST:PORT")),
            }
        };
        note.map.members().map(|node| address(node.id)).collect()
    }

    async fn check_own_address(&mut self, address: &str) -> Result<(), String> {
        let node = self.found.node;
        if let Some(given) = self.flags.address.as_ref().filter(|given| *given != address) {
            return Err(format!(
                "the cluster knows node {node} at {address}. First run `keepstone node set {node} --address {given}` on another node. \
                 Without a quorum, give --rpc-listen instead, and then set `[rpc] peers.{node}` in the files of all nodes"
            ));
        }
        let listen = self.flags.rpc_listen.or_else(|| default_listen(address)).ok_or("give the node's address with --address")?;
        let advice = "Stop what runs there. If this machine has another address, give it with --address";
        TcpListener::bind(listen).await.map_err(|error| format!("node {node} cannot listen on {listen}: {error}. {advice}"))?;
        self.notes.push(format!("commands and other nodes reach it at {address}"));
        Ok(())
    }

    async fn write(
        &mut self,
        setup: &SetupFlags,
        mut folders: NodeFolders,
        source: SecretSource<Secrets>,
        mut addresses: Addresses,
    ) -> Result<(), Failure> {
        let (state, note) = (setup.begin(COMMAND, &folders)?, &self.found.note);
        let (secrets, welcome) = match source {
            SecretSource::Files(secrets) => (secrets, None),
            SecretSource::Invitation(token) => {
                let welcome = self.found.fetch_welcome(&token, &state, now() + INVITED_WAIT).await?;
                check_same(setup, &welcome.secrets())?;
                (welcome.secrets(), Some(welcome))
            }
        };
        NEW_FILES.keep(&state, ()).await?;
        if note.map.head.mark.is_some() {
            MAP.keep(&state, note.clone()).await?;
        }
        let keys = welcome.as_ref().map_or_else(|| Ok(files::new_credentials()), |welcome| toml::to_string(&welcome.credentials))?;
        if welcome.is_none() && left(setup, CREDENTIALS).is_none() {
            let file = setup.beside(CREDENTIALS);
            self.notes.push(format!(
                "the S3 keys in {} are new. A cluster that has a root key keeps it, and refuses these. \
                 Before level 11, put the former ones there",
                file.display()
            ));
        }
        for (name, text) in setup::secret_texts(&secrets).into_iter().chain([(CREDENTIALS, keys)]) {
            if left(setup, name).is_none() {
                files::write_secret(&setup.beside(name), &text)?;
            }
        }
        let (repair, stand_ins) = welcome.map(|welcome| (welcome.repair, welcome.stand_ins)).unwrap_or_default();
        let text = setup::cluster_text(&note.founding, stand_ins, &self.take_founders(&mut addresses));
        files::write_durably(&setup.beside(CLUSTER_FILE), &text, 0o644)?;
        // A drive can return, or be replaced, only in a folder that the node knows.
        for former in self.found.missing().into_iter().map(|drive| Path::new(&drive.label)).filter(|former| former.is_absolute()) {
            let apart = name_apart(former, &folders.listed, &[&folders.state, &setup.node_file()]);
            folders.listed.extend(apart);
        }
        setup.finish(COMMAND, &folders, &repair, &addresses, &Default::default())
    }

    /// The cluster file's nodes. Only a founder's lists any, and their addresses are taken out of `addresses`.
    fn take_founders(&self, addresses: &mut Addresses) -> String {
        let founded = &self.found.note.founding.map;
        if founded.node(self.found.node).is_none() {
            return setup::NO_NODES.to_owned();
        }
        let section = |node: &protocol::Node| {
            let (id, drives, [zone, rack]) = (node.id, node.drives.len(), [&node.zone, &node.rack].map(quoted));
            let address = quoted(addresses.remove(&id)?);
            Some(format!("\n[[node]]\nid = {id}\nzone = {zone}\nrack = {rack}\naddress = {address}\ndrives = {drives}\n"))
        };
        founded.nodes.iter().filter_map(section).collect()
    }
}

/// The file of this name beside the node file, if it exists.
fn left(setup: &SetupFlags, name: &str) -> Option<PathBuf> {
    Some(setup.beside(name)).filter(|file| files::exists(file))
}

/// Fails if a file that is left holds another secret.
fn check_same(setup: &SetupFlags, secrets: &Secrets) -> Result<(), Failure> {
    for (name, secret) in [(STORE_SECRET, &secrets.store), (CLUSTER_SECRET, &secrets.cluster)] {
        if let Some(file) = left(setup, name)
            && files::read_secrets(&file)?.0 != *secret
        {
            return Err(format!("{} holds another secret: move it away, and repeat the command", file.display()).into());
        }
    }
    Ok(())
}
