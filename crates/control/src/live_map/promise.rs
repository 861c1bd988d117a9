//! What a map survives, and whether that is what its classes promise. Pure.

use super::{LiveMap, MapDrive, Membership};
use crate::policy::durability::{Domain, Shape, WIDE_SCHEME, default_scheme};
use protocol::{ClassName, ClusterMap, Scheme};
use std::collections::BTreeSet;

/// The sizes that the bootstrap and a change of STANDARD give to groups, the largest first.
pub(super) const VOTERS: [u8; 3] = [5, 3, 1];

/// The widest domain whose loss a well spread volume of `scheme` survives on `map`.
pub fn survived_by(map: &ClusterMap, scheme: Scheme) -> Option<Domain> {
    widest(&shape(map), scheme.total(), scheme.parity())
}

/// `rs(4,2)`, if it survives as much on `map` as the three copies that are the default there, as on three machines with two drives each.
/// It takes half their space, and has no spare shard while a machine is out. The default cannot change, as replicated replies name it.
pub fn code_instead_of_copies(map: &ClusterMap) -> Option<Scheme> {
    let code = Scheme::ReedSolomon { k: 4, m: 2 };
    let copies = Scheme::Replicas { n: 3 };
    (default_scheme(map).0 == copies && survived_by(map, code) >= survived_by(map, copies)).then_some(code)
}

/// A promise as `--survives` takes it.
pub fn survives_word(survives: Option<Domain>) -> String {
    survives.map_or("nothing".into(), |domain| domain.to_string())
}

impl LiveMap {
    /// The widest domain whose loss new volumes and all groups survive, once they are spread.
    pub fn survives(&self) -> Option<Domain> {
        self.survived_by_class(ClassName::Standard).min(self.survived_by_voters(self.head.voters))
    }

    pub(super) fn survived_by_voters(&self, voters: u8) -> Option<Domain> {
        let widest = widest(&shape(&self.for_replicas()), voters.into(), usize::from(voters) / 2);
        // A failover is lossless for certain only on one machine, and with a third drive the voters are three.
        if voters == 2 { widest.min(Some(Domain::Drive)) } else { widest }
    }

    /// The group size that survives the most, and among those the largest. It is never below the present one.
    pub(super) fn best_voters(&self) -> u8 {
        let fitting = usize::from(self.head.voters)..=shape(&self.for_replicas()).drives();
        let sizes = VOTERS.into_iter().filter(|voters| fitting.contains(&usize::from(*voters)));
        sizes.max_by_key(|voters| (self.survived_by_voters(*voters), *voters)).unwrap_or(self.head.voters)
    }

    /// Check that volumes and groups fit on the drives and survive what each class promises. The error has the arithmetic.
    pub fn check_promise(&self) -> Result<(), String> {
        self.defined_classes().try_for_each(|(name, _)| self.check_class(name))
    }

    fn check_class(&self, name: ClassName) -> Result<(), String> {
        let class = self.class(name);
        let (scheme, voters) = (class.scheme, usize::from(self.head.voters));
        let kind = if name == ClassName::Standard { String::new() } else { format!(" for {name}") };
        let media = if class.media.is_empty() { String::new() } else { format!(" on media `{}`", class.media) };
        let volume = (self.for_class(name), format!("a volume of {scheme}{kind}{media}"), "shards", scheme.total(), scheme.parity());
        let spare_voters = if voters == 2 && class.survives > Some(Domain::Drive) { 0 } else { voters / 2 };
        let group = (self.for_replicas(), "a metadata group".to_owned(), "voters", voters, spare_voters);
        for (map, whole, parts, total, spare) in [volume, group] {
            let shape = shape(&map);
            let Some(worst) = shape.worst(total) else {
                let drives = if total == 1 { "drive" } else { "drives" };
                return Err(format!("{whole} needs {total} {drives} for its {parts}, and would have {}", shape.drives()));
            };
            if let Some(domain) = class.survives.filter(|domain| worst.most(*domain) > spare) {
                let most = worst.most(domain);
                return Err(format!("{whole} would have {most} of its {total} {parts} in one {domain}, and survives the loss of {spare}"));
            }
        }
        Ok(())
    }

    /// A kind of domain of which this map has more than `before`, although it does not survive the loss of one. Each further one is
    /// another way to lose everything.
    pub fn added_risk(&self, before: &LiveMap) -> Option<Domain> {
        let by_voters = self.survived_by_voters(self.head.voters);
        self.defined_classes().find_map(|(name, class)| {
            // Metadata counts with STANDARD, whichever drives hold it.
            let is_used =
                |drive: &MapDrive| drive.takes_shards() && class.matches(drive) || name == ClassName::Standard && drive.takes_replicas();
            let count = |map: &LiveMap, kind| shape(&map.project(is_used)).domains(kind).len();
            let survived = self.survived_by_class(name).min(by_voters);
            [Domain::Zone, Domain::Node].into_iter().find(|kind| survived < Some(*kind) && count(self, *kind) > count(before, *kind))
        })
    }

    /// This map with its Waiting drives In, and with the groups as large as suits that.
    pub(super) fn with_all_admitted(&self) -> LiveMap {
        let mut map = self.clone();
        let waiting = map.drives.values_mut().filter(|drive| drive.state == Membership::Waiting && !drive.lost);
        waiting.for_each(|drive| drive.state = Membership::In);
        map.head.voters = map.best_voters();
        map
    }

    /// The `class set` command for the most that these drives can survive, the Waiting ones included. It keeps the scheme if that is as
    /// good as another, except for two copies where `rs(4,2)` fits. `None` if no such command would be accepted.
    pub fn class_command(&self) -> Option<String> {
        Some(self.command_for(&self.advised(true)?))
    }

    /// The command in a refusal of the root group. Replies are replicated state, so it stays as released.
    pub(super) fn replicated_class_command(&self) -> Option<String> {
        Some(self.command_for(&self.advised(false)?))
    }

    /// The map after the advised command. With `mirrors`, data survives the loss of an added machine even if the quorum cannot.
    /// Without it, the advice goes into replicated replies, and must be the same in every release.
    pub(super) fn advised(&self, mirrors: bool) -> Option<LiveMap> {
        let mut best = self.with_all_admitted();
        let (shards, present) = (best.for_class(ClassName::Standard), self.head.class.scheme);
        let useful = best.survived_by_voters(best.head.voters).max(best.added_risk(self).filter(|_| mirrors));
        let advised = match default_scheme(&shards).0 {
            // The same three drives keep a spare this way.
            Scheme::ReedSolomon { k: 2, m: 1 } => Scheme::Replicas { n: 3 },
            WIDE_SCHEME if !mirrors && shape(&shards).widest() == Domain::Drive => Scheme::ReedSolomon { k: 4, m: 2 },
            scheme => scheme,
        };
        // It comes last, and so wins a tie with a present scheme that has less parity.
        let code = code_instead_of_copies(&shards).filter(|code| mirrors && present.parity() < code.parity());
        let fitting = [advised, present].into_iter().chain(code).filter(|scheme| scheme.total() <= shape(&shards).drives());
        let scheme = fitting.max_by_key(|scheme| survived_by(&shards, *scheme).min(useful))?;
        best.head.class.scheme = scheme;
        best.head.class.survives = best.survives();
        best.check_promise().ok()?;
        Some(best)
    }

    pub(super) fn command_for(&self, best: &LiveMap) -> String {
        let scheme = best.head.class.scheme;
        let scheme = if scheme == self.head.class.scheme { String::new() } else { format!(" --scheme '{scheme}'") };
        let weaken = if best.weakening(self, ClassName::Standard).is_some() { " --weaken" } else { "" };
        let risk = if best.added_risk(self).is_some() { " --best-effort" } else { "" };
        format!("keepstone class set STANDARD --survives {}{scheme}{weaken}{risk}", survives_word(best.head.class.survives))
    }
}

pub(super) fn shape(map: &ClusterMap) -> Shape {
    Shape::of(map, &BTreeSet::new())
}

/// The widest domain that holds at most `spare` of `total` parts. Racks count only if one has several nodes.
fn widest(shape: &Shape, total: usize, spare: usize) -> Option<Domain> {
    let worst = shape.worst(total)?;
    let has_racks = shape.domains(Domain::Rack).len() < shape.domains(Domain::Node).len();
    let kinds = [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive];
    kinds.into_iter().find(|kind| (*kind != Domain::Rack || has_racks) && worst.most(*kind) <= spare)
}
