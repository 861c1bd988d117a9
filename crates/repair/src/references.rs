//! Whether a blob that no partition references may be given up.

use metadata::Walks;
use protocol::GroupId;
use runtime::time::now;
use std::time::Duration;

const WAIT: Duration = Duration::from_secs(10);

/// Fails if the root group or one of `partitions` may have lost commands, and no operator has accepted that. Call it after the answers
/// that it is to vouch for: only they reveal a group recovery.
pub(crate) async fn check_trusted(placement: &placement::Client, walks: &Walks, partitions: &[GroupId]) -> Result<(), String> {
    if walks.has_gone_back(partitions) {
        return Err("a partition has gone back to an earlier state, and may have lost references".to_owned());
    }
    match placement.are_confirmed(walks.recoveries(partitions), now() + WAIT).await {
        Ok(true) => Ok(()),
        Ok(false) => Err("a recovered group may have lost references: see `keepstone group confirm`".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Whether `partition` was recovered, as far as its answers have shown, and no operator has confirmed that.
pub(crate) async fn is_unconfirmed(placement: &placement::Client, walks: &Walks, partition: GroupId) -> Result<bool, placement::Error> {
    let Some(number) = walks.recoveries(&[partition]).remove(&partition) else { return Ok(false) };
    Ok(!placement.are_confirmed([(partition, number)].into(), now() + WAIT).await?)
}
