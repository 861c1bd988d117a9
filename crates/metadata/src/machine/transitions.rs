//! How often a version has changed its class or its access tier. The mover walks again when this rises.

use consensus::RowsMut;

use crate::Error;
use crate::format::keys;
use crate::format::rows::{Read, write};

pub(crate) fn count(rows: &impl Read) -> Result<u64, Error> {
    Ok(rows.row(&[keys::TRANSITIONS])?.unwrap_or_default())
}

pub(crate) fn count_one(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    let counted = count(rows)? + 1;
    write(rows, &[keys::TRANSITIONS], &counted);
    Ok(())
}
