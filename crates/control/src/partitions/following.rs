//! How a reader follows the root group's table: page by page, and after the first time only what has changed.

use super::{ChildState, PartitionTable};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How far a reader has followed the root group's table.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TableCursor {
    /// Of the root group. A recovery may take the table back.
    pub(crate) recovery_number: u64,
    /// Counts the writes of the table's rows.
    pub(crate) sequence: u64,
}

impl TableCursor {
    pub fn recovery_number(&self) -> u64 {
        self.recovery_number
    }
}

/// The rows of the table that were written after a cursor.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TablePage {
    /// The cursor no longer counts: this page is the first of the whole table.
    pub(crate) starts_anew: bool,
    pub(crate) changed: PartitionTable,
    pub(crate) through: TableCursor,
    pub(crate) more: bool,
    /// The root group was recovered, and still waits for the nodes' copies.
    pub(crate) is_gathering: bool,
}

impl TablePage {
    /// Enter the page into `table`, which holds the earlier ones. Returns the cursor for the next page, if there is one.
    pub fn enter_into(self, table: &mut PartitionTable) -> Option<TableCursor> {
        if self.starts_anew {
            *table = PartitionTable::default();
        }
        table.merge(&self.changed);
        self.more.then_some(self.through)
    }
}

/// A reader's copy of the root group's table. It is exact after each page that is the last.
#[derive(Clone, Default, Debug)]
pub struct FollowedTable {
    pub table: Arc<PartitionTable>,
    pub cursor: TableCursor,
    pub is_gathering: bool,
}

impl FollowedTable {
    /// True if another page must follow.
    pub fn take(&mut self, page: TablePage) -> bool {
        (self.cursor, self.is_gathering) = (page.through, page.is_gathering);
        // Mostly nothing has changed, and the table need not be copied.
        let has_news = page.starts_anew || !page.changed.is_empty();
        has_news && page.enter_into(Arc::make_mut(&mut self.table)).is_some()
    }

    /// Make the children reachable for `groups`.
    pub fn introduce_to(&self, groups: &consensus::Client) {
        self.table.rows().filter(|row| row.state != ChildState::Abandoned).for_each(|row| groups.introduce(&row.spec()));
    }
}

/// All that a client has ever known of the table. A recovered root group may lack some of it.
#[derive(Default)]
pub struct RememberedTable {
    table: PartitionTable,
    /// The last table of the root group that was found to lack nothing.
    included_in: Option<Arc<PartitionTable>>,
}

impl RememberedTable {
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    pub fn take(&mut self, noted: &PartitionTable) {
        if self.table.merge(noted) {
            self.included_in = None;
        }
    }

    /// Take in the root group's table, and return what that lacks, in parts of up to `entries_max`.
    pub fn lacking_in(&mut self, stored: &Arc<PartitionTable>, entries_max: usize) -> Vec<PartitionTable> {
        if self.included_in.as_ref().is_some_and(|checked| Arc::ptr_eq(checked, stored)) {
            return Vec::new();
        }
        self.table.merge(stored);
        let lacking = self.table.lacking_in(stored, entries_max);
        self.included_in = lacking.is_empty().then(|| stored.clone());
        lacking
    }
}
