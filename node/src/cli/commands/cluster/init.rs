//! `keepstone init`: makes the secrets, files and drives of a new cluster's first machine.

use crate::cli::flags::mirror_flags::MirrorFlags;
use crate::cli::startup::setup::{self, CLUSTER_FILE, CLUSTER_SECRET, CREDENTIALS, STORE_SECRET, SetupFlags, quoted};
use crate::cli::startup::{first_login, wide_scheme};
use crate::cli::{Failure, files, startup};
use control::Bootstrap;
use control::policy::stand_in::StandIns;
use node_health::survival::Survival;
use node_health::tolerance::Tolerance;
use node_local::config::{self, ClusterFile, Repair};
use node_local::plural::count;
use node_local::{drives, settings};
use protocol::{ClusterId, ClusterMap, GroupId, Scheme};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

const COMMAND: &str = "init";
const SSD_ADVICE: &str =
    "if these are hard disks, give the metadata SSDs as the store grows: see `--holds` in `keepstone drive add --help`";

/// Set up the first machine of a NEW cluster. It creates secrets and configuration files, and formats the drives
///
/// Then start it with `keepstone node`. Further machines use `keepstone node join`. Repeating the command changes nothing
#[derive(clap::Args)]
pub(crate) struct Init {
    /// Empty folders, each on a disk of its own
    #[arg(value_name = "FOLDER", required = true)]
    folders: Vec<PathBuf>,
    /// This machine's availability zone
    #[arg(long, default_value = "a", value_name = "NAME", value_parser = crate::cli::flags::label::parse)]
    zone: String,
    /// How objects are stored: `rs(k,m)` is k data and m parity shards, `replicas(n)` is n copies. Default: rs(6,3) on ten or more
    /// separate disks, rs(4,2) with six drives or more, rs(2,2) with four or five, else a copy on each drive
    #[arg(long)]
    scheme: Option<Scheme>,
    /// Region that clients must sign for. It cannot change
    #[arg(long, default_value_t = config::default_region())]
    region: String,
    /// The number of metadata partitions at the start. They split by themselves. Give 16 if the cluster will have 12 machines or more
    #[arg(long, default_value_t = 4, value_name = "NUMBER")]
    partitions: u16,
    #[command(flatten)]
    setup: SetupFlags,
}

pub(crate) fn run(init: &Init) -> Result<(), Failure> {
    let setup = &init.setup;
    if setup.report_if_done(&init.folders)? {
        return Ok(());
    }
    let folders = setup.check(COMMAND, &init.folders)?;
    let cluster_file = setup.beside(CLUSTER_FILE);
    // An interrupted run may have formatted drives under its id.
    let id = if files::exists(&cluster_file) {
        settings::cluster_id(&files::read_toml::<ClusterFile>(&cluster_file)?.id)?
    } else {
        setup::check_empty(&folders)?;
        ClusterId(node_server::start::joining::new_nonce())
    };
    let (text, bootstrap) = init.cluster(id, false).or_else(|_| init.cluster(id, true))?;
    if !setup.dry_run {
        let _locked = setup.begin(COMMAND, &folders)?;
        files::write_durably(&cluster_file, &text, 0o644)?;
        drives::bootstrap(id, folders.node, &startup::open_folders(folders.node, &folders.listed))?;
        for name in [CLUSTER_SECRET, STORE_SECRET] {
            files::write_secret(&setup.beside(name), &format!("{}\n", files::new_cluster_secret()))?;
        }
        files::write_secret(&setup.beside(CREDENTIALS), &files::new_credentials())?;
        first_login::make(&setup.beside(first_login::FILE))?;
        setup.finish(COMMAND, &folders, &Repair::default(), &BTreeMap::new(), &Default::default())?;
    }
    for warning in folders.disk_warnings() {
        errln!("keepstone: {warning}");
    }
    init.report(&bootstrap);
    Ok(())
}

#[derive(Serialize)]
struct InitAnswer {
    changed: bool,
    /// `None` in a dry run.
    cluster: Option<String>,
    node: u64,
    scheme: String,
    survives: SurvivedDomains,
    survival: Survival,
    first_login_file: Option<String>,
}

#[derive(Serialize)]
struct SurvivedDomains {
    reads: Option<String>,
    writes: Option<String>,
}

impl Init {
    /// The cluster file, and what a node will read from it.
    fn cluster(&self, cluster: ClusterId, best_effort: bool) -> Result<(String, Bootstrap), Failure> {
        let drives = self.folders.len();
        let scheme = self.scheme.or_else(|| wide_scheme::for_folders(&self.folders)).unwrap_or(startup::default_scheme(drives));
        let (map, partitions) =
            (ClusterMap { cluster, version: 1, nodes: Vec::new() }, (1..=self.partitions.into()).map(GroupId).collect());
        let rack = self.setup.rack.as_ref().map_or(String::new(), |rack| format!("rack = {}\n", quoted(rack)));
        let node = format!(
            "\n[[node]]\nid = 1\nzone = {}\n{rack}address = {}\ndrives = {drives}",
            quoted(&self.zone),
            quoted(&self.setup.address)
        );
        let text =
            setup::cluster_text(&Bootstrap { map, partitions, scheme, best_effort, region: self.region.clone() }, StandIns::Any, &node);
        let bootstrap = settings::bootstrap(&config::parse(CLUSTER_FILE.as_ref(), &text)?)?;
        Ok((text, bootstrap))
    }

    fn report(&self, bootstrap: &Bootstrap) {
        let (setup, scheme, cluster) = (&self.setup, bootstrap.scheme, bootstrap.map.cluster.to_string());
        let tolerance = Tolerance::at_bootstrap(bootstrap, StandIns::Any);
        let survival = Survival::at_bootstrap(bootstrap);
        let mut protection =
            format!("with {scheme} on {}, {survival}\n{tolerance}\n{SSD_ADVICE}", count(self.folders.len() as u64, "drive"));
        if survival.needs_failover {
            protection += &format!("\n{}", MirrorFlags::founding_advice("`single_copy_writes = true` in the node's file"));
        }
        let text = if setup.dry_run {
            format!("{protection}\nnothing was changed; without --dry-run, {} is written", setup.node_file().display())
        } else {
            format!(
                "this machine is node 1 of the new cluster {cluster}\n{protection}\nthe S3 keys are in {}\n\
                 the console's operator is {}\n\
                 keep a copy of {} on another machine: encrypted objects and access keys need it\nstart the node with: {}",
                setup.beside(CREDENTIALS).display(),
                first_login::describe(&setup.beside(first_login::FILE)),
                setup.beside(STORE_SECRET).display(),
                setup.start_command()
            )
        };
        let [reads, writes] = [tolerance.reads, tolerance.writes].map(|domain| domain.map(|domain| domain.to_string()));
        let (changed, scheme) = (!setup.dry_run, scheme.to_string());
        let cluster = changed.then_some(cluster);
        let survives = SurvivedDomains { reads, writes };
        let first_login_file = changed.then(|| setup.beside(first_login::FILE).display().to_string());
        setup.report(&text, &InitAnswer { changed, cluster, node: 1, scheme, survives, survival, first_login_file });
    }
}
