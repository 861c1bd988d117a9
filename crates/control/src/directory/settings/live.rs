//! [`LiveSettings`]: the handle through which the parts of a node read and watch the settings in force.

use super::behaviour::Behaviour;
use super::root_key::RootPair;
use super::rows::SettingsRow;
use runtime::sync::watch;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The settings of one node at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SettingsInForce {
    pub behaviour: Arc<Behaviour>,
    /// The values of the cluster among them.
    pub row: Arc<SettingsRow>,
    /// Whether the root group has answered since the start. Until then the values are those that the node remembers.
    pub is_loaded: bool,
    /// Why the node may not open its S3 and website ports.
    pub plain_refusal: Option<String>,
}

/// All clones show the same settings. One task of the node publishes them.
#[derive(Clone, Debug)]
pub struct LiveSettings {
    in_force: Arc<watch::Sender<Arc<SettingsInForce>>>,
    confirmed: Arc<AtomicU64>,
    edited_root_key: Arc<watch::Sender<Option<Arc<RootPair>>>>,
}

impl LiveSettings {
    /// For a part that runs without a node.
    pub fn fixed(behaviour: Behaviour) -> LiveSettings {
        LiveSettings::new(behaviour, SettingsRow::default(), true)
    }

    /// For a node that has yet to ask the root group.
    pub fn unloaded(behaviour: Behaviour, row: SettingsRow) -> LiveSettings {
        LiveSettings::new(behaviour, row, false)
    }

    fn new(behaviour: Behaviour, row: SettingsRow, is_loaded: bool) -> LiveSettings {
        let in_force = SettingsInForce { behaviour: Arc::new(behaviour), row: Arc::new(row), is_loaded, plain_refusal: None };
        LiveSettings {
            in_force: Arc::new(watch::channel(Arc::new(in_force)).0),
            confirmed: Arc::default(),
            edited_root_key: Arc::new(watch::channel(None).0),
        }
    }

    pub fn behaviour(&self) -> Arc<Behaviour> {
        self.in_force.borrow().behaviour.clone()
    }

    pub fn in_force(&self) -> Arc<SettingsInForce> {
        self.in_force.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<SettingsInForce>> {
        self.in_force.subscribe()
    }

    pub fn is_loaded(&self) -> bool {
        self.in_force.borrow().is_loaded
    }

    /// Waits until the root group has answered.
    pub async fn until_loaded(&self) {
        self.until(|in_force| in_force.is_loaded).await;
    }

    /// Waits until the node may open its S3 and website ports.
    pub async fn until_serving(&self) {
        self.until(|in_force| in_force.is_loaded && in_force.plain_refusal.is_none()).await;
    }

    /// Waits until the settings in force satisfy `holds`.
    pub async fn until(&self, holds: impl Fn(&SettingsInForce) -> bool) {
        let mut changes = self.subscribe();
        while !holds(&self.in_force()) {
            changes.changed().await.expect("this handle holds the sender");
        }
    }

    /// Puts `in_force` into force. Watchers wake only if something has changed.
    pub fn publish(&self, in_force: SettingsInForce) {
        if *self.in_force() != in_force {
            self.in_force.send_replace(Arc::new(in_force));
        }
    }

    /// The node's credentials file has changed to `pair` while the node runs.
    pub fn edit_root_key(&self, pair: RootPair) {
        self.edited_root_key.send_replace(Some(Arc::new(pair)));
    }

    /// The pair of the last [edit](Self::edit_root_key).
    pub fn edited_root_key(&self) -> Option<Arc<RootPair>> {
        self.edited_root_key.borrow().clone()
    }

    /// Wakes at each [edit](Self::edit_root_key).
    pub fn root_key_edits(&self) -> watch::Receiver<Option<Arc<RootPair>>> {
        self.edited_root_key.subscribe()
    }

    /// The row of this [revision](SettingsRow::revision) is in force, and the node has tried to write its note.
    pub fn confirm(&self, revision: u64) {
        self.confirmed.fetch_max(revision, Ordering::SeqCst);
    }

    /// The highest revision that was [confirmed](Self::confirm).
    pub fn confirmed(&self) -> u64 {
        self.confirmed.load(Ordering::SeqCst)
    }
}

impl Default for LiveSettings {
    fn default() -> LiveSettings {
        LiveSettings::fixed(Behaviour::default())
    }
}
