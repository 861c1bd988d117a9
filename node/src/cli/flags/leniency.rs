//! The flags of `up` that say what a node accepts from clients although S3 would not. A node's file has them as keys under `[s3]`.

use node_local::config;

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args, Debug, Clone, Default)]
pub(crate) struct LeniencyFlags {
    /// Accept requests that are signed for any region
    #[arg(long)]
    pub any_region: bool,
    /// Let pages of these origins, or `*`, call buckets that have no CORS rules. Separate them by commas, or repeat the flag
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = config::cors_origin)]
    pub cors_origin: Vec<String>,
    /// Serve the key `/a/b` as `a/b`, as MinIO does. Give it to all nodes or none
    #[arg(long)]
    pub drop_leading_slash: bool,
    /// See [`control::settings::Behaviour::like_minio`]. Only `server` sets it.
    #[arg(skip)]
    pub like_minio: bool,
}
