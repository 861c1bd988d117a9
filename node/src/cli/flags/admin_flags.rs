//! The admin port of `up`, `init` and `node join`.

use node_local::config::{self, AdminSection, MetricsAddress};

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args, Debug, Clone)]
pub(crate) struct AdminFlags {
    /// Address of the console and the admin API, or `off`. Default: 127.0.0.1:9280, or a free port if that is taken
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = config::metrics_at)]
    admin: Option<MetricsAddress>,
    /// Serve the console without TLS even if other machines can reach it, such as behind a proxy
    #[arg(long, requires = "admin")]
    admin_plain: bool,
}

/// The start of the error for an exposed port without a certificate.
pub(crate) const NEEDS_TLS: &str = "other machines could reach the admin port, and read its tokens on the network";

impl AdminFlags {
    /// As the node's file would say it.
    pub(crate) fn section(&self) -> AdminSection {
        AdminSection { listen: self.admin.unwrap_or_default(), plain: self.admin_plain, public_url: None }
    }

    /// The lines under `[admin]` in a node's file.
    pub(crate) fn text(&self) -> String {
        match self.admin.unwrap_or_default() {
            MetricsAddress::Usual => format!("# listen = \"{}\"", config::ADMIN),
            MetricsAddress::Address(address) => format!("listen = \"{address}\"\nplain = {}", self.admin_plain),
            MetricsAddress::Nowhere => "listen = \"off\"".to_owned(),
        }
    }
}
