//! The storage classes of a map, and how they compare. Pure.
//!
//! Always holds: each of S3's names is a class. One without a definition of its own shares the volumes of STANDARD.

use super::{LiveMap, MapDrive, StorageClass, code_instead_of_copies, survived_by};
use crate::policy::durability::{Domain, cheaper, default_scheme, durability};
use protocol::{ClassName, ClusterMap, Scheme};
use serde::{Deserialize, Serialize};

/// How the objects of a class are stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClassDefinition {
    pub scheme: Scheme,
    /// The promise: data and metadata survive the loss of any one such domain. No edit of the map may break it.
    pub survives: Option<Domain>,
    /// It uses only the drives with this label, or all drives if it is empty.
    pub media: String,
}

impl ClassDefinition {
    /// Whether the drive has the media of this class, in whatever state it is.
    pub fn matches(&self, drive: &MapDrive) -> bool {
        self.media.is_empty() || self.media == drive.media
    }
}

impl LiveMap {
    /// The class whose volumes hold the objects of `name`: itself, or STANDARD.
    pub fn stored_as(&self, name: ClassName) -> ClassName {
        if self.head.classes.contains_key(&name) { name } else { ClassName::Standard }
    }

    /// The definition that applies to `name`.
    pub fn class(&self, name: ClassName) -> ClassDefinition {
        let StorageClass { scheme, survives } = self.head.class;
        self.head.classes.get(&name).cloned().unwrap_or_else(|| ClassDefinition { scheme, survives, media: self.head.media.clone() })
    }

    /// STANDARD, and then the other classes that have volumes of their own.
    pub fn defined_classes(&self) -> impl Iterator<Item = (ClassName, ClassDefinition)> {
        [ClassName::Standard].into_iter().chain(self.head.classes.keys().copied()).map(|name| (name, self.class(name)))
    }

    /// As [`for_shards`](Self::for_shards), but only the drives of the class's media are In.
    pub fn for_class(&self, name: ClassName) -> ClusterMap {
        let class = self.class(name);
        self.project(|drive| drive.takes_shards() && class.matches(drive))
    }

    /// The widest domain whose loss a well spread volume of the class survives.
    pub fn survived_by_class(&self, name: ClassName) -> Option<Domain> {
        survived_by(&self.for_class(name), self.class(name).scheme)
    }

    /// The classes that promise less than STANDARD, survive only a narrower domain, or have less parity.
    pub fn weaker_classes(&self) -> Vec<ClassName> {
        let standard = self.head.class;
        let weaker = self.head.classes.iter().filter(|(name, class)| {
            let survives_less = self.survived_by_class(**name) < self.survived_by_class(ClassName::Standard);
            survives_less || class.survives < standard.survives || class.scheme.parity() < standard.scheme.parity()
        });
        weaker.map(|(name, _)| *name).collect()
    }

    /// The classes to which unread versions of INTELLIGENT_TIERING move: those of STANDARD_IA and GLACIER_IR that have another scheme
    /// or other drives than STANDARD. None while INTELLIGENT_TIERING has a definition of its own.
    pub fn cold_tiers(&self) -> Vec<ClassName> {
        if self.head.classes.contains_key(&ClassName::IntelligentTiering) {
            return Vec::new();
        }
        let standard = self.class(ClassName::Standard);
        let differs = |class: &ClassDefinition| {
            let mut drives = self.drives.values().filter(|drive| drive.takes_shards());
            class.scheme != standard.scheme || drives.any(|drive| class.matches(drive) != standard.matches(drive))
        };
        [ClassName::StandardIa, ClassName::GlacierIr].into_iter().filter(|name| self.head.classes.get(name).is_some_and(differs)).collect()
    }

    /// In what way the objects of `name` are less safe under this map than under `before`, if they are.
    pub fn weakening(&self, before: &LiveMap, name: ClassName) -> Option<String> {
        let (new, old) = (self.class(name).scheme, before.class(name).scheme);
        if let Some(domain) = before.survived_by_class(name).filter(|domain| self.survived_by_class(name) < Some(*domain)) {
            Some(format!("{name} would no longer survive the loss of a {domain}"))
        } else if new.parity() < old.parity() {
            Some(format!("{new} survives fewer lost drives than {old}: {} instead of {}", new.parity(), old.parity()))
        } else {
            (new.parity() == old.parity() && new.data() > old.data())
                .then(|| format!("{new} depends on more drives than {old}, with no more parity"))
        }
    }

    /// A scheme for STANDARD that is cheaper or keeps more spare shards, and is no weaker. `None` unless the drives have changed since a
    /// scheme was last chosen.
    pub fn suggested_scheme(&self) -> Option<Scheme> {
        let (drives, present) = (self.for_class(ClassName::Standard), self.head.class.scheme);
        let default = (self.head.reshaped > self.head.redefined).then(|| default_scheme(&drives).0)?;
        let spare = |scheme| durability(&drives, scheme).spare_after_widest;
        let mut preferred = code_instead_of_copies(&drives).into_iter().chain([default]).take_while(|scheme| *scheme != present);
        preferred.find(|&scheme| {
            let mut changed = self.clone();
            changed.head.class.scheme = scheme;
            let is_better = spare(scheme).cmp(&spare(present)).then(cheaper(present, scheme)).is_gt();
            is_better && changed.weakening(self, ClassName::Standard).is_none() && changed.check_promise().is_ok()
        })
    }
}
