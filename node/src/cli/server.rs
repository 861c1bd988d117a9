//! `keepstone server`: `up` in the words of MinIO's command line and variables.
//!
//! Always holds: MinIO's data, and a variable that asks for protection, stop it before it has written anything.

mod environment;
mod folders;

use crate::cli::data_folder::layout::{Layout, has_identity};
use crate::cli::up::{self, ServeFlags, Store};
use crate::cli::{Failure, data_folder, files, leniency, run_as, variables};
use environment::Environment;
use node::config::{self, AdminSection, MetricsAddress};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

const PORT: u16 = 9000;

/// Run a store in place of `minio server`, with its command line and variables
///
/// It is `keepstone up` with one drive in each folder. It accepts signatures for any region unless one is set, and buckets without CORS
/// rules allow any origin. The keys are MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. It cannot read MinIO's files: see `keepstone import`
#[derive(clap::Args)]
pub struct Server {
    /// The folders, such as /data or /mnt/disk{1...4}. Other commands take the first as --data. Default: $MINIO_VOLUMES or
    /// $KEEPSTONE_UP_DATA
    #[arg(value_name = "DIR")]
    folders: Vec<String>,
    /// Address of the S3 endpoint. Default: :9000, on all interfaces
    #[arg(long = "address", alias = "listen", value_name = "ADDRESS:PORT", value_parser = config::listen_address)]
    listen: Option<SocketAddr>,
    /// Address of the console and the admin API, or `off`. Without TLS or --admin-plain it stays on loopback. Default: 127.0.0.1:9280
    #[arg(long = "console-address", alias = "admin", value_name = "ADDRESS:PORT", value_parser = config::metrics_at)]
    admin: Option<MetricsAddress>,
    /// Serve the console without TLS even if other machines can reach it, such as behind a proxy
    #[arg(long)]
    admin_plain: bool,
    /// Serve HTTPS with public.crt and private.key from this folder. Default: ~/.minio/certs, if it has them
    #[arg(long, short = 'S', value_name = "DIR", conflicts_with_all = ["tls", "tls_certificate"])]
    certs_dir: Option<PathBuf>,
    /// Print no banner. Warnings, and the announcement of a new store, remain
    #[arg(long)]
    quiet: bool,
    #[command(flatten)]
    flags: ServeFlags,
}

/// Serves until a signal asks the process to stop.
pub async fn run(mut server: Server) -> Result<(), Failure> {
    let mut environment = Environment::of_process();
    let volumes = environment.take(&["MINIO_VOLUMES"], |text| Ok(text.split_whitespace().map(str::to_owned).collect::<Vec<_>>()))?;
    if server.folders.is_empty() {
        server.folders = volumes.unwrap_or_else(|| Vec::from_iter(variables::get(variables::DATA)));
    }
    let folders = folders::expand(&server.folders)?;
    folders.iter().try_for_each(|folder| folders::check(folder))?;
    let data = folders[0].clone();
    server.adopt(&mut environment)?;
    server.find_certificate();
    environment.judge_rest(folders.len(), server.flags.tls.is_on())?;
    server.settle_region(&data);
    let (admin, mut declaration) = (server.admin_section(), server.flags.declaration()?);
    let (is_new, empty_folders) = (!folders.iter().any(|folder| has_identity(folder)), folders::find_empty(&folders));

    run_as::leave_root(&folders, folders::is_of_store)?;
    declaration.add_buckets(folders::first_buckets(&data, is_new.then_some(&empty_folders[..]))?);
    let (listen, layout) = (server.listen.unwrap_or((Ipv4Addr::UNSPECIFIED, PORT).into()), Layout::Spread(folders[1..].to_vec()));
    let mut running = Store { data: data.clone(), layout, listen, admin, declaration, flags: server.flags }.start().await?;
    folders::finish_buckets(&data, &empty_folders, running.node.placement()).await?;
    if server.quiet {
        running.banner = up::warnings(&running.banner);
    }
    up::serve(running).await
}

impl Server {
    /// Takes from MinIO's variables what Keepstone's own flags and variables leave open.
    fn adopt(&mut self, environment: &mut Environment) -> Result<(), Failure> {
        fn list(parse: fn(&str) -> Result<String, String>) -> impl Fn(&str) -> Result<Vec<String>, String> {
            move |text| text.split(',').map(parse).collect()
        }
        let flags = &mut self.flags;
        flags.keys.known = flags.keys.given()?.map_or_else(|| environment.take_keys(), |own| Ok(Some(own)))?;
        if flags.keys.known.is_none() {
            tracing::warn!("MINIO_ROOT_USER is not set, so the keys are generated ones, and not minioadmin");
        }
        let region = |text: &str| placement::root::map::check_region(text).map(|()| text.to_owned());
        environment.fill(&mut flags.region, &["MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"], region)?;
        environment.fill(&mut flags.public_url, &["MINIO_SERVER_URL"], config::origin)?;
        environment.fill(&mut self.listen, &["MINIO_ADDRESS"], config::listen_address)?;
        environment.fill(&mut self.admin, &["MINIO_CONSOLE_ADDRESS"], config::metrics_at)?;
        if environment.take(&["MINIO_BROWSER"], |text| variables::switch(text).ok_or("write on or off".to_owned()))? == Some(false) {
            self.admin = Some(MetricsAddress::Nowhere);
        }
        flags.domains.extend(environment.take(&["MINIO_DOMAIN"], list(config::domain))?.unwrap_or_default());
        flags.bucket.extend(environment.take_buckets()?);
        if flags.leniency.cors_origin.is_empty() {
            let origins = environment.take(&["MINIO_API_CORS_ALLOW_ORIGIN"], list(leniency::origin))?;
            flags.leniency.cors_origin = origins.unwrap_or_else(|| vec!["*".to_owned()]);
        }
        Ok(())
    }

    /// MinIO turns TLS on wherever it finds a certificate, so no flag need show that a set-up relies on it.
    fn find_certificate(&mut self) {
        let usual = variables::get("HOME").map(|home| Path::new(&home).join(".minio/certs"));
        let usual = usual.filter(|folder| !self.flags.tls.is_on() && may_hold_certificate(folder));
        if let Some(folder) = self.certs_dir.take().or(usual) {
            self.flags.tls.set_files(folder.join("public.crt"), folder.join("private.key"));
        }
    }

    /// MinIO's region can change. Ours cannot, but clients of the new one must work.
    fn settle_region(&mut self, data: &Path) {
        if let Some(stored) = data_folder::region_of(data)
            && let Some(given) = self.flags.region.take_if(|given| *given != stored)
        {
            tracing::warn!("the store keeps the region of its first start, {stored}. It accepts {given} too, and any other");
        }
        self.flags.leniency.any_region |= self.flags.region.is_none();
    }

    fn admin_section(&self) -> AdminSection {
        let section = AdminSection { listen: self.admin.unwrap_or_default(), plain: self.admin_plain, public_url: None };
        match section.listen {
            MetricsAddress::Address(address) if section.needs_tls() && !self.flags.tls.is_on() => {
                tracing::warn!(
                    "the console stays on loopback, because its passwords would cross the network unencrypted. To reach it \
                     from outside this machine or container, add --tls or --admin-plain"
                );
                AdminSection { listen: MetricsAddress::Address((Ipv4Addr::LOCALHOST, address.port()).into()), ..section }
            }
            _ => section,
        }
    }
}

/// A folder that cannot be searched counts: the start then fails on the certificate, and does not serve without it.
fn may_hold_certificate(folder: &Path) -> bool {
    folder.join("public.crt").try_exists().unwrap_or_else(|_| files::exists(folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certificate_that_is_certainly_absent_leaves_tls_off() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!may_hold_certificate(folder.path()));
        // A loop of links fails for root too.
        std::os::unix::fs::symlink("public.crt", folder.path().join("public.crt")).unwrap();
        assert!(may_hold_certificate(folder.path()));
    }
}
