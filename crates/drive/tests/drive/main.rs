//! The integration tests, in one binary.

mod in_memory;
mod ten_million_blobs;
