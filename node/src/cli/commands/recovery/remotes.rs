//! `keepstone remote`: the buckets in other stores that replicas and backups go to.

use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::maximum::{self, Maximum};
use crate::cli::flags::remote_flags::RemoteFlags;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, IN_FORCE_S};
use clap::{ArgGroup, Args, Subcommand};
use keys::remotes::RemoteKind;
use node_local::units::size;
use node_operator::operator::{ListedRemote, Operator, RemoteOptionsChange, RemoteOwner, RemoteSettings};
use runtime::fetch::Url;
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Subcommand)]
pub(crate) enum RemoteCommand {
    /// Check a bucket of another store and add it. Prints the ARN by which replication rules name it
    Add {
        #[command(flatten)]
        named: NamedRemote,
        /// The bucket, at an address that every node can reach: http(s)://HOST:PORT/BUCKET
        #[arg(requires = "credentials_file")]
        url: String,
        #[command(flatten)]
        connection: ConnectionFlags,
        /// Accept a bucket without versioning, where an overwrite or a delete marker destroys the copy
        #[arg(long)]
        unversioned: bool,
    },
    /// Change the keys, address, rate or options of a remote, also while it is in use
    #[command(group(
        ArgGroup::new("change")
            .required(true)
            .multiple(true)
            .args(["url", "credentials_file", "ca_file", "system_ca", "remote_region", "rate"])
            .args(["no_tags", "tags", "kms_key"])
    ))]
    Set {
        #[command(flatten)]
        named: NamedRemote,
        /// A new address of the same bucket
        #[arg(long)]
        url: Option<String>,
        #[command(flatten)]
        connection: ConnectionFlags,
        /// Trust the system's certificates again
        #[arg(long, conflicts_with = "ca_file")]
        system_ca: bool,
        /// Send tags again
        #[arg(long, conflicts_with = "no_tags")]
        tags: bool,
    },
    /// List the remotes, and the buckets that replicate to them
    List(ListFlags),
    /// Remove a remote that nothing uses. Its objects stay
    Remove {
        #[command(flatten)]
        named: NamedRemote,
    },
}

#[derive(Args)]
pub(crate) struct NamedRemote {
    #[command(flatten)]
    store: StoreFlags,
    /// Up to 64 letters, digits and characters of +=,.@_-
    name: String,
    /// The account, by name or number. Default: the first account
    #[arg(long)]
    account: Option<String>,
    /// The remote is for metadata backups. No bucket can replicate to it
    #[arg(long, conflicts_with = "account")]
    backup: bool,
}

#[derive(Args)]
pub(crate) struct ConnectionFlags {
    #[command(flatten)]
    access: RemoteFlags,
    /// Maximum bytes per second that each bucket replicates to it, such as 50MB, or `none`
    #[arg(long, value_name = "SIZE", value_parser = Maximum::bytes)]
    rate: Option<Maximum>,
    /// Send no tags, for a store that refuses them
    #[arg(long)]
    no_tags: bool,
    /// The remote's KMS key (id, ARN or alias/NAME) for objects that the key NAME encrypts here. Without NAME=, it is for all other keys.
    /// May be repeated. `none`: keys have the same names on both sides
    #[arg(long, value_name = "[NAME=]KEY")]
    kms_key: Vec<String>,
}

pub(crate) async fn run(command: RemoteCommand) -> Result<(), Failure> {
    match command {
        RemoteCommand::Add { named, url, connection, unversioned } => {
            let settings = RemoteSettings { unversioned, ..connection.settings(Some(url))? };
            let options = connection.options()?;
            let ((operator, owner), name) = (named.connect().await?, &named.name);
            let kind = operator.add_remote(owner, name, &settings, &options, now() + ANSWER_WAIT).await?;
            if named.backup {
                outln!("remote {name} is added: use it with `keepstone backup schedule --to {name}`");
            } else {
                outln!("arn:aws:s3:::{name}");
                errln!("The remote is {}. Name this ARN as the destination of a replication rule.", describe(kind));
                if kind != RemoteKind::Keepstone && operator.is_remote_minio(owner, name, now() + ANSWER_WAIT).await.unwrap_or(false) {
                    errln!(
                        "warning: MinIO does not list `a/b` while `a` is a key too, even a deleted one, and it renames `/a` to `a`. \
                         No import brings such objects back. `keepstone replication verify` names them as unlisted"
                    );
                }
            }
        }
        RemoteCommand::Set { named, url, connection, system_ca, tags } => {
            let (mut settings, mut options) = (connection.settings(url)?, connection.options()?);
            options.no_tags = options.no_tags.or(tags.then_some(false));
            settings.trusted = settings.trusted.or(system_ca.then(String::new));
            let (operator, owner) = named.connect().await?;
            operator.change_remote(owner, &named.name, &settings, &options, now() + ANSWER_WAIT).await?;
            outln!("remote {} is changed; all nodes know within {IN_FORCE_S} s", named.name);
            if settings.url.is_some() && !named.backup {
                errln!("Completed versions are not sent again. `keepstone replication verify` shows whether the new address has them.");
            }
            if options != RemoteOptionsChange::default() {
                errln!("This applies to what is sent from now on. `keepstone replication resume` tries failed versions again at once.");
            }
        }
        RemoteCommand::List(flags) => {
            let remotes = flags.store.connect()?.remotes_with_options(now() + ANSWER_WAIT).await?.into_iter();
            let rows = remotes.map(|(remote, options)| RemoteRow { remote, no_tags: options.no_tags, kms_keys: options.kms_keys });
            flags.print(&Vec::from_iter(rows));
        }
        RemoteCommand::Remove { named } => {
            let (operator, owner) = named.connect().await?;
            operator.remove_remote(owner, &named.name, now() + ANSWER_WAIT).await?;
            outln!("remote {} is removed", named.name);
        }
    }
    Ok(())
}

impl NamedRemote {
    async fn connect(&self) -> Result<(Operator, RemoteOwner), Failure> {
        let (operator, account) = self.store.connect_to_account(self.account.as_deref()).await?;
        Ok((operator, if self.backup { RemoteOwner::Backups } else { RemoteOwner::Account(account) }))
    }
}

impl ConnectionFlags {
    fn options(&self) -> Result<RemoteOptionsChange, String> {
        let mut keys = BTreeMap::new();
        for given in self.kms_key.iter().filter(|_| self.kms_key != ["none"]) {
            let (name, key) = given.split_once('=').unwrap_or(("", given.as_str()));
            if given == "none" || keys.insert(name.to_owned(), key.to_owned()).is_some() {
                return Err(format!("--kms-key {given} contradicts another --kms-key: give one for each NAME, and at most one without"));
            }
        }
        let mut options = RemoteOptionsChange::default();
        (options.no_tags, options.kms_keys) = (self.no_tags.then_some(true), (!self.kms_key.is_empty()).then_some(keys));
        Ok(options)
    }

    fn settings(&self, url: Option<String>) -> Result<RemoteSettings, Failure> {
        let bytes_per_second = self.rate.map(|rate| maximum::changed(Some(rate), None));
        let settings = RemoteSettings { url, bytes_per_second, ..self.access.settings()? };
        if settings.url.as_deref().and_then(|url| Url::parse(url).ok()).is_some_and(|url| !url.is_tls() && !url.is_loopback()) {
            errln!("warning: without https, replicas can be read on the network, and encrypted objects are not replicated");
        }
        if settings.credentials.as_ref().is_some_and(|credentials| credentials.session_token.is_some()) {
            errln!("warning: these credentials are temporary. Nothing is sent after they expire, until `keepstone remote set` renews them");
        }
        Ok(settings)
    }
}

#[derive(Serialize)]
struct RemoteRow {
    #[serde(flatten)]
    remote: ListedRemote,
    no_tags: bool,
    kms_keys: BTreeMap<String, String>,
}

impl Listed for RemoteRow {
    const KEY: &'static str = "remotes";
    const HEADER: &'static [&'static str] = &["NAME", "URL", "KIND", "FOR", "USED BY", "OPTIONS"];
    const NONE: &'static str = "There are no remotes.";

    fn cells(&self) -> Vec<String> {
        let ListedRemote { owner, name, url, kind, bytes_per_s, buckets } = &self.remote;
        let owner = if owner == "backup" { "backups".to_owned() } else { format!("account {owner}") };
        let rate = bytes_per_s.map(|rate| format!("at most {}/s", size(rate)));
        let keys = self.kms_keys.iter().map(|(name, key)| format!("KMS key {name}{}{key}", if name.is_empty() { "" } else { "=" }));
        let options: Vec<String> = rate.into_iter().chain(self.no_tags.then(|| "no tags".to_owned())).chain(keys).collect();
        vec![name.clone(), url.clone(), describe(*kind).to_owned(), owner, buckets.join(" "), options.join(", ")]
    }
}

fn describe(kind: RemoteKind) -> &'static str {
    match kind {
        RemoteKind::Keepstone => "a Keepstone bucket",
        RemoteKind::Plain => "a plain S3 bucket",
        RemoteKind::Unversioned => "a bucket without versioning",
    }
}
