//! Damage at rest: which sectors it hits, and what it does to them.

use super::content::{Content, SECTOR_BYTES};
use super::faults::Damage;
use super::image::Image;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

/// A drive without any superblock is lost, which the rot of a sector is not to mean.
const SPARED: &str = "superblock-b";
/// Many sectors of a database are never read again, so many must rot.
const STATE_SECTORS: usize = 24;

/// Damage files whose path starts with `prefix`. Returns what was hit, or `None` if no such file has content.
pub(super) fn at_rest(image: &mut Image, damage: Damage, prefix: &str, random: &mut impl RngExt) -> Option<String> {
    let (suffix, files_max, sectors_max) = match damage {
        Damage::StateRot => (".redb", 1, STATE_SECTORS),
        Damage::Ruin => ("", usize::MAX, usize::MAX),
        _ => ("", 1, 1),
    };
    let mut files = image.names.paths();
    files.retain(|(path, _)| path.starts_with(prefix) && path.ends_with(suffix) && path != SPARED);
    files.shuffle(random);
    let hits = files.into_iter().filter_map(|(path, ino)| {
        let content = &mut image.inode(ino).ok()?.content;
        let used: Vec<u64> = content.used_sectors().filter(|_| content.length() >= SECTOR_BYTES).collect();
        let sectors: Vec<u64> = used.sample(random, sectors_max).copied().collect();
        for sector in &sectors {
            match damage {
                Damage::SectorError => content.spoil(*sector),
                _ => rot(content, *sector, random),
            }
        }
        match sectors[..] {
            [] => None,
            [sector] => Some(format!("the sector at byte {sector} of {path}")),
            _ => Some(format!("{} sectors of {path}", sectors.len())),
        }
    });
    hits.take(files_max).reduce(|all, hit| format!("{all}, {hit}"))
}

fn rot(content: &mut Content, sector: u64, random: &mut impl RngExt) {
    let end = content.length().min(sector + SECTOR_BYTES);
    let start = random.random_range(sector..end);
    for offset in start..end.min(start + random.random_range(1..=4)) {
        content.flip(offset, random.random_range(1..=u8::MAX));
    }
}

/// Another place in the file for the `count` bytes at `offset`, if it has one. It lies alike within its sector.
pub(super) fn elsewhere(content: &Content, offset: u64, count: u64, random: &mut impl RngExt) -> Option<u64> {
    let places = content.used_sectors().map(|sector| sector + offset % SECTOR_BYTES);
    let places: Vec<u64> = places.filter(|place| *place != offset && place + count <= content.length()).collect();
    places.choose(random).copied()
}
