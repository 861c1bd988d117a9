//! The commands under "Get started": run a store on one machine, and give it buckets and keys.

pub(crate) mod access_key;
pub(crate) mod apply;
pub(crate) mod bucket;
pub(crate) mod bucket_restore;
pub(crate) mod console;
pub(crate) mod mc;
pub(crate) mod server;
pub(crate) mod status;
pub(crate) mod up;
