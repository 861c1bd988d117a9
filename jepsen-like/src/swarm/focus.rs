//! Some features need a certain cluster, length and chore together, so few small mixes would have them by chance. Half of the small mixes
//! therefore have a *focus*: one of these features, for which the mix is drawn again until it has it.

use rand::RngExt;
use rand_chacha::ChaCha12Rng;

use super::{Mix, one};

/// Whether a mix has the feature.
pub(super) type Focus = fn(&Mix) -> bool;

/// The features that fewer than one small mix in twenty has by chance.
const RARE: [Focus; 11] = [
    |mix| mix.changes.has(" zone ") && mix.changes.has("\"set node"),
    |mix| mix.changes.has(" address"),
    |mix| mix.changes.has("\"remove"),
    |mix| mix.layout.cluster.nodes_per_rack > 1,
    |mix| mix.layout.has_witness,
    |mix| mix.settings.protection == Some("tiers"),
    |mix| mix.settings.chores.restore.is_some_and(|restore| restore.from_copy),
    |mix| mix.settings.chores.drive_deaths > 0,
    |mix| mix.settings.chores.fill_at.is_some(),
    |mix| mix.settings.chores.single_copy_writes,
    |mix| mix.bears_two_damaged_drives() && mix.settings.chores.drive_deaths == 0,
];

pub(super) fn draw(random: &mut ChaCha12Rng) -> Option<Focus> {
    random.random::<bool>().then(|| one(random, &RARE))
}
