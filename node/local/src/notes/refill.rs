//! Gives a [state folder](crate::state_folder) that was closed the notes that the node has in memory.
//!
//! Always holds: no sighting of a mirror outlives the folder that it describes. The new folder may lie on another disk. A failover that
//! left it out, as it may the folder on a dead disk, would let it vouch for the drive that was left behind.

use super::failover_notes::{forget_sighting, keep_recoveries_in, known_recoveries, note_sighting};
use super::mirror_note::MirrorNote;
use crate::map_follower::MapFollower;
use runtime::disk::Disk;
use std::sync::Arc;

/// Opens the closed state folder again, refills it, and puts it in use. The error is for the operator.
///
/// With at most two voters, call it only while all groups have theirs, and the root group has just answered a read. A node on an old
/// drive alone would otherwise make an empty folder vouch for that drive.
pub async fn reopen_state(follower: &MapFollower) -> Result<(), String> {
    let state = follower.state_folder.open_again().await?;
    // A failover holds this lock too. So it is recorded in full either by the notes that are written here, or in the new folder.
    let mut mirror = follower.mirror.lock().await;
    let refilled = refill(follower, &mut mirror, &state).await;
    refilled.map_err(|why| {
        // That releases its lock for the next attempt.
        state.close(&why);
        format!("The node has tried to open it again, but {why}")
    })
}

async fn refill(follower: &MapFollower, mirror: &mut MirrorNote, state: &Arc<dyn Disk>) -> Result<(), String> {
    let (note, host) = follower.note().zip(follower.host.upgrade()).ok_or("it has no map yet")?;
    let voters = note.map.head.voters;
    mirror.move_to(state.clone(), &note).await?;
    // This goes last: without it the folder vouches for nothing.
    let seen = if voters <= 2 { Some(keep_recoveries_in(follower, state, known_recoveries(&host), None).await?) } else { None };
    follower.state_folder.put_in_use(state.clone());
    forget_sighting(follower);
    if let Some(seen) = seen.filter(|_| voters == 2) {
        note_sighting(follower, seen);
    }
    Ok(())
}
