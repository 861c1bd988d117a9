//! The operator's commands for remotes. A remote is probed and encrypted in this process.
//!
//! Always holds: a remote keeps its kind and its bucket until it is removed, because completed versions are not sent again.

use super::{Error, Operator};
use access::AccountId;
use control::Error::Refused;
use control::{Directory, Edit};
use keys::remotes::{Remote, RemoteKind, RemoteOptions};
use node_replication::ReplicationLink;
use remote::replica::ProbeAnswer;
use remote::{Credentials, Endpoint, Location};
use runtime::time::{Instant, timeout_at};
use serde::Serialize;
use std::collections::BTreeMap;

const TRUSTED_BYTES_MAX: usize = 32 << 10;
/// Below this, stores close the connections as idle.
const BYTES_PER_SECOND_MIN: u64 = 100_000;
const KMS_KEYS_MAX: usize = 50;
/// AWS's limit for the id, ARN or alias of a key.
const KMS_KEY_BYTES_MAX: usize = 2048;

/// What may use a remote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteOwner {
    /// The replication rules of this account's buckets.
    Account(AccountId),
    /// The schedule of metadata backups.
    Backups,
}

/// What to store of a remote. In a change, `None` keeps the present value.
#[derive(Clone, Default, Debug)]
pub struct RemoteSettings {
    /// `https://HOST[:PORT]/BUCKET`. A new remote needs this and `credentials`.
    pub url: Option<String>,
    pub credentials: Option<Credentials>,
    /// At first `us-east-1`, or what the store names.
    pub region: Option<String>,
    /// At most 32 KiB of PEM certificates to trust. Empty text means the system's.
    pub trusted: Option<String>,
    /// At least 100,000. `Some(None)` lifts the limit.
    pub bytes_per_second: Option<Option<u64>>,
    /// A new remote may be a bucket without versioning.
    pub unversioned: bool,
}

/// What to change of a remote's [`RemoteOptions`]. `None` keeps the present value.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct RemoteOptionsChange {
    /// Only for a plain remote.
    pub no_tags: Option<bool>,
    /// Replaces all. At most 50, each of up to 2,048 visible ASCII characters.
    pub kms_keys: Option<BTreeMap<String, String>>,
}

impl RemoteOptionsChange {
    /// The options of a remote of this owner and kind after the change, or why it cannot have them.
    fn applied(&self, mut options: RemoteOptions, owner: RemoteOwner, kind: RemoteKind) -> Result<RemoteOptions, Error> {
        options.no_tags = self.no_tags.unwrap_or(options.no_tags);
        options.kms_keys = self.kms_keys.clone().unwrap_or(options.kms_keys);
        let is_key = |key: &String| (1..=KMS_KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic());
        if owner == RemoteOwner::Backups && options != RemoteOptions::default() {
            Err(invalid("--no-tags and --kms-key concern only replication, not backups"))
        } else if options.no_tags && kind == RemoteKind::Keepstone {
            Err(invalid("a Keepstone takes tags: leave out --no-tags"))
        } else if options.kms_keys.len() > KMS_KEYS_MAX || !options.kms_keys.values().all(is_key) {
            Err(invalid("a remote has at most 50 KMS keys, each of 1 to 2,048 visible ASCII characters"))
        } else if let Some(name) = options.kms_keys.keys().find(|name| !name.is_empty() && !protocol::encryption::is_key_name(name)) {
            Err(invalid(format!("{name:?} is not the name of a KMS key of this cluster: see `keepstone encryption-key list`")))
        } else {
            Ok(options)
        }
    }
}

/// What may be shown of a remote. The names of its fields are those of `--json` and of the admin API.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ListedRemote {
    /// The number of an account, or `backup`.
    pub owner: String,
    pub name: String,
    pub url: String,
    pub kind: RemoteKind,
    pub bytes_per_s: Option<u64>,
    /// The buckets whose rules name it.
    pub buckets: Vec<String>,
}

impl RemoteOwner {
    fn row_name(self, name: &str) -> String {
        match self {
            RemoteOwner::Account(account) => Remote::row_name(account, name),
            RemoteOwner::Backups => Remote::backup_row_name(name),
        }
    }
}

impl Operator {
    /// Probes a bucket, stores it as a remote, and returns its kind. [`Error::Invalid`] if the bucket cannot be reached or used. Refused
    /// if the name is taken, unless by the very same remote.
    #[runtime::boxed]
    pub async fn add_remote(
        &self,
        owner: RemoteOwner,
        name: &str,
        settings: &RemoteSettings,
        options: &RemoteOptionsChange,
        deadline: Instant,
    ) -> Result<RemoteKind, Error> {
        if !access::is_valid_name(name) {
            return Err(invalid("a remote's name has 1 to 64 letters, digits and characters of +=,.@_-"));
        }
        let (row, bytes_per_second) = (owner.row_name(name), checked_rate(owner, settings.bytes_per_second.flatten())?);
        let mut remote = self.probe_remote(owner, settings, deadline).await?;
        remote.bytes_per_second = bytes_per_second;
        let options = options.applied(RemoteOptions::default(), owner, remote.kind)?;
        let plain = |it: &Remote| (it.endpoint(&self.secret_keys).ok(), it.bucket.clone(), it.kind, it.peer, it.bytes_per_second);
        let put = |directory: &Directory, edit: &mut Edit| {
            if matches!(owner, RemoteOwner::Account(account) if directory.account(account).is_none()) {
                return Err(Refused("there is no such account".into()));
            }
            match directory.get::<Remote>(&row) {
                None => edit.put(&row, &remote),
                Some(present) if plain(&present) == plain(&remote) && RemoteOptions::of(directory, &row) == options => {}
                Some(_) => return Err(Refused(format!("the remote {name} exists: change it with `keepstone remote set`"))),
            }
            edit.put_unless_default(directory, &row, &options);
            Ok(remote.kind)
        };
        Ok(self.control.edit(deadline, put).await?)
    }

    /// Changes a remote, also one in use. Unless only the rate changes, it is probed first. [`Error::Invalid`] if it is another bucket now.
    #[runtime::boxed]
    pub async fn change_remote(
        &self,
        owner: RemoteOwner,
        name: &str,
        change: &RemoteSettings,
        options: &RemoteOptionsChange,
        deadline: Instant,
    ) -> Result<(), Error> {
        let (row, directory) = (owner.row_name(name), self.control.directory_now(deadline).await?);
        let (old, old_options) = (directory.get::<Remote>(&row).ok_or_else(|| no_remote(name))?, RemoteOptions::of(&directory, &row));
        let options = options.applied(old_options.clone(), owner, old.kind)?;
        let bytes_per_second = checked_rate(owner, change.bytes_per_second.unwrap_or(old.bytes_per_second))?;
        let mut new = match change {
            RemoteSettings { url: None, credentials: None, region: None, trusted: None, .. } => Remote::clone(&old),
            _ => self.probe_remote(owner, &self.completed(change.clone(), &old)?, deadline).await?,
        };
        // A store may have got versioning or a newer release since. Its links go on as they began.
        if new.bucket != old.bucket || (old.peer.is_some() && new.peer != old.peer) {
            return Err(invalid("this is another bucket, which lacks what was sent so far: add it as a new remote"));
        }
        (new.kind, new.peer, new.bytes_per_second) = (old.kind, old.peer, bytes_per_second);
        let put = |directory: &Directory, edit: &mut Edit| {
            let has_known_options = [&old_options, &options].contains(&&RemoteOptions::of(directory, &row));
            if !has_known_options || !directory.get::<Remote>(&row).is_some_and(|present| present == old || *present == new) {
                return Err(Refused(format!("another command has changed the remote {name}: repeat this one")));
            }
            edit.put(&row, &new);
            edit.put_unless_default(directory, &row, &options);
            Ok(())
        };
        Ok(self.control.edit(deadline, put).await?)
    }

    /// Whether a remote's store says that it is MinIO, which leaves some keys out of its listings. False if it does not answer in time.
    pub async fn is_remote_minio(&self, owner: RemoteOwner, name: &str, deadline: Instant) -> Result<bool, Error> {
        let remote = self.control.directory_now(deadline).await?.get::<Remote>(&owner.row_name(name)).ok_or_else(|| no_remote(name))?;
        let bucket = remote.open(&self.secret_keys).map_err(invalid)?;
        let answer = timeout_at(deadline, bucket.client().send(bucket.request(http::Method::HEAD, ""))).await;
        Ok(matches!(answer, Ok(Ok(head)) if head.header("server").is_some_and(|server| server.starts_with("MinIO"))))
    }

    /// The remotes of all accounts, then those for backups.
    #[runtime::boxed]
    pub async fn remotes(&self, deadline: Instant) -> Result<Vec<ListedRemote>, control::Error> {
        let (links, mut listed) = (ReplicationLink::fetch_all(&self.control, deadline).await?, Vec::new());
        for (row, remote) in self.control.directory_now(deadline).await?.all::<Remote>() {
            let (owner, name) = row.split_once('/').unwrap_or_default();
            listed.push(ListedRemote {
                owner: owner.to_owned(),
                name: name.to_owned(),
                url: format!("{}/{}", remote.host, remote.bucket),
                kind: remote.kind,
                bytes_per_s: remote.bytes_per_second,
                buckets: links.iter().filter(|link| link.remote == row).map(|link| link.bucket.name.clone()).collect(),
            });
        }
        Ok(listed)
    }

    /// The same with their options.
    #[runtime::boxed]
    pub async fn remotes_with_options(&self, deadline: Instant) -> Result<Vec<(ListedRemote, RemoteOptions)>, control::Error> {
        let (remotes, directory) = (self.remotes(deadline).await?, self.control.directory_now(deadline).await?);
        let with_options = |remote: ListedRemote| {
            let options = RemoteOptions::of(&directory, &format!("{}/{}", remote.owner, remote.name));
            (remote, options)
        };
        Ok(remotes.into_iter().map(with_options).collect())
    }

    /// Forgets a remote, and leaves its objects alone. Refused while a rule or the backups name it.
    #[runtime::boxed]
    pub async fn remove_remote(&self, owner: RemoteOwner, name: &str, deadline: Instant) -> Result<(), Error> {
        let row = owner.row_name(name);
        self.control.directory_now(deadline).await?.get::<Remote>(&row).ok_or_else(|| no_remote(name))?;
        // The root group itself refuses to remove one that a rule names.
        let remove = |directory: &Directory, edit: &mut Edit| {
            if control::directory::backups::uses_remote(directory, &row) {
                return Err(Refused(format!("backups are scheduled to the remote {name}: change `keepstone backup schedule` first")));
            }
            edit.remove::<Remote>(&row);
            edit.put_unless_default(directory, &row, &RemoteOptions::default());
            Ok(())
        };
        Ok(self.control.edit(deadline, remove).await?)
    }

    /// `change`, with the values of `old` where it has none.
    fn completed(&self, mut change: RemoteSettings, old: &Remote) -> Result<RemoteSettings, Error> {
        let is_tls = change.url.get_or_insert_with(|| format!("{}/{}", old.host, old.bucket)).starts_with("https:");
        change.unversioned = old.kind == RemoteKind::Unversioned;
        match old.endpoint(&self.secret_keys) {
            Ok(Endpoint { region, credentials, trusted, .. }) => {
                change.region.get_or_insert(region);
                change.credentials.get_or_insert(credentials);
                change.trusted = change.trusted.or(trusted.filter(|_| is_tls));
            }
            Err(error) if change.credentials.is_none() => return Err(invalid(error)),
            Err(_) => {}
        }
        Ok(change)
    }

    async fn probe_remote(&self, owner: RemoteOwner, settings: &RemoteSettings, deadline: Instant) -> Result<Remote, Error> {
        let (endpoint, name) = endpoint_of(settings)?;
        let bucket = remote::Client::new(&endpoint).map_err(invalid)?.bucket(&name);
        self.check_store_secret(deadline).await?;
        let own_cluster = self.control.directory(deadline).await.map(|directory| u128::from_be_bytes(*directory.cluster()))?;
        let probed = timeout_at(deadline, fetch_traits(&bucket)).await.map_err(|_| invalid("the remote did not answer in time"))?;
        let (is_versioned, peer) = probed.map_err(|error| {
            let is_untrusted = runtime::fetch::Reason::decode(&error.to_string()) == Some(runtime::fetch::Reason::Certificate);
            let advice = if is_untrusted { "the URL and --ca-file" } else { "the URL, the keys and their rights" };
            invalid(format!("cannot read the versioning of the bucket {name}: {error}. Check {advice}"))
        })?;
        let kind = match (owner, peer) {
            (RemoteOwner::Backups, Some(peer)) if peer.cluster == own_cluster => {
                return Err(invalid("the bucket is in this cluster, so its backups would be lost with the metadata: use another store"));
            }
            (RemoteOwner::Backups, _) if !is_versioned => RemoteKind::Unversioned,
            _ if !is_versioned && settings.unversioned => RemoteKind::Unversioned,
            _ if !is_versioned => {
                let harm = "so an overwrite or a delete marker would destroy its copy";
                return Err(invalid(format!("the bucket {name} has no versioning, {harm}: enable it, or accept that with --unversioned")));
            }
            (RemoteOwner::Account(_), Some(peer)) if !peer.accepted => {
                let command = format!("keepstone replication accept {name} --access-key {}", endpoint.credentials.access_key);
                return Err(invalid(format!("the bucket takes no replicas from this key: run `{command}` in its cluster")));
            }
            (_, Some(_)) => RemoteKind::Keepstone,
            (_, None) => RemoteKind::Plain,
        };
        let mut remote = Remote::new(&Endpoint { region: bucket.client().region(), ..endpoint }, &name, kind, &self.secret_keys);
        remote.peer = peer.map(|peer| (peer.cluster, peer.bucket));
        Ok(remote)
    }
}

/// Whether versioning is enabled, and what the bucket says if it is a Keepstone's.
async fn fetch_traits(bucket: &remote::Bucket) -> Result<(bool, Option<ProbeAnswer>), remote::Error> {
    let is_versioned = match bucket.is_versioned().await {
        // The store has no versioning at all. A listing shows whether bucket and keys are right.
        Err(error) if error.status() == Some(501) => return bucket.objects("").next().await.map(|_| (false, None)),
        other => other?,
    };
    match remote::replica::probe(bucket).await {
        // Some stores refuse a header that they do not know.
        Err(error) if matches!(error.status(), Some(400 | 501)) && !error.is_transient() => Ok((is_versioned, None)),
        other => Ok((is_versioned, other?)),
    }
}

/// With the name of the bucket.
fn endpoint_of(settings: &RemoteSettings) -> Result<(Endpoint, String), Error> {
    let Location { origin, bucket, prefix } = Location::parse(settings.url.as_deref().unwrap_or_default()).map_err(invalid)?;
    let bucket = bucket.filter(|_| prefix.is_empty()).ok_or_else(|| invalid("the URL must end with a bucket: https://HOST/BUCKET"))?;
    let credentials = settings.credentials.clone().ok_or_else(|| invalid("a remote needs a key pair: give --credentials-file"))?;
    let trusted = settings.trusted.clone().filter(|pem| !pem.is_empty());
    if trusted.as_ref().is_some_and(|pem| pem.len() > TRUSTED_BYTES_MAX || !origin.starts_with("https:")) {
        return Err(invalid("certificates must be at most 32 KiB of PEM, and need an https URL"));
    }
    Ok((Endpoint { url: origin, region: settings.region.clone().unwrap_or_else(|| "us-east-1".into()), credentials, trusted }, bucket))
}

fn checked_rate(owner: RemoteOwner, bytes_per_second: Option<u64>) -> Result<Option<u64>, Error> {
    match bytes_per_second {
        Some(_) if owner == RemoteOwner::Backups => Err(invalid("a rate limits only replication, not backups")),
        Some(..BYTES_PER_SECOND_MIN) => Err(invalid("the rate must be at least 100kB; `keepstone replication pause` stops a link")),
        rate => Ok(rate),
    }
}

fn invalid(reason: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("{reason}. Nothing was changed"))
}

fn no_remote(name: &str) -> Error {
    Error::NotFound(format!("there is no remote {name:?} of this owner: see `keepstone remote list`, and give --account or --backup"))
}
