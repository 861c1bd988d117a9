//! Follow-up faults: they strike a returning node before it has started, synced what it read, or caught up. Until that sync, recovered
//! state may be only in the page cache.

use super::{Aim, DriveAddress, Moment, PlannedFault, Shape, micros, pick};
use crate::scenario::{Fault, Strikes};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Of so many deaths, one is followed by another.
const ONE_IN: u32 = 2;
/// How long after the nodes were started, and how long they are down then.
const GAP: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(2);
const LASTS_MS: RangeInclusive<u64> = 100..=1_000;
/// Mostly power: it takes what a kill has left.
const FAULTS: [Fault; 4] = [Fault::PowerCut, Fault::PowerCut, Fault::PowerCutMidWrite, Fault::Kill];
/// Of so many, one strikes all nodes, whichever were struck first.
const ALL_IN: u32 = 4;

/// The moment of a fault that follows `first` with a gap within `range`: short ones are as common as long ones.
pub(super) fn after(first: &PlannedFault, range: &RangeInclusive<Duration>, random: &mut ChaCha12Rng) -> Moment {
    let share: f64 = random.random();
    let gap = *range.start() + range.end().saturating_sub(*range.start()).mul_f64(share.powi(4));
    Moment::After {
        number: first.number,
        gap_us: micros(gap),
        from_us: micros(first.from() + first.lasts() + gap),
        until_us: micros(first.until() + gap),
    }
}

/// What `first` strikes, as `fault` strikes it, as far as it is known before the run.
pub(super) fn same(fault: Fault, first: &PlannedFault, shape: &Shape, random: &mut ChaCha12Rng) -> Aim {
    let places: Vec<DriveAddress> = match &first.aim {
        Aim::Nodes(_) | Aim::Groups(_) | Aim::Drives(_) => first.aim.places(shape).expect("known by their numbers"),
        _ => return Aim::TheSame,
    };
    if fault.strikes() != Strikes::Drives {
        let nodes: BTreeSet<usize> = places.iter().map(|place| place.node).collect();
        return Aim::Nodes(nodes.into_iter().collect());
    }
    let of_drives = matches!(first.aim, Aim::Drives(_));
    Aim::Drives(if of_drives { places } else { pick(1, &places, random) })
}

/// Another death after `first`, if that is one and is drawn to be followed. Its number is `apart` from that of the first.
pub(super) fn strike(first: &PlannedFault, shape: &Shape, apart: u64, random: &mut ChaCha12Rng) -> Option<PlannedFault> {
    let is_death = matches!(first.fault, Fault::Kill | Fault::KillSilently | Fault::PowerCut | Fault::PowerCutMidWrite);
    if !is_death || !random.random_ratio(1, ONE_IN) {
        return None;
    }
    let when = after(first, &GAP, random);
    let fault = FAULTS[random.random_range(0..FAULTS.len())];
    let of_all = random.random_ratio(1, ALL_IN);
    Some(PlannedFault {
        number: first.number + apart,
        when,
        lasts_us: random.random_range(LASTS_MS) * 1_000,
        fault,
        aim: if of_all { Aim::Nodes((0..shape.nodes()).collect()) } else { same(fault, first, shape, random) },
        side: None,
        copied_us: None,
        beyond: first.beyond,
        draw: random.random(),
    })
}
