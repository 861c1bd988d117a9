//! Parts of a gateway that tests and the simulator's drills drive alone. Product code must not use it.

pub use crate::blobs::orphans::OrphanQueue;
pub use crate::blobs::suspects::Suspects;
pub use crate::blobs::volumes::{Destination, Error as VolumeError, FailedTargets, Volumes};
pub use crate::blobs::write::WritePath;
pub use crate::buckets::lifecycle_cache::LifecycleCache;
pub use crate::memory::admission::Admission;
pub use crate::operations::part_checksums::{UploadedPart, object_checksum};
pub use crate::operations::retries::{Call, Repeats};
