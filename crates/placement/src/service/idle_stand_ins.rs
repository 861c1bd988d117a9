//! Seals the volumes of a stand-in scheme once their outage has ended. No writer gets them any more, so nothing else would.
//!
//! An unsealed volume is never audited for orphans, and one in its first build keeps its drives from removing stray slots.

use super::State;
use crate::Bootstrap;
use crate::policy::scheme_choice::{Exclusion, SchemeChoice};
use crate::policy::stand_in::StandIns;
use crate::soft_state::open_volumes::OpenVolumes;
use protocol::{ClassName, Scheme, VolumeId};
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a scheme must be out of use. A drive that flaps, or the next restart of an upgrade, finds the volumes still open.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Since when each unsealed volume has had a scheme that writers do not get.
#[derive(Default)]
pub(super) struct IdleStandIns(BTreeMap<VolumeId, Instant>);

impl IdleStandIns {
    fn queue_seals(&mut self, volumes: &mut OpenVolumes, in_use: impl Fn(ClassName, Scheme) -> bool, now: Instant) {
        let idle = volumes.unsealed().filter(|volume| !in_use(volumes.class_of(volume.id), volume.scheme));
        self.0 = idle.map(|volume| (volume.id, self.0.get(&volume.id).copied().unwrap_or(now))).collect();
        for (volume, _) in self.0.extract_if(.., |_, since| now >= *since + IDLE_MAX) {
            volumes.report(volume, None, "its stand-in scheme is no longer needed");
        }
    }
}

impl State {
    pub(super) fn seal_idle_stand_ins(&mut self, allowed: StandIns) {
        let Some(founded) = self.founded.clone() else { return };
        let choices: BTreeMap<ClassName, _> =
            founded.classes.iter().map(|(name, class)| (*name, self.present_choice(&class.bootstrap, allowed))).collect();
        let in_use = |name, scheme| {
            scheme == founded.class(name).bootstrap.scheme
                || choices.get(&name).copied().flatten().is_none_or(|choice| choice.scheme == scheme)
        };
        self.idle_stand_ins.queue_seals(&mut self.volumes, in_use, now());
    }

    /// What the writers of a class get now, or would get if the store were not full.
    pub(super) fn present_choice(&self, Bootstrap { map, scheme, .. }: &Bootstrap, allowed: StandIns) -> Option<SchemeChoice> {
        let mut unusable = self.unusable(map);
        allowed.choose(map, *scheme, &unusable).ok().or_else(|| {
            // A full store is no outage.
            unusable.retain(|_, why| !matches!(why, Exclusion::Full(_)));
            allowed.choose(map, *scheme, &unusable).ok()
        })
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::root::testing::sealed_volume;
    use protocol::{Volume, VolumeState::*};

    #[test]
    fn open_and_unbuilt_stand_ins_are_sealed_a_minute_after_their_last_outage() {
        let [class, stand_in] = ["rs(4,2)", "rs(3,3)"].map(|scheme| scheme.parse().unwrap());
        let (mut volumes, mut idle, begun) = (OpenVolumes::default(), IdleStandIns::default(), now());
        for (id, scheme, state) in [(1, class, Open), (2, stand_in, Open), (3, stand_in, Building)] {
            volumes.learn(id, Volume { scheme, state, ..sealed_volume(id, [0, 1, 2, 3, 4, 5]) });
        }
        for (minutes, chosen, sealed) in [(0, class, vec![]), (1, stand_in, vec![]), (2, class, vec![]), (3, class, vec![2, 3])] {
            idle.queue_seals(&mut volumes, |_, scheme| [class, chosen].contains(&scheme), begun + IDLE_MAX * minutes);
            assert_eq!(Vec::from_iter(volumes.seals(9).iter().map(|(volume, ..)| volume.0)), sealed);
        }
    }
}
