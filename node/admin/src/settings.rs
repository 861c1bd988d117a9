//! Where the admin port listens.
//!
//! Always holds: tokens cross a network unencrypted only if the operator has asked for that.

use crate::command_call::CommandCall;
use node_local::config::{ADMIN, AdminSection, MetricsAddress};
use runtime::net::TcpListener;
use runtime::sync::Sender;
use runtime::tls::Acceptor;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// What a node's admin port needs.
pub struct Settings {
    section: AdminSection,
    /// The numbers of this node's other ports, which may be opened after this one.
    reserved_ports: Vec<u16>,
    /// A further address, at which the port serves only health checks and a [notice](crate::notice).
    pub(crate) notice_ip: Option<IpAddr>,
    pub(crate) tls: Option<Acceptor>,
    pub(crate) s3_url: Option<String>,
    pub(crate) s3_has_tls: bool,
    /// The access key in the node's credentials file.
    pub(crate) node_key: String,
    /// The name and password of the cluster's first operator.
    pub(crate) first_login: Option<(String, String)>,
    /// `None`: the port runs no commands.
    pub(crate) commands: Option<Sender<CommandCall>>,
    /// The flag and the path by which a command on this machine finds the node.
    pub(crate) store_flag: Option<[String; 2]>,
}

impl Settings {
    /// `s3_url` is where others reach S3, and `website` the node's website port. Beyond loopback the port uses the certificate of S3.
    /// `None` if it needs one and there is none.
    pub fn new(section: &AdminSection, s3: &gateway::Settings, s3_url: Option<String>, website: Option<SocketAddr>) -> Option<Settings> {
        Some(Settings {
            section: section.clone(),
            reserved_ports: website.into_iter().chain([s3.listen]).map(|other| other.port()).collect(),
            notice_ip: None,
            tls: if section.needs_tls() { Some(s3.tls.clone()?) } else { None },
            s3_url,
            s3_has_tls: s3.tls.is_some(),
            node_key: s3.access_key.clone(),
            first_login: None,
            commands: None,
            store_flag: None,
        })
    }

    /// Has the node create this operator, with the scope admin, unless the cluster has had its first one.
    #[must_use]
    pub fn with_first_login(self, name: String, password: String) -> Settings {
        Settings { first_login: Some((name, password)), ..self }
    }

    /// The port also takes the commands of `keepstone --endpoint`, and hands them to `commands`.
    #[must_use]
    pub fn with_commands(self, commands: Sender<CommandCall>) -> Settings {
        Settings { commands: Some(commands), ..self }
    }

    /// The console adds `flag` and `path` to the commands that it shows, unless the path is no text.
    #[must_use]
    pub fn with_store_flag(self, flag: &str, path: &Path) -> Settings {
        // The operator's shell need not be in the node's working folder.
        let path = std::path::absolute(path).ok().and_then(|path| path.into_os_string().into_string().ok());
        Settings { store_flag: path.map(|path| [flag.to_owned(), path]), ..self }
    }

    /// For a port on 127.0.0.1: it listens at `notice_ip` too, if it can. There it answers MinIO's health checks, and shows a page that
    /// says how to open the console.
    #[must_use]
    pub fn with_notice_at(self, notice_ip: Option<IpAddr>) -> Settings {
        Settings { notice_ip, ..self }
    }

    /// The listeners and the console's URL; `None` if the port is off. Neither the default address nor that of the notice fails a start.
    pub(crate) async fn listen(&self) -> Result<Option<(Vec<TcpListener>, String)>, (SocketAddr, io::Error)> {
        let Some((listener, address)) = self.listen_for_console().await? else { return Ok(None) };
        let listeners = match self.notice_ip {
            Some(ip) => self.listen_for_notice(listener, address, ip).await.map_err(|error| (address, error))?,
            None => vec![listener],
        };
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let host = if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() };
        Ok(Some((listeners, self.section.public_url.clone().unwrap_or_else(|| format!("{scheme}://{host}")))))
    }

    async fn listen_for_console(&self) -> Result<Option<(TcpListener, SocketAddr)>, (SocketAddr, io::Error)> {
        match self.section.listen {
            MetricsAddress::Nowhere => Ok(None),
            MetricsAddress::Address(address) => bind(address).await.map(Some).map_err(|error| (address, error)),
            MetricsAddress::Usual => {
                if !self.reserved_ports.contains(&ADMIN.port())
                    && let Ok(bound) = bind(ADMIN).await
                {
                    return Ok(Some(bound));
                }
                tracing::info!(address = %ADMIN, "the default admin address is taken; using a free port");
                let bound = bind(SocketAddr::new(ADMIN.ip(), 0)).await;
                Ok(bound.inspect_err(|error| tracing::warn!(%error, "no console and no admin API: cannot listen on loopback")).ok())
            }
        }
    }

    /// The listeners that cover both `console_address`, where `console` listens already, and the same port of `ip`.
    async fn listen_for_notice(&self, console: TcpListener, console_address: SocketAddr, ip: IpAddr) -> io::Result<Vec<TcpListener>> {
        let address = SocketAddr::new(ip, console_address.port());
        let warn = |reason: &str| {
            tracing::warn!(
                "cannot listen on {address} ({reason}), so only {console_address} answers health checks on the console's port. To change \
                 that, give --console-address another address"
            );
        };
        if self.reserved_ports.contains(&address.port()) {
            warn("S3 or the websites have the same port");
            return Ok(vec![console]);
        }
        match TcpListener::bind(address).await {
            Ok(listener) => Ok(vec![console, listener]),
            // All interfaces include loopback, so the console's own listener is in the way. One listener must then serve both.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && ip.to_canonical().is_unspecified() => {
                drop(console);
                match TcpListener::bind(address).await {
                    Ok(listener) => Ok(vec![listener]),
                    Err(error) => {
                        warn(&error.to_string());
                        Ok(vec![TcpListener::bind(console_address).await?])
                    }
                }
            }
            Err(error) => {
                warn(&error.to_string());
                Ok(vec![console])
            }
        }
    }
}

/// A listener and its address, which has the chosen port if `address` has port 0.
async fn bind(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(address).await?;
    let bound = listener.local_addr()?;
    Ok((listener, bound))
}
