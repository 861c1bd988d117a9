//! Where the admin port listens.
//!
//! Always holds: tokens cross a network unencrypted only if the operator has asked for that.

use crate::command_call::CommandCall;
use node_local::config::{ADMIN, AdminSection, MetricsAddress};
use runtime::net::TcpListener;
use runtime::sync::Sender;
use runtime::tls::Acceptor;
use std::io;
use std::net::SocketAddr;

/// What a node's admin port needs.
pub struct Settings {
    section: AdminSection,
    /// Another port of this node has the number of the default one.
    is_default_reserved: bool,
    pub(crate) tls: Option<Acceptor>,
    pub(crate) s3_url: Option<String>,
    pub(crate) s3_has_tls: bool,
    /// The access key in the node's credentials file.
    pub(crate) node_key: String,
    /// The name and password of the cluster's first operator.
    pub(crate) first_login: Option<(String, String)>,
    /// `None`: the port runs no commands.
    pub(crate) commands: Option<Sender<CommandCall>>,
}

impl Settings {
    /// `s3_url` is where others reach S3, and `website` the node's website port. Beyond loopback the port uses the certificate of S3.
    /// `None` if it needs one and there is none.
    pub fn new(section: &AdminSection, s3: &gateway::Settings, s3_url: Option<String>, website: Option<SocketAddr>) -> Option<Settings> {
        Some(Settings {
            section: section.clone(),
            is_default_reserved: website.into_iter().chain([s3.listen]).any(|other| other.port() == ADMIN.port()),
            tls: if section.needs_tls() { Some(s3.tls.clone()?) } else { None },
            s3_url,
            s3_has_tls: s3.tls.is_some(),
            node_key: s3.access_key.clone(),
            first_login: None,
            commands: None,
        })
    }

    /// Has the node create this operator, with the scope admin, unless the cluster has had its first one.
    #[must_use]
    pub fn with_first_login(self, name: String, password: String) -> Settings {
        Settings { first_login: Some((name, password)), ..self }
    }

    /// The port also takes the commands of `keepstone --endpoint`, and hands them to `commands`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_commands(self, commands: Sender<CommandCall>) -> Settings {
        Settings { commands: Some(commands), ..self }
    }

    /// The listener and its URL; `None` if the port is off. The default address never fails a start.
    pub(crate) async fn listen(&self) -> Result<Option<(TcpListener, String)>, (SocketAddr, io::Error)> {
        match self.section.listen {
            MetricsAddress::Nowhere => Ok(None),
            MetricsAddress::Address(address) => self.bind(address).await.map(Some).map_err(|error| (address, error)),
            MetricsAddress::Usual => {
                if !self.is_default_reserved
                    && let Ok(bound) = self.bind(ADMIN).await
                {
                    return Ok(Some(bound));
                }
                tracing::info!(address = %ADMIN, "the default admin address is taken; using a free port");
                let bound = self.bind(SocketAddr::new(ADMIN.ip(), 0)).await;
                Ok(bound.inspect_err(|error| tracing::warn!(%error, "no console and no admin API: cannot listen on loopback")).ok())
            }
        }
    }

    async fn bind(&self, address: SocketAddr) -> io::Result<(TcpListener, String)> {
        let listener = TcpListener::bind(address).await?;
        let (scheme, bound) = (if self.tls.is_some() { "https" } else { "http" }, listener.local_addr()?);
        let host = if bound.ip().is_unspecified() { format!("localhost:{}", bound.port()) } else { bound.to_string() };
        Ok((listener, self.section.public_url.clone().unwrap_or_else(|| format!("{scheme}://{host}"))))
    }
}
