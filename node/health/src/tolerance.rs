//! Which further losses reads and writes survive, judged by where slots and voters are. Pure.

use control::policy::durability::Domain;
use control::policy::replicas::place_replicas;
use control::policy::scheme_choice::{Exclusion, choose_scheme};
use control::policy::stand_in::{StandInRules, StandIns, are_writable_around, choose_around_full};
use control::{Bootstrap, Error, LiveMap, durability};
use protocol::{ClassName, ClusterMap, DriveId, DriveState, ROOT, Scheme};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

const WIDEST_FIRST: [Domain; 4] = [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive];

/// The widest kind of failure domain of which any one may be lost now. `None`: not even any one drive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tolerance {
    pub reads: Option<Domain>,
    pub writes: Option<Domain>,
}

impl Tolerance {
    /// That of a new cluster with all its drives.
    pub fn at_bootstrap(cluster: &Bootstrap, stand_ins: StandIns) -> Tolerance {
        let mut layout = Layout::new(cluster.map.clone(), cluster.scheme, Some(stand_ins), BTreeMap::new());
        for group in place_replicas(&cluster.map, &[&[ROOT], cluster.partitions.without_children()].concat()) {
            layout.groups.add(group.voters.iter().map(|voter| voter.drive), group.voters.len() / 2 + 1);
        }
        layout.tolerance()
    }

    /// Its line, for a store whose reads are known to survive the loss of any `drives` drives.
    pub(crate) fn statement(self, drives: usize) -> String {
        if self.reads == Some(Domain::Drive) && drives > 1 {
            return format!("reads survive the loss of any {drives} drives; writes survive {}", loss(self.writes));
        }
        self.to_string()
    }
}

impl fmt::Display for Tolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.reads == self.writes {
            return write!(f, "reads and writes survive {}", loss(self.reads));
        }
        write!(f, "reads survive {}; writes survive {}", loss(self.reads), loss(self.writes))
    }
}

fn loss(widest: Option<Domain>) -> String {
    match widest {
        None => "no further loss".to_owned(),
        // Only single losses are tried. Beside a count of the drives that may fail, "any one" would read as a limit.
        Some(Domain::Drive) => "the loss of at least one drive".to_owned(),
        Some(domain) => format!("the loss of any one {domain}"),
    }
}

/// Volumes or groups, each as the drives of its working parts and the number of parts that it needs. Equal ones are kept once.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct Quorums(BTreeSet<(Vec<DriveId>, usize)>);

impl Quorums {
    pub(crate) fn add(&mut self, drives: impl Iterator<Item = DriveId>, needed: usize) {
        let mut drives: Vec<DriveId> = drives.collect();
        drives.sort_unstable();
        self.0.insert((drives, needed));
    }

    /// The fewest spare parts without the drives `gone`: negative if one is unavailable, `None` if there are no volumes or groups.
    pub(crate) fn spare_without(&self, gone: &BTreeSet<DriveId>) -> Option<i64> {
        self.0.iter().map(|(drives, needed)| drives.iter().filter(|drive| !gone.contains(drive)).count() as i64 - *needed as i64).min()
    }

    /// The name of a domain without which one of them is unavailable.
    fn depends_on<'a>(&self, domains: &'a Domains) -> Option<&'a str> {
        let names: BTreeMap<DriveId, &str> =
            domains.iter().flat_map(|(name, its)| its.iter().map(|drive| (*drive, name.as_str()))).collect();
        self.0.iter().find_map(|(drives, needed)| {
            let used: Vec<&str> = drives.iter().filter_map(|drive| names.get(drive).copied()).collect();
            used.iter()
                .copied()
                .chain(names.values().next().copied())
                .find(|name| used.iter().filter(|other| *other != name).count() < *needed)
        })
    }
}

/// What the root leader found of all volumes, in place of their [`Quorums`].
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CountedVolumes {
    /// They survive the kinds of domain from this position in [`WIDEST_FIRST`] on.
    pub survived: usize,
    /// Some drives, and [`Quorums::spare_without`] them.
    pub without: BTreeSet<DriveId>,
    pub spare: Option<i64>,
}

/// The drives of each failure domain of one kind, by its name for people.
type Domains = BTreeMap<String, BTreeSet<DriveId>>;

pub fn domains(map: &ClusterMap, kind: Domain) -> Domains {
    let mut domains = Domains::new();
    for node in &map.nodes {
        for drive in node.drives.iter().filter(|drive| drive.state == DriveState::In) {
            let name = match kind {
                Domain::Zone => format!("zone {}", node.zone),
                Domain::Rack => format!("rack {} of zone {}", node.rack, node.zone),
                Domain::Node => format!("node {}", node.id),
                Domain::Drive => format!("drive {}", drive.id),
            };
            domains.entry(name).or_default().insert(drive.id);
        }
    }
    domains
}

/// The kinds of domain of `map`, the widest first. Racks are left out if each is a single node, as by default.
fn kinds(map: &ClusterMap) -> impl Iterator<Item = Domain> {
    let has_racks = domains(map, Domain::Rack).len() < domains(map, Domain::Node).len();
    WIDEST_FIRST.into_iter().filter(move |kind| *kind != Domain::Rack || has_racks)
}

/// Where a cluster's data and metadata are available, and where new data can go.
#[derive(Clone, PartialEq, Debug)]
pub struct Layout {
    map: ClusterMap,
    /// As `map`, but only the drives that take new slots of STANDARD are In.
    targets: ClusterMap,
    pub class: Scheme,
    /// The drives whose media STANDARD does not use.
    pub other_media: BTreeSet<DriveId>,
    /// The other classes that have volumes of their own, each with its targets.
    others: Vec<(ClassName, Scheme, ClusterMap)>,
    /// The strictest setting of any node, because any may come to lead. `None` if no node has told its own.
    pub stand_ins: Option<StandIns>,
    /// All nodes that answer have `single_copy_writes`.
    pub(crate) single_copy: bool,
    unusable: BTreeMap<DriveId, Exclusion>,
    /// The drive that writes may go around: see [`control::policy::stand_in::lone_short_drive`].
    pub(crate) lone_short_drive: Option<DriveId>,
    pub(crate) volumes: Quorums,
    pub(crate) counted: Option<CountedVolumes>,
    pub(crate) groups: Quorums,
}

impl Layout {
    pub fn new(map: ClusterMap, class: Scheme, stand_ins: Option<StandIns>, unusable: BTreeMap<DriveId, Exclusion>) -> Layout {
        let (other_media, others, volumes, groups) = Default::default();
        Layout {
            targets: map.clone(),
            map,
            class,
            other_media,
            others,
            stand_ins,
            single_copy: false,
            unusable,
            lone_short_drive: None,
            volumes,
            counted: None,
            groups,
        }
    }

    pub fn writing_to(self, live: &LiveMap) -> Layout {
        let standard = live.class(ClassName::Standard);
        let other_media = live.drives.values().filter(|drive| !standard.matches(drive)).map(|drive| drive.id).collect();
        let others = live.head.classes.iter().map(|(name, class)| (*name, class.scheme, live.for_class(*name))).collect();
        Layout { targets: live.for_class(ClassName::Standard), other_media, others, ..self }
    }

    /// The layout for objects that are small enough for the margins of these full `drives`, and may go around an `exhausted` one.
    pub fn with_room_on(&self, drives: &BTreeSet<DriveId>, exhausted: Option<DriveId>) -> Layout {
        let mut layout = Layout { lone_short_drive: exhausted, ..self.clone() };
        layout.unusable.retain(|drive, why| !(matches!(why, Exclusion::Full(_)) && drives.contains(drive)));
        layout
    }

    /// The classes other than STANDARD that take no writes without the drives `gone`, and why.
    pub fn unwritable_classes(&self, gone: &BTreeSet<DriveId>) -> Vec<(ClassName, Error)> {
        self.others.iter().filter_map(|(name, scheme, targets)| Some((*name, self.choose(targets, *scheme, gone).err()?))).collect()
    }

    /// The scheme that new volumes get without the drives `gone`, or why there is none.
    pub fn scheme_without(&self, gone: &BTreeSet<DriveId>) -> Result<Scheme, Error> {
        self.choose(&self.targets, self.class, gone)
    }

    fn choose(&self, targets: &ClusterMap, class: Scheme, gone: &BTreeSet<DriveId>) -> Result<Scheme, Error> {
        let mut unusable = self.unusable.clone();
        unusable.extend(gone.iter().map(|drive| (*drive, Exclusion::Drive("stopped".to_owned()))));
        let choice = match self.stand_ins {
            Some(stand_ins) => StandInRules::new(stand_ins, self.single_copy).choose(targets, class, &unusable),
            None => choose_scheme(targets, class, &unusable),
        };
        Ok(choice.or_else(|error| choose_around_full(targets, class, &unusable, self.lone_short_drive).ok_or(error))?.scheme)
    }

    /// The drive that is short of space or full, but refuses no write, because those of every class can go around it.
    pub(crate) fn bypassed_drive(&self) -> Option<DriveId> {
        let others = self.others.iter().map(|(_, scheme, targets)| (*scheme, targets));
        let classes = others.chain([(self.class, &self.targets)]);
        self.lone_short_drive.filter(|drive| are_writable_around(*drive, classes, &self.unusable))
    }

    /// Numbers for the domains of each drive, the widest first.
    pub fn numbered_domains(&self) -> BTreeMap<DriveId, [u16; 4]> {
        let mut numbered: BTreeMap<DriveId, [u16; 4]> = BTreeMap::new();
        for (position, kind) in WIDEST_FIRST.into_iter().enumerate() {
            // Domains that had to share a number would count as one, which errs on the safe side.
            for (drives, number) in domains(&self.map, kind).into_values().zip((0..=u16::MAX).cycle()) {
                drives.into_iter().for_each(|drive| numbered.entry(drive).or_default()[position] = number);
            }
        }
        numbered
    }

    fn volumes_survive(&self, kind: Domain, domains: &Domains) -> bool {
        match &self.counted {
            Some(counted) => WIDEST_FIRST.iter().skip(counted.survived).any(|survived| *survived == kind),
            None => self.volumes.depends_on(domains).is_none(),
        }
    }

    pub fn tolerance(&self) -> Tolerance {
        let promised = durability(&self.targets, self.class).losses;
        let usable = domains(&self.targets, Domain::Drive).values().flatten().filter(|drive| !self.unusable.contains_key(drive)).count();
        // The count spares a large cluster one choice for each domain.
        let writes_without = |gone: &BTreeSet<DriveId>| usable >= gone.len() + self.class.total() || self.scheme_without(gone).is_ok();
        let all = kinds(&self.map).map(|kind| (kind, domains(&self.map, kind)));
        let with_quorum: Vec<(Domain, Domains)> = all.filter(|(_, domains)| self.groups.depends_on(domains).is_none()).collect();
        let reads = with_quorum.iter().find(|(kind, domains)| promised.of(*kind) > 0 && self.volumes_survive(*kind, domains));
        let writes = with_quorum.iter().find(|(_, domains)| domains.values().all(writes_without));
        Tolerance { reads: reads.map(|(kind, _)| *kind), writes: writes.map(|(kind, _)| *kind) }
    }

    /// A domain of the widest kind that some group needs for its quorum, although evenly spread voters on `map` would survive its loss.
    pub fn holds_a_quorum(&self, map: &ClusterMap) -> Option<String> {
        let possible = durability(map, self.class).metadata.losses;
        let kind = kinds(map).find(|kind| domains(map, *kind).len() > 1).filter(|widest| possible.of(*widest) > 0)?;
        self.groups.depends_on(&domains(&self.map, kind)).map(str::to_owned)
    }
}
