//! The limits of one query. `docs/s3/select.md` lists them.

pub(crate) const SQL_BYTES_MAX: usize = 256 << 10;
/// Of a record in the input or the result, and of a computed string.
pub(crate) const RECORD_BYTES_MAX: usize = 1 << 20;
/// Levels of an expression, a path or a JSON value.
pub(crate) const DEPTH_MAX: usize = 100;
/// Fields of a CSV row.
pub(crate) const FIELDS_MAX: usize = 1 << 16;
/// All strings that are computed for one record.
pub(crate) const ARENA_BYTES_MAX: usize = 16 << 20;
/// Steps for one record. A step is about one byte looked at.
pub(crate) const RECORD_STEPS_MAX: usize = 64 << 20;
/// Compressed input may expand to [`EXPANSION_FREE_BYTES`] plus so many times its size.
pub(crate) const EXPANSION_MAX: u64 = 500;
pub(crate) const EXPANSION_FREE_BYTES: u64 = 64 << 20;
