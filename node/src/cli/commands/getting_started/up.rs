//! `keepstone up`: one process with every role on drive folders of one machine. `keepstone server` starts the same [`Store`].

mod banner;
mod folder_watch;
mod key_flags;
mod serve_flags;
mod store;
mod tls_flags;
mod website_flags;

pub(crate) use banner::warnings;
pub(crate) use key_flags::HiddenSecret;
pub(crate) use serve_flags::ServeFlags;
pub(crate) use store::{Store, serve};

use crate::cli::flags::admin_flags::AdminFlags;
use crate::cli::flags::variables;
use crate::cli::startup::data_folder::DATA;
use crate::cli::startup::minio_drives;
use crate::cli::{Failure, files};
use clap::Args;
use node_local::store_folders::address::ADDRESS;
use node_local::store_folders::layout::{self, FOLDERS_MAX, Layout};
use std::net::SocketAddr;
use std::path::PathBuf;

/// Run a complete store on this machine, without any setup
///
/// One process serves S3 and the web console from six folders, and prints the keys to use. For real disks, see `keepstone init`.
/// Each flag has a variable, such as KEEPSTONE_UP_TLS_KEY for --tls-key; only those of the two keys have other names
#[derive(Args)]
pub(crate) struct Up {
    /// Folder for the drives, the store's secret and its first keys; created if missing
    #[arg(long, default_value = DATA, value_name = "DIR")]
    data: PathBuf,
    /// Number of drive folders of a new store. One takes the least space, but cannot repair damage. Default: 6
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=i64::from(FOLDERS_MAX)))]
    folders: Option<u16>,
    /// Address of the S3 endpoint. A port alone listens on localhost; `:PORT` listens on all interfaces
    #[arg(long, default_value = "127.0.0.1:9000", value_name = "ADDRESS:PORT", value_parser = node_local::config::listen_address)]
    listen: SocketAddr,
    #[command(flatten)]
    admin: AdminFlags,
    #[command(flatten)]
    flags: ServeFlags,
}

/// Serves until a signal asks the process to stop.
pub(crate) async fn run(Up { data, folders, listen, admin, flags }: Up) -> Result<(), Failure> {
    // Only `server` knows whether the conversion has finished, and whether MinIO has written since.
    if let Some(drive) = minio_drives::converted_drive(&data) {
        return Err(format!("this store is converted from MinIO's drives. Start it with `keepstone server {}`", drive.display()).into());
    }
    if let Some(drive) = minio_drives::find(&data) {
        tracing::warn!("this store does not show MinIO's buckets. {}", minio_drives::advice(&drive));
    }
    if !layout::has_identity(&data)
        && let Some(outer) = data.parent().filter(|outer| layout::has_identity(outer) && files::exists(&outer.join(ADDRESS)))
    {
        tracing::warn!("founding a new store inside the folder of another. To serve that one, add --data {}", outer.display());
    }
    if variables::get("MINIO_ROOT_USER").is_some() {
        tracing::warn!("`up` ignores MINIO_ROOT_USER and MinIO's other variables. `keepstone server` reads them");
    }
    let declaration = flags.declaration()?;
    serve(
        Store {
            data,
            layout: Layout::Within(folders),
            listen,
            admin: admin.section(),
            listen_flag: "--listen",
            admin_flag: "--admin",
            admin_notice_ip: None,
            declaration,
            scheme: None,
            certificate: None,
            flags,
        }
        .start()
        .await?,
    )
    .await
}
