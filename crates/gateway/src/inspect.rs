//! Parts of a gateway that the simulator's drills drive alone. Product code must not use it.

pub use crate::admission::{Admission, AdmittedMemory};
pub use crate::error::{of_level, of_metadata, of_placement, of_read, of_write};
pub use crate::latency::{Budget, Latency};
pub use crate::lifecycle_cache::LifecycleCache;
pub use crate::oidc::jwt::{Jwt, Rejection};
pub use crate::operations::part_checksums::{UploadedPart, object_checksum};
pub use crate::orphans::OrphanQueue;
pub use crate::read::Error as ReadError;
pub use crate::repeats::{Call, Repeats};
pub use crate::share::Share;
pub use crate::suspects::Suspects;
pub use crate::volumes::{Error as VolumeError, FailedTargets, Volumes};
pub use crate::write::Error as WriteError;
