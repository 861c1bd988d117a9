//! [`Draw`]: a store's shape, and one or two accidents, as a seed chooses them. If an accident ends with a replaced disk, another disk
//! fails next: a store may call itself well, and still be unable to survive that.
//!
//! Always holds: enough shards of every object survive, so a store that is well can be reached without deleting one.

use std::fmt;

use AccidentKind::*;
use StoreShape::*;
use jepsen_like::workload::Draws;

const SHAPES: [StoreShape; 5] = [Folders(1), Folders(2), Folders(4), TwoAndWitness, ThreeMachines];
/// Consecutive seeds begin with each of these in turn.
const KINDS: [AccidentKind; 16] = [
    PowerCut,
    DiskUnmounted,
    DiskReadOnly,
    DiskDead,
    DiskSwapped,
    FoldersReordered,
    SystemDiskLost,
    NewAddresses,
    OldBinary,
    StatesDamaged,
    MetadataLost,
    MetadataSetBack,
    MetadataLostMidUpgrade,
    TwoMachinesWiped,
    EarlyRestore,
    FirstDiskPulled,
];

pub(super) struct Draw {
    pub shape: StoreShape,
    /// The accidents of an episode happen together. A recovery follows each episode.
    pub episodes: Vec<Vec<Accident>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StoreShape {
    /// `keepstone server` on so many folders.
    Folders(usize),
    TwoAndWitness,
    ThreeMachines,
}

/// Machines and disks are counted from 0 here, and from 1 in paths and messages. Not every kind uses them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accident {
    pub kind: AccidentKind,
    pub machine: usize,
    pub disk: usize,
}

/// `docs/testing/chaos.md` describes each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum AccidentKind {
    PowerCut,
    DiskUnmounted,
    DiskReadOnly,
    DiskDead,
    DiskSwapped,
    FoldersReordered,
    SystemDiskLost,
    NewAddresses,
    OldBinary,
    StatesDamaged,
    MetadataLost,
    MetadataSetBack,
    MetadataLostMidUpgrade,
    TwoMachinesWiped,
    EarlyRestore,
    FirstDiskPulled,
    /// It only follows a replacement.
    DiskPulled,
}

impl Draw {
    /// `has_release` changes only the accidents that need an earlier binary.
    pub(super) fn of(seed: u64, has_release: bool) -> Draw {
        let mut draws = Draws::new(seed, "accidents");
        let kind = KINDS[seed as usize % KINDS.len()];
        let shapes = Vec::from_iter(SHAPES.into_iter().filter(|shape| kind.fits(*shape)));
        // Each turn of a kind takes its next shape.
        let shape = shapes[(seed as usize / KINDS.len() + kind as usize) % shapes.len()];
        let first = Accident::draw(kind, shape, &mut draws);
        let may_follow = |next: &AccidentKind| next.fits(shape) && *next != MetadataLostMidUpgrade && (*next != kind || kind.takes_disk());
        let kinds = Vec::from_iter(KINDS.into_iter().filter(may_follow));
        let second = Accident::draw(kinds[draws.one_of(kinds.len())], shape, &mut draws);
        let mut episodes = match draws.below(4) {
            _ if kind == MetadataLostMidUpgrade => vec![vec![first]],
            0 => vec![vec![first]],
            1 | 2 if first.goes_with(second, shape) => vec![vec![first, second]],
            _ => vec![vec![first], vec![second]],
        };
        for accident in episodes.iter_mut().flatten().filter(|one| !has_release && matches!(one.kind, OldBinary | MetadataLostMidUpgrade)) {
            accident.kind = PowerCut;
        }
        let with_sequel = |episode: Vec<Accident>| {
            let sequel = Accident::after_replacement(&episode, shape, &mut draws);
            [episode].into_iter().chain(sequel.map(|accident| vec![accident]))
        };
        Draw { shape, episodes: episodes.into_iter().flat_map(with_sequel).collect() }
    }
}

impl StoreShape {
    /// How many disks each machine has.
    pub(super) fn disks(self) -> Vec<usize> {
        match self {
            Folders(count) => vec![count],
            TwoAndWitness => vec![2, 2, 1],
            ThreeMachines => vec![1, 1, 1],
        }
    }

    pub(super) fn is_cluster(self) -> bool {
        !matches!(self, Folders(_))
    }
}

impl Accident {
    fn draw(kind: AccidentKind, shape: StoreShape, draws: &mut Draws) -> Accident {
        let disks = shape.disks();
        let machine = draws.one_of(disks.len());
        // The first folder of `server` is the likeliest to be special.
        let disk = if draws.below(3) == 0 || kind == FirstDiskPulled { 0 } else { draws.one_of(disks[machine]) };
        Accident { kind, machine, disk }
    }

    /// The failure of a disk that `episode` has spared, if that episode costs a disk. If it spares none, any disk fails.
    fn after_replacement(episode: &[Accident], shape: StoreShape, draws: &mut Draws) -> Option<Accident> {
        let mut candidates = Vec::new();
        for (machine, disks) in shape.disks().into_iter().enumerate() {
            candidates.extend((0..disks).map(|disk| Accident { kind: DiskPulled, machine, disk }));
        }
        let spared =
            Vec::from_iter(candidates.iter().copied().filter(|next| !episode.iter().any(|one| one.costs(next.machine, next.disk))));
        if spared.len() == candidates.len() {
            return None;
        }
        let choices = if spared.is_empty() { candidates } else { spared };
        Some(choices[draws.one_of(choices.len())])
    }

    /// Whether that disk must be replaced afterwards.
    fn costs(self, machine: usize, disk: usize) -> bool {
        match self.kind {
            DiskDead | DiskSwapped | FirstDiskPulled | DiskPulled => (self.machine, self.disk) == (machine, disk),
            TwoMachinesWiped => self.machine != machine,
            _ => false,
        }
    }

    /// Whether `next` can happen before this one is mended.
    fn goes_with(self, next: Accident, shape: StoreShape) -> bool {
        let kinds = [self.kind, next.kind];
        let all = |holds: fn(AccidentKind) -> bool| kinds.into_iter().all(holds);
        let is_of_disks = all(|kind| kind.takes_disk() || kind.destroys() || kind == DiskReadOnly);
        let is_on_same_machine = self.machine == next.machine || kinds.contains(&TwoMachinesWiped);
        let conflicts = [
            all(AccidentKind::destroys),
            // Its store must go on serving reads.
            kinds.contains(&FirstDiskPulled),
            // These need a store that runs, or all its disks.
            matches!(next.kind, MetadataSetBack | EarlyRestore) || (next.kind == MetadataLost && is_of_disks),
            is_of_disks && is_on_same_machine && self.disk == next.disk,
            // Without any disk, `server` rightly begins a new store.
            shape == Folders(2) && all(AccidentKind::takes_disk),
            // An adoption needs the node's drives, and takes its address from them.
            kinds.contains(&SystemDiskLost) && (is_on_same_machine || kinds.contains(&NewAddresses)),
        ];
        !conflicts.contains(&true)
    }
}

impl AccidentKind {
    fn fits(self, shape: StoreShape) -> bool {
        match self {
            DiskUnmounted | DiskDead | DiskSwapped | DiskPulled => shape != Folders(1),
            FirstDiskPulled => shape == Folders(2),
            FoldersReordered => matches!(shape, Folders(2..)),
            SystemDiskLost | NewAddresses | MetadataLostMidUpgrade => shape.is_cluster(),
            TwoMachinesWiped | EarlyRestore => shape == ThreeMachines,
            PowerCut | DiskReadOnly | OldBinary | StatesDamaged | MetadataLost | MetadataSetBack => true,
        }
    }

    fn takes_disk(self) -> bool {
        matches!(self, DiskUnmounted | DiskDead | DiskSwapped)
    }

    /// Whether no mount, start or edit undoes it.
    fn destroys(self) -> bool {
        !matches!(self, PowerCut | DiskUnmounted | DiskReadOnly | FoldersReordered | SystemDiskLost | NewAddresses | OldBinary)
    }
}

impl fmt::Display for Draw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let episodes = self.episodes.iter().map(|episode| Vec::from_iter(episode.iter().map(ToString::to_string)).join(" and "));
        write!(f, "{:?}, {}", self.shape, Vec::from_iter(episodes).join(", later "))
    }
}

impl fmt::Display for Accident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at m{}/d{}", self.kind, self.machine + 1, self.disk + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sixty_seeds_have_every_shape_and_accident_alone_together_and_in_turn() {
        let draws = Vec::from_iter((1..=60).map(|seed| Draw::of(seed, true)));
        assert!(SHAPES.iter().all(|shape| draws.iter().any(|draw| draw.shape == *shape)));
        assert!(KINDS.iter().all(|kind| draws.iter().any(|draw| draw.episodes[0][0].kind == *kind)));
        for lengths in [&[1][..], &[2], &[1, 1]] {
            assert!(draws.iter().any(|draw| Vec::from_iter(draw.episodes.iter().map(Vec::len)) == lengths));
        }
    }

    #[test]
    fn the_other_disk_of_a_mirror_fails_after_each_replacement() {
        let mirrors = (1..=200).map(|seed| Draw::of(seed, true)).filter(|draw| draw.shape == Folders(2));
        let mut met = Vec::new();
        for Draw { episodes, .. } in mirrors {
            for (index, episode) in episodes.iter().enumerate() {
                let Some(lost) = episode.iter().find(|one| matches!(one.kind, DiskDead | DiskSwapped | FirstDiskPulled)) else { continue };
                let next = episodes[index + 1][0];
                assert_eq!((next.kind, next.disk), (DiskPulled, 1 - lost.disk));
                met.push((lost.kind, lost.disk));
            }
        }
        assert!(met.contains(&(FirstDiskPulled, 0)) && met.iter().any(|(kind, _)| *kind == DiskDead));
    }
}
