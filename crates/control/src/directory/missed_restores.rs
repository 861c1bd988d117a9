//! The row of a node that came back with replicas from before a restore. They may have acknowledged writes that are lost.

use super::Row;
use crate::rows::recoveries::RecoveryNumbers;
use serde::{Deserialize, Serialize};

/// A disk format. The row's name is the node's id.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MissedRestoreRow {
    /// Of the groups that it has former replicas of.
    pub fences: RecoveryNumbers,
    /// An operator has accepted the loss.
    pub is_confirmed: bool,
}

impl Row for MissedRestoreRow {
    const TABLE: &'static str = "missed-restore";
    const ROWS_MAX: usize = 10_000;
}
