//! The row of the directory that says how far a conversion has come.
//!
//! Its *cursor* is the last key that was copied and compared. The cursor also passes versions whose bytes cannot be read, so that one run
//! names them all. The row remembers where the first of them was: unless the operator accepts them, the next start tries again from there.

use super::batches::FinishedBatch;
use super::finding::{LossList, VolumeDigest};
use crate::import::destination::REPLY_TIMEOUT;
use crate::operator::{Error, Operator};
use control::{Directory, Edit, Row};
use runtime::time::now;
use serde::{Deserialize, Serialize};

const NAME: &str = "volume";
/// These two keep the row below the directory's limit.
const EXAMPLES_MAX: usize = 20;
const EXAMPLE_CHARACTERS_MAX: usize = 1000;

/// How far the conversion of a store has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConversionState {
    /// Of MinIO's drives, when it began.
    pub digest: VolumeDigest,
    pub is_finished: bool,
    /// How many items a finished conversion has left out.
    pub accepted_losses: u64,
}

/// The order of fields and variants here and below is a disk format.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ConversionRow {
    pub digest: VolumeDigest,
    pub stage: ConversionStage,
    pub cursor: Cursor,
    /// Those that the copy has met.
    pub losses: LossList,
    /// The first lines of `losses`. The start that met them may have been killed.
    pub examples: Vec<String>,
    /// The cursor before the first of `losses`.
    retry_from: Option<Cursor>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum ConversionStage {
    #[default]
    Copying,
    /// The cursor is at the end, but the losses are not accepted.
    Copied,
    /// Buckets may have their last settings, so nothing is copied any more.
    Settling,
    Finished {
        accepted_losses: u64,
    },
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// Buckets that sort before it are complete.
    pub bucket: String,
    pub key: Option<String>,
    /// Of the keys of `bucket` so far.
    pub digest: VolumeDigest,
    /// In all buckets so far.
    pub versions: u64,
    pub bytes: u64,
    /// The versions that the comparisons have found in the store. If it has fewer later, a restore has taken its partitions back.
    pub stored: u64,
}

impl Row for ConversionRow {
    const TABLE: &'static str = "minio-conversion";
    const ROWS_MAX: usize = 1;
}

impl ConversionState {
    /// `None` if no conversion has begun.
    pub async fn fetch(operator: &Operator) -> Result<Option<ConversionState>, Error> {
        Ok(ConversionRow::fetch(operator).await?.map(|row| row.state()))
    }
}

impl ConversionRow {
    pub(super) fn new(digest: VolumeDigest) -> ConversionRow {
        ConversionRow { digest, ..ConversionRow::default() }
    }

    pub(super) async fn fetch(operator: &Operator) -> Result<Option<ConversionRow>, Error> {
        let directory = operator.control().directory_now(now() + REPLY_TIMEOUT).await?;
        Ok(directory.get::<ConversionRow>(NAME).map(|row| ConversionRow::clone(&row)))
    }

    pub(super) async fn commit(&self, operator: &Operator) -> Result<(), Error> {
        operator.control().require_level_of(control::feature::MINIO_CONVERSION, now() + REPLY_TIMEOUT).await?;
        let put = |_: &Directory, edit: &mut Edit| {
            edit.put(NAME, self);
            Ok(())
        };
        Ok(operator.control().edit(now() + REPLY_TIMEOUT, put).await?)
    }

    pub(super) fn state(&self) -> ConversionState {
        let accepted_losses = if let ConversionStage::Finished { accepted_losses } = self.stage { Some(accepted_losses) } else { None };
        ConversionState { digest: self.digest, is_finished: accepted_losses.is_some(), accepted_losses: accepted_losses.unwrap_or(0) }
    }

    /// Moves the cursor to the start of `bucket`, unless it is in that already.
    pub(super) fn enter(&mut self, bucket: &str) {
        if self.cursor.bucket != bucket {
            self.cursor = Cursor { bucket: bucket.to_owned(), key: None, digest: VolumeDigest::default(), ..self.cursor };
        }
    }

    pub(super) fn advance(&mut self, batch: &FinishedBatch) {
        for loss in &batch.losses {
            self.retry_from.get_or_insert_with(|| self.cursor.clone());
            let line = loss.to_string();
            self.losses.add(&line);
            if self.examples.len() < EXAMPLES_MAX {
                self.examples.push(line.chars().take(EXAMPLE_CHARACTERS_MAX).collect());
            }
        }
        batch.digests.iter().for_each(|digest| self.cursor.digest.add(digest.0));
        self.cursor.key = batch.last_key.clone().or(self.cursor.key.take());
        self.cursor.versions += batch.versions;
        self.cursor.stored += batch.stored;
        self.cursor.bytes = self.cursor.bytes.saturating_add(batch.bytes);
    }

    /// Goes back before the first loss. The operator may have mended its cause.
    pub(super) fn rewind(&mut self) {
        *self = ConversionRow { cursor: self.retry_from.take().unwrap_or_default(), ..ConversionRow::new(self.digest) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::volume::finding::{Severity, VolumeFinding};

    fn batch(number: usize, has_loss: bool) -> FinishedBatch {
        let losses = Vec::from_iter(has_loss.then(|| VolumeFinding::new(Severity::Loss, "\u{10ffff}".repeat(2000))));
        FinishedBatch { last_key: Some(number.to_string()), digests: vec![VolumeDigest([1; 32])], versions: 2, bytes: 3, stored: 1, losses }
    }

    fn after(batches: &[bool]) -> ConversionRow {
        let mut row = ConversionRow::new(VolumeDigest([7; 32]));
        row.enter("b");
        batches.iter().enumerate().for_each(|(number, has_loss)| row.advance(&batch(number, *has_loss)));
        row
    }

    quickcheck::quickcheck! {
        fn a_rewound_row_is_the_one_before_the_first_loss(batches: Vec<bool>) -> bool {
            let Some(first) = batches.iter().position(|has_loss| *has_loss) else { return true };
            let mut row = after(&batches);
            let fits = protocol::wire::encode(&row).len() < 128 << 10;
            row.rewind();
            fits && row == after(&batches[..first])
        }
    }

    #[test]
    fn the_stored_bytes_do_not_change() {
        let cursor = Cursor { bucket: "b".into(), key: Some("k".into()), digest: VolumeDigest([8; 32]), versions: 2, bytes: 3, stored: 4 };
        let stage = ConversionStage::Finished { accepted_losses: 5 };
        let row = ConversionRow { stage, cursor, examples: vec!["e".into()], ..ConversionRow::new(VolumeDigest([7; 32])) };
        let expected: [&[u8]; 7] = [&[1], &[7; 32], &[3, 5, 1, b'b', 1, 1, b'k'], &[8; 32], &[2, 3, 4, 0], &[0; 32], &[1, 1, b'e', 0]];
        assert_eq!(protocol::wire::encode(&row), expected.concat());
    }
}
