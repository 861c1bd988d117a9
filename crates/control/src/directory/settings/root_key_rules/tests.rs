use super::*;
use crate::directory::imported_keys::ImportedSecret;
use crate::directory::settings::SettingsRow;
use crate::directory::settings::root_key::REPLACED_MAX;
use protocol::wire;

/// Nodes that state numbered pairs under the store secret `secret`.
struct Cluster {
    tables: SettingsTables,
    nodes: BTreeSet<NodeId>,
    secret: u8,
}

fn pair(secret: u8, number: u8) -> EncryptedPair {
    let fingerprint = PairFingerprint { store_secret: [secret; 8], mac: [number; 32] };
    EncryptedPair { access_key: "r".into(), secret: ImportedSecret { salt: [7; 16], ciphertext: vec![number] }, fingerprint }
}

impl Cluster {
    /// Each node has started twice with its pair in `files`.
    fn of(files: &[u8]) -> Cluster {
        let store_secret = Some(Fingerprint([1; 8]));
        let tables = SettingsTables { level: feature::CLUSTER_SETTINGS, store_secret, ..SettingsTables::default() };
        let mut cluster = Cluster { tables, nodes: (1..).take(files.len()).map(NodeId).collect(), secret: 1 };
        for _ in 0..2 {
            (1..).zip(files).for_each(|(node, number)| cluster.start(NodeId(node), *number));
        }
        cluster
    }

    fn start(&mut self, node: NodeId, number: u8) {
        self.offer(node, &RootKeyOffer { pair: pair(self.secret, number), is_generated: false });
    }

    fn offer(&mut self, node: NodeId, offer: &RootKeyOffer) {
        self.tables.next_revision += 1;
        let previous = self.tables.statements.entry(node).or_default().root_key;
        self.tables.state_root_key(node, previous, offer, &self.nodes);
    }

    fn rotate(&mut self, number: u8) {
        self.tables.next_revision += 1;
        self.tables.rotate_root_key(pair(self.secret, number)).unwrap();
    }

    /// Adopts the store secret `secret`, and starts the first node twice with the pair `number`.
    fn adopt(&mut self, secret: u8, number: u8) {
        self.secret = secret;
        self.tables.store_secret = Some(Fingerprint([secret; 8]));
        self.start(ONE, number);
        self.start(ONE, number);
    }

    fn restore(&mut self, backup: &SettingsRow) {
        self.tables.row = backup.clone();
        self.tables.row.root_key.as_mut().unwrap().is_restored = true;
    }

    fn in_force(&self) -> Option<u8> {
        let is_usable = |key: &&StoredRootKey| !key.is_restored && key.pair.fingerprint.store_secret == [self.secret; 8];
        self.tables.row.root_key.as_ref().filter(is_usable).map(|key| key.pair.fingerprint.mac[0])
    }
}

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

#[test]
fn no_file_or_restore_revives_a_replaced_pair_in_a_cluster_that_has_its_notes() {
    fn holds(steps: Vec<(u8, bool, u8)>) -> bool {
        let mut cluster = Cluster::of(&[0, 0]);
        let mut history = vec![0];
        let mut backups = vec![cluster.tables.row.clone()];
        for (fresh, (kind, is_first, number)) in (100..).zip(steps.into_iter().take(REPLACED_MAX)) {
            let node = if is_first { ONE } else { TWO };
            let before = cluster.in_force();
            let expected = match kind % 5 {
                0 => {
                    cluster.rotate(fresh);
                    Some(fresh)
                }
                1 => {
                    cluster.start(node, fresh);
                    Some(fresh)
                }
                2 => {
                    cluster.start(node, history[usize::from(number) % history.len()]);
                    before
                }
                3 => {
                    // An adoption, with new files.
                    cluster.tables.statements.remove(&node);
                    cluster.start(node, fresh);
                    before
                }
                _ => {
                    let noted = cluster.tables.row.clone();
                    cluster.restore(&backups[usize::from(number) % backups.len()]);
                    cluster.tables.take_newer(&noted);
                    before
                }
            };
            if cluster.in_force() != expected {
                return false;
            }
            history.extend(expected);
            backups.push(cluster.tables.row.clone());
        }
        true
    }
    quickcheck::quickcheck(holds as fn(Vec<(u8, bool, u8)>) -> bool);
}

#[test]
fn a_store_of_one_node_may_undo_an_edit_but_not_a_rotation() {
    let mut cluster = Cluster::of(&[0]);
    cluster.start(ONE, 1);
    cluster.start(ONE, 0);
    assert_eq!(cluster.in_force(), Some(0));
    cluster.rotate(2);
    cluster.start(ONE, 3);
    cluster.start(ONE, 0);
    assert_eq!(cluster.in_force(), Some(3));
}

#[test]
fn generated_keys_are_an_edit_only_in_a_store_of_one_node() {
    for (files, expected) in [(&[0][..], 1), (&[0, 0], 0)] {
        let mut cluster = Cluster::of(files);
        cluster.offer(ONE, &RootKeyOffer { pair: pair(1, 1), is_generated: true });
        cluster.start(ONE, 1);
        assert_eq!(cluster.in_force(), Some(expected));
    }
}

#[test]
fn differing_keys_stay_until_an_operator_takes_one() {
    let mut cluster = Cluster::of(&[0, 1]);
    assert_eq!((cluster.in_force(), cluster.tables.differing_root_keys()), (None, vec![vec![ONE], vec![TWO]]));
    assert!(cluster.tables.rotate_root_key(pair(1, 2)).is_err());
    cluster.tables.want_root_key(TWO).unwrap();
    cluster.start(ONE, 0);
    cluster.start(TWO, 1);
    assert_eq!(cluster.in_force(), Some(1));
    assert!(cluster.tables.has_stale_root_key(ONE) && cluster.tables.want_root_key(ONE).is_err());
}

#[test]
fn without_a_note_the_file_replaces_a_restored_key_unless_it_is_stale_and_a_later_note_still_wins() {
    let mut cluster = Cluster::of(&[0, 0]);
    cluster.rotate(1);
    let backup = cluster.tables.row.clone();
    cluster.rotate(2);
    let noted = cluster.tables.row.clone();
    cluster.restore(&backup);
    cluster.start(ONE, 0);
    assert_eq!(cluster.in_force(), None);
    cluster.start(ONE, 3);
    assert_eq!(cluster.in_force(), Some(3));
    cluster.tables.take_newer(&noted);
    assert_eq!(cluster.in_force(), Some(2));
}

#[test]
fn a_new_store_secret_takes_the_file_once_it_is_adopted_unless_the_file_was_stale() {
    for (is_rotated, expected) in [(false, Some(0)), (true, None)] {
        let mut cluster = Cluster::of(&[0]);
        if is_rotated {
            cluster.rotate(1);
        }
        let before = cluster.tables.row.clone();
        cluster.secret = 2;
        cluster.start(ONE, 0);
        assert_eq!(cluster.tables.row, before);
        cluster.tables.store_secret = Some(Fingerprint([2; 8]));
        cluster.start(ONE, 0);
        cluster.start(ONE, 0);
        assert_eq!(cluster.in_force(), expected);
        cluster.rotate(2);
        assert_eq!(cluster.in_force(), Some(2));
    }
}

#[test]
fn an_earlier_store_secret_brings_its_pair_back_unless_that_was_rotated_or_edited_away() {
    let mut cluster = Cluster::of(&[0, 0]);
    for secret in [2, 1, 2, 3, 1] {
        cluster.adopt(secret, 0);
        assert_eq!(cluster.in_force(), Some(0));
    }
    // Only a store of one node may undo an edit, and none may undo a rotation.
    for (nodes, is_rotated, in_force) in [(2, false, None), (2, true, None), (1, false, Some(0)), (1, true, None)] {
        let mut cluster = Cluster::of(&vec![0; nodes]);
        cluster.adopt(2, 0);
        if is_rotated {
            cluster.rotate(1);
        }
        cluster.start(ONE, 1);
        cluster.adopt(1, 0);
        assert_eq!(cluster.in_force(), in_force);
    }
}

#[test]
fn the_row_remembers_a_bounded_number_of_pairs() {
    let mut cluster = Cluster::of(&[0]);
    (1..=40).for_each(|number| cluster.rotate(number));
    let replaced = cluster.tables.row.root_key.unwrap().replaced;
    assert_eq!(Vec::from_iter(replaced.iter().map(|entry| entry.fingerprint.mac[0])), Vec::from_iter(8..40));
}

#[test]
fn the_bytes_of_the_root_key_stay_as_they_are() {
    let replaced = vec![ReplacedPair { revision: 4, fingerprint: pair(1, 8).fingerprint, by_edit: true }];
    let key = StoredRootKey { changed: 5, stored: 6, source: SettingSource::Command, pair: pair(1, 9), is_restored: false, replaced };
    let parts: [&[u8]; 9] = [&[1, 5, 6, 3, 1, b'r'], &[7; 16], &[1, 9], &[1; 8], &[9; 32], &[0, 1, 4], &[1; 8], &[8; 32], &[1]];
    assert_eq!(wire::encode(&key), parts.concat());
}
