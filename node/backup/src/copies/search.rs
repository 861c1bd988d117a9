//! Finds the metadata copy to restore from, on stopped drives or through running nodes. It needs no group.
//!
//! Always holds: copies that are marked as ahead come first, because a store that was set back may have overtaken them.
//! Otherwise they rank by the root group's history, because clocks may have been wrong. Each that is passed over is reported.
//! Groups may come from different copies, as they may from a backup and from replicas. The result then has the date of the oldest.
//!
//! A search goes on without the drives that are away. They may be back when the restore surveys the nodes, and then nothing is absent that
//! would make it refuse. So the restore [checks](Backup::check_newest) the result against the nodes that it has surveyed.

use crate::copy_messages::{CopyRequest, Manifests, call};
use crate::name::FileName;
use crate::{Backup, Error, Store};
use futures::StreamExt;
use keys::secret_keys::SecretKeys;
use protocol::{ClusterId, GroupId, NodeId};
use runtime::rpc::{Rpc, Secret};
use std::cmp::Reverse;
use std::sync::Arc;

/// Nodes that are asked at a time.
const ASKED_AT_ONCE: usize = 256;
/// Follows the name of a drive in a refusal.
const MISSED: &str = "has a newer metadata copy, which the search did not reach";

/// The higher one is the newer copy: its mark, the root group's recovery number, term and index, and its start.
pub(super) type CopyRank = (bool, Option<(u64, u64, u64)>, u64);

impl Backup {
    /// The newest copy in `stores`, which it reads through. A group that cannot be read there comes from the next copy. If each copy is
    /// still left with [unreadable groups](Self::unreadable_groups), it is the one with the fewest. `report` hears of all damage, in lines
    /// that begin with `WARNING: `. Copies that are marked as ahead of the store count as newer than all others.
    pub async fn newest_copy(stores: &[Store], store_secret: &[u8], report: &mut (dyn FnMut(&str) + Send)) -> Option<Backup> {
        newest(stores, &|cluster| SecretKeys::new(&Secret(store_secret.into()), cluster), report).await
    }

    /// The same for the drives of all nodes that `rpc` knows.
    pub async fn fetch_newest_copy(rpc: &Rpc, keys: &SecretKeys, report: &mut (dyn FnMut(&str) + Send)) -> Option<Backup> {
        let (stores, silences) = fetch_stores(rpc, rpc.known_peers()).await;
        for silence in silences {
            report(&format!("WARNING: {silence}"));
        }
        newest(&stores, &|_| keys.clone(), report).await
    }

    /// Fails if a search through running nodes has found this copy, and one of `nodes` has a newer one that such a search would prefer, or
    /// does not say. A backup or copy that the operator has named always passes.
    #[runtime::boxed]
    pub async fn check_newest(&self, rpc: &Rpc, nodes: Vec<NodeId>) -> Result<(), String> {
        if !self.is_from_search() {
            return Ok(());
        }
        let (stores, mut silences) = fetch_stores(rpc, nodes).await;
        if let Some(silence) = silences.pop() {
            return Err(silence);
        }
        let own_rank = self.rank(self.store.is_marked_ahead().await);
        let mut unreported = |_: &str| ();
        let (marks, found) = read_ranked(&stores, &|_| self.keys.clone(), &mut unreported).await;
        for (at, other) in found.iter().enumerate() {
            // A group from an older copy has lowered the rank of this one. The search still preferred it to all that follow.
            let is_own = other.manifest.id == self.manifest.id && other.store.label() == self.store.label();
            if is_own || other.rank(marks[at]) <= own_rank {
                break;
            }
            // The search passes over a newer copy that has lost more groups. To refuse for that one would refuse for ever.
            let mended = other.mended(&found[at + 1..], &mut unreported).await;
            if mended.unreadable_groups().len() <= self.unreadable_groups().len() {
                return Err(format!("{} {MISSED}", other.store.label()));
            }
        }
        Ok(())
    }

    /// Whether a search through running nodes has found it. Otherwise the operator has named it.
    pub fn is_from_search(&self) -> bool {
        self.store.is_on_node()
    }

    /// Whether `refusal` says that [`Backup::check_newest`] has found a newer copy. Only a new search helps then.
    pub fn says_newer_copy(refusal: &str) -> bool {
        refusal.contains(MISSED)
    }

    /// The groups that the search for this copy could read on no drive.
    pub fn unreadable_groups(&self) -> Vec<GroupId> {
        self.damaged.iter().filter(|(_, other)| other.is_none()).map(|(group, _)| *group).collect()
    }

    pub(super) fn rank(&self, is_marked: bool) -> CopyRank {
        let root = self.manifest.groups.last().map(|file| (file.head.members.recovery_number(), file.head.term, file.head.applied));
        (is_marked, root, self.manifest.started_ms)
    }

    /// Reads each group through, and takes it from the first of `older` that has it intact if that fails.
    async fn mended(&self, older: &[Backup], report: &mut (dyn FnMut(&str) + Send)) -> Backup {
        let mut mended = self.clone();
        for at in 0..self.manifest.groups.len() {
            let group = self.manifest.groups[at].group;
            let Err(error) = self.verify_group(group).await else { continue };
            report(&format!("WARNING: the metadata copy in {} has lost group {group}: {error}", self.store.label()));
            let mut stand_in = None;
            for other in older {
                let (own, its) = (&self.manifest.map.head, &other.manifest.map.head);
                if (own.cluster, own.mark) == (its.cluster, its.mark)
                    && self.ranges.agree_on(&other.ranges, group)
                    && let Some(file) = other.file(group)
                    && other.verify_group(group).await.is_ok()
                {
                    report(&format!("taking group {group} from the copy in {}", other.store.label()));
                    let manifest = Arc::make_mut(&mut mended.manifest);
                    (manifest.groups[at], manifest.started_ms) = (file.clone(), manifest.started_ms.min(other.manifest.started_ms));
                    stand_in = Some(other.clone());
                    break;
                }
            }
            Arc::make_mut(&mut mended.damaged).insert(group, stand_in);
        }
        mended
    }
}

/// The drives of `nodes` that have a copy, and a line for each node that does not say.
pub(super) async fn fetch_stores(rpc: &Rpc, nodes: Vec<NodeId>) -> (Vec<Store>, Vec<String>) {
    let ask = |node: NodeId| async move { (node, call::<Manifests>(rpc, node, &CopyRequest::List).await) };
    let answers: Vec<_> = futures::stream::iter(nodes).map(ask).buffered(ASKED_AT_ONCE).collect().await;
    let mut stores = Vec::new();
    let mut silences = Vec::new();
    for (node, answer) in answers {
        match answer {
            Ok(drives) => stores.extend(drives.into_iter().map(|(drive, names)| Store::on_node(rpc.clone(), node, drive, names))),
            Err(why) => silences.push(format!("node {node} does not say whether it has a metadata copy: {why}")),
        }
    }
    (stores, silences)
}

/// Whether each copy in `stores` is marked as ahead, and those copies. The newest comes first. It reads only their manifests.
async fn read_ranked(
    stores: &[Store],
    keys: &(dyn Fn(ClusterId) -> SecretKeys + Sync),
    report: &mut (dyn FnMut(&str) + Send),
) -> (Vec<bool>, Vec<Backup>) {
    let skipped = |store: &Store, error: Error| format!("WARNING: skipping a metadata copy in {}: {error}", store.label());
    let mut found: Vec<(bool, Backup)> = Vec::new();
    for store in stores {
        let is_marked = store.is_marked_ahead().await;
        for (id, cluster) in store.backups().await.map_err(|error| report(&skipped(store, error))).unwrap_or_default() {
            match Backup::read(store, keys(cluster), FileName { id, cluster, segment: None }).await {
                Ok(copy) => found.push((is_marked, copy)),
                Err(error) => report(&skipped(store, error)),
            }
        }
    }
    found.sort_by_key(|(is_marked, copy)| Reverse(copy.rank(*is_marked)));
    found.into_iter().unzip()
}

async fn newest(
    stores: &[Store],
    keys: &(dyn Fn(ClusterId) -> SecretKeys + Sync),
    report: &mut (dyn FnMut(&str) + Send),
) -> Option<Backup> {
    let (marks, found) = read_ranked(stores, keys, report).await;
    if marks.first() != marks.last() {
        report("WARNING: the metadata was set back, so copies that are marked as ahead come first. Name any other with --backup");
    }
    let mut incomplete = Vec::new();
    for (at, copy) in found.iter().enumerate() {
        report(&format!("reading the metadata copy of {} in {}", remote::format_time(copy.manifest.started_ms), copy.store.label()));
        let mended = copy.mended(&found[at + 1..], report).await;
        if mended.unreadable_groups().is_empty() {
            return Some(mended);
        }
        incomplete.push(mended);
    }
    let best = incomplete.into_iter().min_by_key(|copy| copy.unreadable_groups().len());
    best.inspect(|_| report("WARNING: all metadata copies are damaged: using what is left"))
}
