//! [`Store`]: one process with six drive folders, for the cells that measure ours, the base and MinIO alike.

use std::path::Path;

use crate::minio::Minio;
use crate::servers::{self, Server};

#[derive(Clone, Copy)]
pub(crate) enum Store<'a> {
    /// With the path of its binary.
    Ours(&'a Path),
    Base(&'a Path),
    Minio(&'a Minio),
}

impl Store<'_> {
    /// Start it in a fresh `folder`.
    pub(crate) async fn start(self, folder: &Path) -> Result<Server, String> {
        match self {
            Store::Ours(binary) | Store::Base(binary) => servers::keepstone_without_status(binary, folder).await,
            Store::Minio(minio) => minio.start_six_drives(folder).await,
        }
    }

    /// The name of its result for the cell `name`.
    pub(crate) fn label(self, name: &str) -> String {
        match self {
            Store::Ours(_) => name.to_owned(),
            Store::Base(_) => format!("base: {name}"),
            Store::Minio(minio) => format!("{}: {name}", minio.name),
        }
    }
}
