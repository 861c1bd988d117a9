//! Imports from the drives of a stopped MinIO. It copies and compares as an import from another store does.
//!
//! A *survey* reads all metadata first, and names what cannot be brought. A [`Conversion`] then fills a new store that does not serve
//! yet, and a [`VolumeImport`] fills a store that does. [`StoredBucket`] compares single keys later.
//!
//! Always holds:
//! - The drives are only read.
//! - Each version is in the store afterwards, or a finding names it or its key.
//! - Memory does not grow with the number of keys.

mod batches;
mod command;
mod conversion;
mod finding;
mod key;
mod progress;
mod row;
mod settings;
mod source;
mod stored;
mod survey;
mod users;

pub use command::VolumeImport;
pub use conversion::{Conversion, ConversionError};
pub use finding::{LossList, Severity, VolumeDigest, VolumeFinding};
pub use progress::{VolumeEvent, VolumeObserver, VolumeProgress, VolumeStage};
pub use row::ConversionState;
pub use source::VolumeSource;
pub use stored::StoredBucket;
pub(crate) use stored::fetch_recoveries;
pub use survey::VolumeSurvey;
