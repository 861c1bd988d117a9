//! Machines that join and leave. [`NodeFiles`] stands for what `keepstone init` and `keepstone node join` write beside the drives.

use super::{Cluster, MachineState, RPC_PORT, lock};
use crate::plan::{DRIVE_BYTES, DriveAddress, zone_name};
use node_local::discovery::{AddressBook, Contacts};
use node_local::notes::map_note::{MAP, MapNote};
use node_local::settings::Settings;
use node_server::start::adoption::Adoption;
use node_server::start::joining::{self, Applicant, Token};
use protocol::{DriveId, NodeId};
use rand_chacha::ChaCha12Rng;
use runtime::disk::Disk;
use runtime::side::SimDrive;
use runtime::time::{now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// One run of `node join`, and the pause before the next.
const JOIN_WAIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct NodeFiles {
    /// `None` while the machine is no node.
    pub node: Option<NodeId>,
    /// How many of its drives the node file lists.
    pub folders: usize,
    /// The state folder. Only scenarios with changes have one, so the others test nodes that lack it.
    state: Option<SimDrive>,
    /// The file system of each folder, by its label.
    device_of: Option<fn(&str) -> Option<u64>>,
    /// Empty for a founder.
    seeds: BTreeMap<NodeId, String>,
    invitation: Option<(Token, Applicant)>,
    /// The drives to adopt, and the invitation unless the operator has brought both secrets.
    adoption: Option<(Vec<SimDrive>, Option<Token>)>,
    join_failure: Option<String>,
    /// The ids that the machine and its drives had before they were wiped.
    former_nodes: BTreeSet<NodeId>,
    pub former_drives: BTreeSet<DriveId>,
}

impl NodeFiles {
    pub(super) fn new(index: usize, node: Option<NodeId>, folders: usize, has_state: bool) -> NodeFiles {
        let state = has_state.then(|| SimDrive::new(&format!("node {} state", index + 1), DRIVE_BYTES));
        NodeFiles { node, folders, state, ..NodeFiles::default() }
    }

    /// Those of a cloned machine.
    pub(super) fn copy(&self, copy: impl Fn(&SimDrive) -> SimDrive) -> NodeFiles {
        NodeFiles {
            node: self.node,
            folders: self.folders,
            state: self.state.as_ref().map(copy),
            seeds: self.seeds.clone(),
            ..NodeFiles::default()
        }
    }
}

impl Cluster {
    /// The id of the node on a machine; `None` before it joins and after it is wiped.
    pub fn id(&self, index: usize) -> Option<NodeId> {
        lock(&self.seats[index]).files.node
    }

    /// The machines that are nodes now.
    pub fn members(&self) -> impl Iterator<Item = usize> {
        (0..self.machines.len()).filter(|index| self.id(*index).is_some())
    }

    /// The machine that has or had this id.
    pub fn machine_of(&self, node: NodeId) -> Option<usize> {
        self.seats.iter().map(|seat| lock(seat)).position(|seat| seat.files.node == Some(node) || seat.files.former_nodes.contains(&node))
    }

    /// The zone in which a machine stands.
    pub fn zone_of(&self, index: usize) -> String {
        zone_name(self.shape.zone_of(index))
    }

    /// The RPC address of a machine, `offset` ports above its first.
    pub fn rpc_address(&self, index: usize, offset: u16) -> String {
        self.site.address(index, RPC_PORT + offset).to_string()
    }

    /// The machine runs `node join` from now on, in each life, until that succeeds.
    pub fn hand_invitation(&self, index: usize, token: Token, rack: Option<String>) {
        let listen = self.site.address(index, RPC_PORT);
        lock(&self.seats[index]).files.invitation = Some((token, Applicant { address: listen.to_string(), listen, zone: None, rack }));
    }

    /// Why the last `node join` or `node adopt` of a machine failed, if it did.
    pub fn join_failure(&self, index: usize) -> Option<String> {
        lock(&self.seats[index]).files.join_failure.clone()
    }

    /// Lists a folder in its node's file, with those before it.
    pub fn list_folder(&self, place: DriveAddress) {
        let files = &mut lock(&self.seats[place.node]).files;
        files.folders = files.folders.max(place.drive + 1);
    }

    /// Empties the drive `id`.
    pub fn wipe_drive(&self, place: DriveAddress, id: DriveId) {
        let drive = &self.machines[place.node].drives()[place.drive];
        drive.bring_back(&SimDrive::new(drive.label(), self.drive_bytes));
        lock(&self.seats[place.node]).files.former_drives.insert(id);
    }

    /// The state folder of a machine, if it has one.
    pub fn state_folder(&self, index: usize) -> Option<SimDrive> {
        lock(&self.seats[index]).files.state.clone()
    }

    /// The next lives of a machine have an empty state folder.
    pub fn give_state_folder(&self, index: usize) {
        lock(&self.seats[index]).files.state = NodeFiles::new(index, None, 0, true).state;
    }

    /// The next lives of a machine with two drives find its state folder on the file system of the first.
    pub fn put_state_beside_first_drive(&self, index: usize) {
        lock(&self.seats[index]).files.device_of = Some(|label| Some(label.ends_with("drive 2").into()));
    }

    /// Deletes the files and the state folder of a stopped machine.
    pub fn wipe_files(&self, index: usize) {
        let files = &mut lock(&self.seats[index]).files;
        let former_nodes = files.former_nodes.iter().copied().chain(files.node).collect();
        *files = NodeFiles { former_nodes, ..NodeFiles::new(index, None, 0, true) };
    }

    /// A stopped machine loses its files and its state folder, and keeps its drives.
    pub fn lose_system_disk(&self, index: usize) {
        self.give_state_folder(index);
        let files = &mut lock(&self.seats[index]).files;
        let former = files.node.take();
        files.former_nodes.extend(former);
        (files.seeds, files.invitation, files.adoption) = Default::default();
    }

    /// The machine runs `node adopt` from now on, in each life, until that succeeds. Without a token it has both secret files. The operator
    /// leaves out the folders that hold no drive, and accepts that with `--unchecked`.
    pub fn adopt(&self, index: usize, token: Option<Token>) {
        let mut seat = lock(&self.seats[index]);
        let own = self.machines[index].drives().iter().take(seat.files.folders).enumerate();
        let shown = own.map(|(ordinal, drive)| seat.shown.get(&ordinal).unwrap_or(drive));
        let is_drive =
            |one: &&SimDrive| one.gone().is_none() && matches!(drive::inspect(&one.inspect()), Ok(drive::Inspection::Formatted(_)));
        seat.files.adoption = Some((shown.filter(is_drive).cloned().collect(), token));
    }

    /// Cuts the power of a machine, its state folder included.
    pub fn cut_power(&self, index: usize, random: &mut ChaCha12Rng) {
        let state = lock(&self.seats[index]).files.state.clone();
        state.iter().for_each(|state| state.cut_power(random));
        self.machines[index].cut_power(random);
    }

    /// What a command finds in the files of the best informed node.
    pub(super) fn contacts(&self) -> Contacts {
        let notes = self.members().filter_map(|index| self.node(index)?.map_note()).map(Arc::unwrap_or_clone);
        let mut last = self.last_note.lock().expect("nothing panics under this lock");
        *last = MapNote::newest(notes.chain(last.take()));
        Contacts { note: last.clone(), ..Contacts::of(&self.bootstrap, self.site.secrets()) }
    }
}

/// Waits until the machine is a node, which it may have to join for. Then reads its files into the settings.
pub(super) async fn enter(seat: &Arc<Mutex<MachineState>>, settings: &mut Settings) {
    let state = lock(seat).files.state.clone();
    let Some(state) = state.map(|state| state.mount()) else { return };
    while lock(seat).files.node.is_none() {
        let invitation = lock(seat).files.invitation.clone();
        let adoption = lock(seat).files.adoption.clone();
        let outcome = match (invitation, adoption) {
            (Some((token, applicant)), _) => {
                joining::join(&token, &applicant, &state, now() + JOIN_WAIT).await.map(|welcome| (welcome.node, welcome.seeds))
            }
            (None, Some((drives, token))) => adopt(&drives, token, settings, &state).await,
            (None, None) => Err("it has no invitation".to_owned()),
        };
        // A process that dies here has joined, and has no files that say so.
        sleep(PAUSE).await;
        let files = &mut lock(seat).files;
        files.join_failure = outcome.map(|(node, seeds)| (files.node, files.seeds) = (Some(node), seeds)).err();
    }
    let (files, listed) = (&lock(seat).files, seat.clone());
    settings.node = files.node.expect("waited for");
    if !files.seeds.is_empty() {
        settings.configured.map.nodes.clear();
    }
    settings.state = Some(state);
    settings.device_of = files.device_of;
    settings.addresses = AddressBook { hints: files.seeds.clone(), ..AddressBook::default() };
    settings.folder_count = Some(Arc::new(move || lock(&listed).files.folders));
}

/// Opens whatever the machine's state folder holds by then.
pub(super) fn state_opener(seat: &Mutex<MachineState>) -> Option<node_local::state_folder::StateOpener> {
    let state = Mutex::new(lock(seat).files.state.clone()?);
    Some(node_local::state_folder::StateOpener::new(move || Ok(state.lock().expect("nothing panics under this lock").mount())))
}

/// The node's id and its seeds, as `node adopt` finds them.
async fn adopt(
    drives: &[SimDrive],
    token: Option<Token>,
    settings: &Settings,
    state: &Arc<dyn Disk>,
) -> Result<(NodeId, BTreeMap<NodeId, String>), String> {
    let disks = Vec::from_iter(drives.iter().map(SimDrive::mount));
    let mut found = Adoption::read(&disks).await?;
    if let Some(token) = token {
        found.check_invitation(&token, Some(state), now() + JOIN_WAIT).await?;
        let secrets = found.fetch_welcome(&token, state, now() + JOIN_WAIT).await?.secrets();
        assert!(
            secrets.store == settings.secrets.store && secrets.cluster == settings.secrets.cluster,
            "an invitation brings both secrets"
        );
    } else {
        found.check_store_secret(&settings.secrets.store)?;
        found.ask_peers(settings.secrets.clone(), AddressBook::default()).await?;
    }
    MAP.keep(state, found.note.clone()).await.map_err(|error| error.to_string())?;
    let address = |node: NodeId| Some((node, AddressBook::default().address(node, Some(&found.note))?));
    Ok((found.node, found.note.map.members().filter_map(|node| address(node.id)).collect()))
}
