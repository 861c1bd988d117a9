//! How many voters the groups of a map have. Pure.
//!
//! Always holds: the number rises only if the classes keep their promises. It falls only together with an edit that would be refused
//! otherwise, and no further than that edit needs.

use super::promise::shape;
use super::{LiveMap, MapEdit, MapLimits, Membership};
use crate::policy::durability::ToleratedLosses;
use protocol::DriveId;
use serde::{Deserialize, Serialize};

/// All sizes of groups, the largest first.
const SIZES: [u8; 4] = [5, 3, 2, 1];

/// What changes in one step with an edit of the map. The order of the fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Resizing {
    /// Of each group: 1, 2, 3 or 5.
    pub voters: u8,
    /// Waiting drives that become In.
    pub admitted: Vec<DriveId>,
}

impl LiveMap {
    /// The rise of the voters that the drives allow, if any: to the size that survives the widest domain, and among those the largest.
    /// Lost drives do not count.
    pub fn due_rise(&self) -> Option<Resizing> {
        if self.head.voters == SIZES[0] {
            return None;
        }
        let mut working = self.clone();
        working.drives.retain(|_, drive| !drive.lost);
        let sizes = working.suitable_sizes().iter().copied().filter(|voters| *voters >= self.head.voters);
        let voters = sizes.max_by_key(|voters| (working.survived_by_voters(*voters), *voters))?;
        Some(Resizing { voters, admitted: Vec::new() }).filter(|rise| voters > self.head.voters && self.resized(rise, None).is_ok())
    }

    /// What must change with an operator's `edit`; `None` if nothing. A drain takes the Waiting drives in, unless that adds a risk. Groups
    /// shrink if the edit is refused even so. The error says why nothing helps.
    pub fn resizing_for(&self, edit: &MapEdit) -> Result<Option<Resizing>, String> {
        let Err(mut refusal) = self.edited(edit) else { return Ok(None) };
        let mut waiting = self.in_state(Membership::Waiting);
        waiting.retain(|id| !self.drives[id].lost && matches!(edit, MapEdit::Drain { drives, cancel: false } if !drives.contains(id)));
        let mut unchecked = self.clone();
        let fitting = unchecked.apply(edit.clone(), MapLimits::FROM_LEVEL_7).map_or(self.head.voters, |()| unchecked.suitable_sizes()[0]);
        for voters in SIZES.into_iter().filter(|voters| *voters <= self.head.voters) {
            for admitted in [Vec::new(), waiting.iter().copied().collect()] {
                let resizing = Resizing { voters, admitted };
                match self.resized(&resizing, Some(edit)) {
                    Ok(map) if voters < self.head.voters && !map.suitable_sizes().contains(&voters) => {}
                    Ok(map) if resizing.admitted.is_empty() || map.added_risk(self).is_none() => return Ok(Some(resizing)),
                    // Too few drives for the present voters are not the obstacle.
                    Err(why) if voters == fitting && resizing.admitted.is_empty() => refusal = why,
                    Ok(_) | Err(_) => {}
                }
            }
        }
        Err(refusal)
    }

    /// The map after `resizing` and `edit`, at the next version if anything changed. The error says why that is refused.
    pub fn resized(&self, resizing: &Resizing, edit: Option<&MapEdit>) -> Result<LiveMap, String> {
        if !SIZES.contains(&resizing.voters) {
            return Err(format!("a metadata group cannot have {} voters", resizing.voters));
        }
        let mut map = self.clone();
        map.head.voters = resizing.voters;
        for id in &resizing.admitted {
            let drive = map.drive(*id)?;
            if drive.state == Membership::Waiting && !drive.lost {
                drive.state = Membership::In;
            }
        }
        if let Some(edit) = edit {
            map = map.edited(edit)?;
        }
        map.check_promise()?;
        map.head.version = self.head.version + u64::from(map != *self);
        if map.head.voters < self.head.voters || map.drives != self.drives {
            map.head.reshaped = map.head.version;
        }
        Ok(map)
    }

    /// The losses that leave all metadata, once the voters are spread. Of two voters each holds all of it, but one alone is no quorum.
    pub fn metadata_losses(&self) -> ToleratedLosses {
        let voters = usize::from(self.head.voters);
        let losses = shape(&self.for_replicas()).worst(voters).map(|worst| worst.losses(voters / 2)).unwrap_or_default();
        if voters == 2 { ToleratedLosses { drives: losses.drives, ..ToleratedLosses::default() } } else { losses }
    }

    /// The largest first. Two voters stop when either is away, so they suit only two drives.
    fn suitable_sizes(&self) -> &'static [u8] {
        match shape(&self.for_replicas()).drives() {
            0 | 1 => &[1],
            2 => &[2],
            3 | 4 => &[3],
            _ => &[5, 3],
        }
    }
}
