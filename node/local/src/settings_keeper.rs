//! [`SettingsKeeper`]: the task that stores a node's statement, settles keys, and publishes the settings in force on the node.
//!
//! It works in *rounds*, one for each change of the directory or the map. A round applies the [rules](SettingsTables) to a copy of the
//! tables, and edits the directory only if the copy then differs. So a round can be repeated, and the same round that stores an edit at a
//! start also repairs the tables after a restore.
//!
//! Always holds: once the root group has answered a read, the settings count as loaded within [`EDIT_WAIT`], even if it takes no write.
//! The note has only committed rows. So have the loaded settings, except for an edit of `single_copy_writes`.

mod own_root_key;

use crate::map_follower::MapFollower;
use crate::notes::settings_note::{self, FOLDER_WAIT, NEW_FILES, SettingsNote};
use crate::notes::versioned_writes::VersionedWrites;
use crate::settings::Settings;
use control::level::LevelGate;
use control::settings::{Behaviour, LiveSettings, SettingKey, SettingsInForce, SettingsRow, SettingsTables, SlashCheck, Statement};
use control::{Directory, Edit, Error, LiveMap, feature};
use futures::FutureExt;
use own_root_key::OwnRootKey;
use protocol::{ClusterId, NodeId};
use runtime::disk::{self, Disk};
use runtime::sync::watch;
use runtime::time::{Backoff, now, sleep, timeout};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// One try to edit the directory. After it the node serves by the committed values, and tries again. It outlasts an election and a slow
/// sync, so that an edited file counts from the first request after the restart.
pub const EDIT_WAIT: Duration = Duration::from_secs(10);
/// One try to read the directory.
const READ_WAIT: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Within this time a new drive gets the note, and so does one that was full.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// All nodes of a new cluster state at once, and of the edits that overlap only one passes. So they take turns of this length.
const TURN: Duration = Duration::from_millis(20);

/// Keeps the settings of one node, from its start on.
pub struct SettingsKeeper {
    node: NodeId,
    /// What the node's configuration says.
    own: Statement,
    /// The same as values, for the unsettled keys.
    own_values: Behaviour,
    /// `None` states no root key.
    own_root_key: Option<OwnRootKey>,
    live: LiveSettings,
    /// The newest committed values that the node has seen.
    known_row: SettingsRow,
    /// The newest committed statement of this node.
    known_statement: Option<Statement>,
    /// The keys that had a value in the note at the start.
    noted_keys: BTreeSet<SettingKey>,
    /// See [`NEW_FILES`].
    has_new_files: bool,
    /// The root group has stored `own` in this run.
    is_stated: bool,
    /// The S3 port may be open by now, so the TLS rule comes too late.
    may_serve: bool,
    /// The node whose certificate keeps the ports closed, and the revision of its statement. A restore may take that statement back.
    refused_beside: Option<(NodeId, u64)>,
}

/// The tables as a round wants them.
struct Decision {
    tables: SettingsTables,
    /// The node with a certificate beside which this one may not begin to serve. Its statement is then left out.
    certified_peer: Option<NodeId>,
}

impl Decision {
    /// What counts while the root group has `stored` in place of this decision. A mirror may need `single_copy_writes` in order to take
    /// any write, so that edit cannot wait for one.
    fn uncommitted(mut self, mut stored: SettingsTables) -> Decision {
        stored.row.values.extend(self.tables.row.values.remove_entry(&SettingKey::SingleCopyWrites));
        Decision { tables: stored, certified_peer: self.certified_peer }
    }
}

impl SettingsKeeper {
    /// Reads the note on `drives` and in the state folder. `mark` is the founding mark in the node's note `map`. Needs no quorum.
    pub async fn open(settings: &Settings, cluster: ClusterId, mut drives: Vec<Arc<dyn Disk>>, mark: Option<u128>) -> SettingsKeeper {
        drives.extend(settings.state.clone());
        let read_note = async { settings_note::read_all(&drives, mark?, settings.node).await };
        let read_mark = async { timeout(FOLDER_WAIT, NEW_FILES.read(settings.state.as_ref()?)).await.ok()?.intact() };
        let (note, new_files) = futures::join!(read_note, read_mark);
        let own = settings.stated.statement(settings.gateway.tls.is_some());
        let keeper = SettingsKeeper::new(settings.node, own, settings.stated.values.clone(), note, new_files.is_some());
        SettingsKeeper { own_root_key: Some(OwnRootKey::new(settings, cluster)), ..keeper }
    }

    fn new(node: NodeId, own: Statement, own_values: Behaviour, note: Option<SettingsNote>, has_new_files: bool) -> SettingsKeeper {
        let (known_row, known_statement) = note.map(|note| (note.row, note.statement)).unwrap_or_default();
        // A mirror that has lost a drive asks for `single_copy_writes` before it has a quorum, and the operator may just have added it.
        let mut tables = SettingsTables { level: feature::CLUSTER_SETTINGS, ..SettingsTables::default() };
        tables.take_newer(&known_row);
        tables.state(node, known_statement.as_ref().filter(|_| !has_new_files), own.clone());
        let row = tables.row.for_node(tables.statements.get(&node).map(Arc::as_ref));
        let live = LiveSettings::unloaded(row.over(&own_values), row);
        let noted_keys = known_row.values.keys().copied().collect();
        SettingsKeeper {
            node,
            own,
            own_values,
            own_root_key: None,
            live,
            known_row,
            known_statement,
            noted_keys,
            has_new_files,
            is_stated: false,
            may_serve: false,
            refused_beside: None,
        }
    }

    /// The handle for the node's other parts.
    pub fn live(&self) -> LiveSettings {
        self.live.clone()
    }

    /// Runs for as long as the node does. `gate` learns when the statement is stored.
    pub async fn run(self, follower: Arc<MapFollower>, gate: LevelGate) {
        let (due, notes) = watch::channel(None);
        let live = self.live();
        futures::join!(self.follow(&follower, &gate, due), keep_notes(&follower, notes, live));
    }

    async fn follow(mut self, follower: &MapFollower, gate: &LevelGate, due: watch::Sender<Option<SettingsNote>>) {
        let mut directories = follower.control.directories();
        let mut maps = follower.note.subscribe();
        let mut root_key_edits = self.live.root_key_edits();
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut has_warned = false;
        loop {
            let directory = directories.borrow_and_update().clone();
            let map_note = maps.borrow_and_update().clone();
            let edited = root_key_edits.borrow_and_update().clone();
            if let Some((pair, own)) = edited.zip(self.own_root_key.as_mut()) {
                own.edit(&pair);
            }
            let outcome = match directory {
                Some(directory) => {
                    let founded = || LiveMap::founded(&follower.founding, &[], &[]);
                    let members = map_note.as_ref().map_or_else(|| MemberList::of(&founded()), |note| MemberList::of(&note.map));
                    let outcome = self.round(follower, gate, &directory, &members).await;
                    let mark = map_note.and_then(|note| note.map.head.mark).filter(|_| directory.level() >= feature::CLUSTER_SETTINGS);
                    let note = mark.map(|mark| self.note(mark));
                    if note.is_some() && *due.borrow() != note {
                        due.send_replace(note);
                    }
                    outcome
                }
                // A successful read also wakes `directories`.
                None => follower.control.directory_now(now() + READ_WAIT).await.map(drop),
            };
            if let Err(error @ Error::Refused(_)) = &outcome
                && !std::mem::replace(&mut has_warned, true)
            {
                tracing::warn!(%error, "the root group has not stored this node's settings; trying again");
            }
            let pause = outcome.is_err().then(|| backoff.next_pause());
            let retry = async {
                match pause {
                    Some(pause) => sleep(pause).await,
                    None => std::future::pending().await,
                }
            };
            runtime::select! {
                _ = directories.changed() => {}
                _ = maps.changed() => {}
                _ = root_key_edits.changed() => {}
                () = retry => {}
            }
            if pause.is_none() {
                backoff.reset();
            }
        }
    }

    /// Publishes the settings even if it fails.
    async fn round(&mut self, follower: &MapFollower, gate: &LevelGate, directory: &Directory, members: &MemberList) -> Result<(), Error> {
        let stored = SettingsTables::read(directory);
        self.learn(&stored);
        // A store that is held must stay as the previous release left it.
        let takes_statements = stored.level + 1 == feature::CLUSTER_SETTINGS && gate.held_level() >= feature::CLUSTER_SETTINGS;
        if !stored.is_open() && !takes_statements {
            // The store may stay held for months, and the files are not new by then.
            let is_spent = self.has_new_files && !stored.statements.contains_key(&self.node);
            self.publish(&Decision { tables: stored, certified_peer: None });
            return if is_spent { self.clear_new_files(follower).await } else { Ok(()) };
        }
        let mut decision = self.decide(stored.clone(), members);
        if decision.tables.row != stored.row || decision.tables.statements != stored.statements {
            if !stored.is_open() {
                // Below the level the node obeys its own configuration, so its port need not wait for the edit.
                self.publish(&decision);
                let ahead = stored.lacking_statements(&members.nodes).into_iter().filter(|node| *node < self.node).count();
                sleep(TURN.saturating_mul(u32::try_from(ahead).unwrap_or(u32::MAX))).await;
            }
            match self.store(&follower.control, members).await {
                Ok(committed) => decision = committed,
                Err(error) => {
                    self.publish(&decision.uncommitted(stored));
                    return Err(error);
                }
            }
            self.learn(&decision.tables);
        }
        if decision.certified_peer.is_none() {
            self.is_stated = true;
            gate.note_statement();
        }
        // Before the port opens: if the mark outlived this run, the operator's next edit would be taken for no edit.
        let cleared = if self.is_stated && self.has_new_files { self.clear_new_files(follower).await } else { Ok(()) };
        self.publish(&decision);
        cleared
    }

    async fn store(&self, control: &control::Client, members: &MemberList) -> Result<Decision, Error> {
        let deadline = now() + EDIT_WAIT;
        // Each start stands aside for a moment. A copy of the node does so for good, and its files must change nothing.
        while control.stands_aside() {
            if now() >= deadline {
                return Err(Error::Unavailable("this process may be a copy of its node".to_owned()));
            }
            sleep(PAUSE_MIN).await;
        }
        let change = |directory: &Directory, edit: &mut Edit| {
            let mut decision = self.decide(SettingsTables::read(directory), members);
            decision.tables.row.revision = decision.tables.write(directory, edit);
            Ok(decision)
        };
        control.edit(deadline, change).await
    }

    /// All that this node wants changed in `tables`. Pure.
    fn decide(&self, mut tables: SettingsTables, members: &MemberList) -> Decision {
        tables.take_newer(&self.known_row);
        tables.statements.retain(|node, _| *node == self.node || !members.has_left(*node));
        let stored = tables.statements.get(&self.node).cloned();
        let newest = self.known_statement.iter().chain(stored.as_deref()).max_by_key(|statement| statement.revision);
        let previous = newest.filter(|_| self.is_stated || !self.has_new_files);
        // Only the first statement of a run replaces a newer one. Otherwise two processes with one node id would take turns for ever.
        let is_own = |stored: &Statement| {
            let Statement { revision, root_key, missed, .. } = stored.clone();
            self.is_stated || *stored == Statement { revision, root_key, missed, ..self.own.clone() }
        };
        let is_current = stored.as_deref().is_some_and(|stored| newest == Some(stored) && is_own(stored));
        let mut certified_peer = None;
        // The others delete the statement of a node that was removed, so it must not store one again.
        if !is_current && !(self.is_stated && members.has_left(self.node)) {
            let is_set_back = |(peer, revision): &(NodeId, u64)| {
                !members.has_left(*peer) && tables.statements.get(peer).is_none_or(|stated| stated.revision < *revision)
            };
            let remembered = self.refused_beside.filter(is_set_back).map(|(peer, _)| peer);
            certified_peer = tables.certified_peer(self.node, previous, &self.own).or(remembered).filter(|_| !self.may_serve);
            // A refused statement is not stored, or the next start would count as one that already served plain HTTP.
            if certified_peer.is_none() {
                tables.next_revision = tables.next_revision.max(newest.map_or(0, |newest| newest.revision + 1));
                let missed = if stored.is_none() { self.missed_keys(&tables.row) } else { BTreeSet::new() };
                tables.state(self.node, previous, Statement { missed, ..self.own.clone() });
            }
        }
        if let Some(own) = self.own_root_key.as_ref().filter(|_| certified_peer.is_none()) {
            tables.state_root_key(self.node, previous.and_then(|previous| previous.root_key), &own.offer, &members.nodes);
        }
        tables.settle(&members.nodes);
        Decision { tables, certified_peer }
    }

    /// A stopped gateway is out of the map, so settling does not wait for it. These keys were settled against its lines meanwhile.
    fn missed_keys(&self, row: &SettingsRow) -> BTreeSet<SettingKey> {
        let is_returning = !self.is_stated && !self.has_new_files;
        let unseen = self.own.values.iter().filter(|(key, _)| is_returning && !self.noted_keys.contains(*key));
        unseen.filter(|(key, value)| row.is_settled_against(**key, value)).map(|(key, _)| *key).collect()
    }

    /// Remembers what is newer in these committed tables.
    fn learn(&mut self, committed: &SettingsTables) {
        let mut row = SettingsRow { slash_check: SlashCheck::Checking, ..committed.row.clone() };
        row.take_newer(&self.known_row);
        row.revision = row.revision.max(self.known_row.revision);
        self.known_row = row;
        let stored = committed.statements.get(&self.node).map(|stored| Statement::clone(stored));
        self.known_statement = self.known_statement.take().into_iter().chain(stored).max_by_key(|statement| statement.revision);
    }

    fn publish(&mut self, decision: &Decision) {
        let mut row = decision.tables.row.clone();
        row.take_newer(&self.known_row);
        if let Some((stored, own)) = row.root_key.as_ref().zip(self.own_root_key.as_mut()) {
            own.compare(stored);
        }
        let statements = &decision.tables.statements;
        let row = row.for_node(statements.get(&self.node).map(Arc::as_ref));
        let certified = decision.certified_peer.and_then(|peer| statements.get_key_value(&peer));
        if let Some((peer, stated)) = certified.filter(|(_, stated)| stated.has_certificate) {
            self.refused_beside = Some((*peer, stated.revision));
        }
        let plain_refusal = decision.certified_peer.map(|peer| {
            format!(
                "it has no certificate, but node {peer} has one. Set `tls_certificate` and `tls_key` under `[s3]`, or `plain = true` to serve \
                 plain HTTP, and restart it. For `up` and `server`, give --tls or --plain"
            )
        });
        if let Some(why) = plain_refusal.as_ref().filter(|_| self.live.in_force().plain_refusal.is_none()) {
            tracing::error!("this node keeps its S3 and website ports closed: {why}");
        }
        self.may_serve |= plain_refusal.is_none();
        let mut own_values = self.own_values.clone();
        // `status` takes a node's values of the unsettled keys from its statement, so an edit of one waits until that is stored.
        if let Some(stated) = self.known_statement.as_ref().filter(|_| decision.tables.is_open()) {
            SettingKey::ALL.into_iter().for_each(|key| own_values.set(key, &stated.value(key)));
        }
        let behaviour = Arc::new(row.over(&own_values));
        self.live.publish(SettingsInForce { behaviour, row: Arc::new(row), is_loaded: true, plain_refusal });
    }

    fn note(&self, mark: u128) -> SettingsNote {
        SettingsNote { mark, node: self.node, row: self.known_row.clone(), statement: self.known_statement.clone() }
    }

    async fn clear_new_files(&mut self, follower: &MapFollower) -> Result<(), Error> {
        let failed = || Error::Unavailable("the state folder takes no writes".to_owned());
        let state = follower.state_folder.disk().ok_or_else(failed)?;
        let folder = state.clone();
        let removed = timeout(FOLDER_WAIT, disk::run(&state, move || NEW_FILES.remove_blocking(&folder))).await;
        self.has_new_files = !matches!(removed, Ok(Ok(())));
        if self.has_new_files { Err(failed()) } else { Ok(()) }
    }
}

/// The nodes of the map that this node knows.
struct MemberList {
    nodes: BTreeSet<NodeId>,
    /// A node with a higher id has joined since.
    last_node: NodeId,
}

impl MemberList {
    fn of(map: &LiveMap) -> MemberList {
        MemberList { nodes: map.members().map(|node| node.id).collect(), last_node: map.head.last_node }
    }

    /// Whether `node` was removed, or is a gateway that has left.
    fn has_left(&self, node: NodeId) -> bool {
        node <= self.last_node && !self.nodes.contains(&node)
    }
}

/// Writes each note to all folders, and then confirms its revision. A full or hung folder delays that, but does not prevent it.
async fn keep_notes(follower: &MapFollower, mut notes: watch::Receiver<Option<SettingsNote>>, live: LiveSettings) {
    let mut writes = VersionedWrites::new();
    let mut version = 0;
    let mut last: Option<SettingsNote> = None;
    loop {
        let note = notes.borrow_and_update().clone();
        if note != last {
            version += 1;
            last = note;
        }
        if let Some(note) = &last {
            let due = follower.note_folders().into_iter().map(|(folder, disk)| (folder, note.clone().keep(disk).boxed())).collect();
            writes.round(version, due, FOLDER_WAIT).await;
            live.confirm(note.row.revision);
        }
        let _ = timeout(NOTE_INTERVAL, notes.changed()).await;
    }
}

#[cfg(test)]
mod tests;
