//! The commands under "Get started": run a store on one machine, and give it buckets and keys.

pub mod access_key;
pub mod apply;
pub mod bucket;
pub mod bucket_restore;
pub mod console;
pub mod mc;
pub mod server;
pub mod status;
pub mod up;
