//! Draws bucket operations: a few contended buckets, and many in sequence.

use super::{Drawing, RACED_BUCKETS};
use crate::workload::step::{KeyAddress, PlannedAction, bucket_name};

/// Where there are many buckets, each has so many keys.
const KEYS_OF_A_BUCKET: usize = 3;

impl Drawing<'_> {
    pub(super) fn buckets(&mut self) -> PlannedAction {
        let bucket = u32::try_from(self.draws.below(u64::from(RACED_BUCKETS))).expect("few buckets");
        let at = KeyAddress(bucket, self.key());
        match self.draws.below(26) {
            0..=3 => PlannedAction::CreateBucket(bucket),
            4..=7 => PlannedAction::DeleteBucket(bucket),
            8..=11 => PlannedAction::Put { at, bytes: self.bytes() },
            12..=16 => PlannedAction::Delete(at),
            17..=18 => PlannedAction::Get(at),
            19 => self.list(bucket),
            20..=21 => self.list_buckets(bucket),
            _ => PlannedAction::HeadBucket(bucket),
        }
    }

    /// All that there are, or of any prefix that the name has, in small pages as in large ones.
    fn list_buckets(&mut self, bucket: u32) -> PlannedAction {
        let mut prefix = bucket_name(self.workload_number, bucket);
        prefix.truncate(if self.draws.once_in(2) { 0 } else { 1 + self.draws.one_of(prefix.len()) });
        PlannedAction::ListBuckets { prefix, buckets_max: [None, None, Some(1), Some(2)][self.draws.one_of(4)] }
    }

    /// Buckets come one after another over four fifths of the time, each made by one client and used by all.
    pub(super) fn many_buckets(&mut self) -> PlannedAction {
        let all = u64::try_from(self.workload.keys / KEYS_OF_A_BUCKET).expect("a scenario has few keys").max(1);
        let until_us = u64::try_from(self.workload.until.as_micros()).expect("a workload of less than a year").max(1);
        // The last ones have some time left to be used.
        let begun = u32::try_from((all * self.at_us * 5 / 4 / until_us).min(all - 1)).expect("a scenario has few keys");
        let key = u32::try_from(self.draws.one_of(KEYS_OF_A_BUCKET)).expect("few keys");
        if self.next_bucket <= begun {
            let bucket = self.next_bucket;
            self.next_bucket += u32::try_from(self.workload.clients).expect("a scenario has few clients");
            let bytes = self.bytes();
            self.waiting.push_back(PlannedAction::Put { at: KeyAddress(bucket, key), bytes });
            return PlannedAction::CreateBucket(bucket);
        }
        let bucket = u32::try_from(self.draws.below(u64::from(begun) + 1)).expect("few buckets");
        let at = KeyAddress(bucket, key);
        match self.draws.below(22) {
            0..=8 => PlannedAction::Put { at, bytes: self.bytes() },
            9..=12 => PlannedAction::Get(at),
            13..=15 => PlannedAction::Delete(at),
            16 => PlannedAction::DeleteBucket(bucket),
            17 => self.list(bucket),
            18..=19 => PlannedAction::HeadBucket(bucket),
            _ => {
                let mut prefix = bucket_name(self.workload_number, bucket);
                prefix.truncate(if self.draws.once_in(2) { 0 } else { prefix.len() - 1 });
                PlannedAction::ListBuckets { prefix, buckets_max: [None, Some(7), Some(20), Some(50)][self.draws.one_of(4)] }
            }
        }
    }
}
