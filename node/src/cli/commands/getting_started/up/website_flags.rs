//! The website port of `keepstone up`.

use clap::Args;
use node_local::config::{self, Website};
use std::net::SocketAddr;

// No doc comment: clap would show it as the description of `up`.
#[derive(Args, Debug, Clone, Default)]
pub(super) struct WebsiteFlags {
    /// Also serve buckets as static websites at this address, under BUCKET.localhost or the bucket's own name
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = config::listen_address)]
    website: Option<SocketAddr>,
    /// Also serve websites as BUCKET.DOMAIN under these domains. Separate them by commas, or repeat the flag
    #[arg(long, requires = "website", value_name = "DOMAIN", value_delimiter = ',', value_parser = config::domain)]
    pub website_domains: Vec<String>,
}

impl WebsiteFlags {
    /// As the node's file would say it. `None`: no websites are served.
    pub(super) fn section(self) -> Option<Website> {
        Some(Website { listen: self.website?, domains: self.website_domains })
    }
}
