//! The clients' cache of where the replicas of each group are. An entry is only ever replaced by a newer one.

use crate::members::{Members, VERSIONS_PER_RECOVERY};
use crate::place::GroupSpec;
use protocol::GroupId;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The newest known configuration of each group. An outdated one costs only a detour: the node that is asked names others.
#[derive(Default)]
pub(crate) struct Directory {
    groups: Mutex<BTreeMap<GroupId, Members>>,
    /// At most one of each type.
    annexes: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

impl Directory {
    /// The groups as they were bootstrapped.
    pub(crate) fn of<'a>(specs: impl IntoIterator<Item = &'a GroupSpec>) -> Directory {
        let groups = specs.into_iter().map(|spec| (spec.group, Members::founding(spec))).collect();
        Directory { groups: Mutex::new(groups), annexes: Mutex::default() }
    }

    /// Add a group that was founded later. One that is known stays as it is.
    pub(crate) fn introduce(&self, spec: &GroupSpec) {
        self.groups.lock().expect("no holder panics").entry(spec.group).or_insert_with(|| Members::founding(spec));
    }

    pub(crate) fn annex<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut annexes = self.annexes.lock().expect("no holder panics");
        annexes.iter().find_map(|annex| annex.clone().downcast().ok()).unwrap_or_else(|| {
            let annex = Arc::new(T::default());
            annexes.push(annex.clone());
            annex
        })
    }

    pub(crate) fn members(&self, group: GroupId) -> Option<Members> {
        self.groups.lock().expect("no holder panics").get(&group).cloned()
    }

    /// `members` is a diverged replica's. If the entry came from it, let any version of the group's own branch replace it.
    pub(crate) fn doubt(&self, members: &Members) {
        if let Some(known) = self.groups.lock().expect("no holder panics").get_mut(&members.group).filter(|known| **known == *members) {
            known.version = known.recovery_number() * VERSIONS_PER_RECOVERY;
        }
    }

    /// Take in a configuration, if it is one of this group and newer than what is known. Groups that are not known stay so.
    pub(crate) fn learn(&self, group: GroupId, members: &Members) {
        let mut groups = self.groups.lock().expect("no holder panics");
        // A caller's guess of where a group is can have the same version as the change that first raised its commands.
        if let Some(known) = groups.get_mut(&group).filter(|known| (known.version, known.machine) < (members.version, members.machine)) {
            if members.group == group && members.is_sound() {
                *known = members.clone();
            } else {
                tracing::warn!(%group, ?members, "ignored a configuration that is malformed or belongs to another group");
            }
        }
    }
}
