//! `keepstone access-key`: S3 key pairs in addition to the root key, and its rotation. The library calls them identities.

mod key_file;
mod listing;

use crate::cli::commands::permissions::user;
use crate::cli::endpoint::served;
use crate::cli::flags::duration;
use crate::cli::flags::list::ListFlags;
use crate::cli::flags::ready_made::warn_of_missing_buckets;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, FIND_WAIT, Failure, IN_FORCE_S, files};
use clap::{Args, Subcommand};
use control::Error;
use control::directory::iam::KeyExpiry;
use gateway::gate::signing::format_iso;
use node_operator::answers::KeyPair;
use node_operator::import::{IamExport, IamOutcome};
use node_operator::operator::{self, IssuedKeys, Operator, RequestedOwner};
use runtime::time::now;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Subcommand)]
pub(crate) enum AccessKeyCommand {
    /// Create an access key, and print it with its secret key
    ///
    /// The secret key is printed only once, in the format of a credentials file. Without --policy, the key may read, write and delete
    /// everything in its account, unless --user names an existing user
    Create {
        #[command(flatten)]
        store: StoreFlags,
        /// A label for the key, at most 64 bytes
        #[arg(long, value_name = "NAME", default_value = "")]
        name: String,
        /// What the key is for, at most 256 bytes. `access-key describe` changes it
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// How long the key and its sessions work, such as 12h or 90d. Default: until it is removed
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        expires: Option<Duration>,
        #[command(flatten)]
        owner: OwnerFlags,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Import key pairs from another store, so that its clients keep their keys. Exits with 0 only if all of them exist afterwards
    ///
    /// The secret keys are stored encrypted under the store secret. Give each key its rights in the file, or by flags.
    /// The zip of `mc admin cluster iam export` brings MinIO's users, groups and service accounts, with their policies translated
    Import {
        #[command(flatten)]
        store: StoreFlags,
        /// A private file: CSV with the columns access_key, secret_key and optionally account, user, policy, name and status; or the
        /// same fields as JSON, TOML or an AWS credentials file; or MinIO's zip
        file: PathBuf,
        /// With MinIO's zip: the name of its root user, whose service accounts are otherwise left out
        #[arg(long, value_name = "NAME")]
        minio_root: Option<String>,
        #[command(flatten)]
        owner: OwnerFlags,
    },
    /// Replace the rights of an access key by these policies, and keep every Deny. A root key permanently becomes a user's key;
    /// the key pair stays the same
    ///
    /// Role sessions that the key began keep their rights until `access-key end-sessions`
    Restrict {
        #[command(flatten)]
        store: StoreFlags,
        /// As `access-key list` prints it
        access_key: String,
        /// What it may do: full, read-write, read-only, bucket:NAME (all rights on one bucket), bucket:NAME:read-write,
        /// bucket:NAME:read-only, or a stored policy. May be repeated
        #[arg(long, value_name = "POLICY", required = true)]
        policy: Vec<String>,
        /// Move the key to this user of its account
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
    },
    /// Set the description of an access key
    Describe {
        #[command(flatten)]
        store: StoreFlags,
        /// As `access-key list` prints it
        access_key: String,
        /// What the key is for, at most 256 bytes. An empty text removes the description
        text: String,
    },
    /// List all access keys with their owners, policies and last use. It shows no secret keys
    List(ListFlags),
    /// Give an access key a new secret key, and print that once. The old one stops working within 30 seconds. For the root key, it
    /// exits with 1 unless all nodes confirm
    Rotate {
        #[command(flatten)]
        store: StoreFlags,
        /// As `access-key list` prints it
        access_key: String,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Disable an access key. Its requests are refused within 30 seconds
    Disable {
        #[command(flatten)]
        store: StoreFlags,
        /// As `access-key list` prints it
        access_key: String,
    },
    /// Enable a disabled access key
    Enable {
        #[command(flatten)]
        store: StoreFlags,
        /// As `access-key list` prints it
        access_key: String,
    },
    /// Revoke the temporary credentials that an access key has obtained, within 30 seconds. It can obtain new ones
    EndSessions {
        #[command(flatten)]
        store: StoreFlags,
        /// As `access-key list` prints it, or the root key
        access_key: String,
    },
    /// Remove an access key permanently. Its requests and sessions are refused within 30 seconds. A named user stays: see `user remove`
    ///
    /// If its user is named after it, the service accounts of that user are removed too
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// As `access-key list` prints it
        access_key: String,
    },
}

/// Whose a new key is.
#[derive(Args)]
pub struct OwnerFlags {
    /// The account, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// Make a root key of the account. It has all rights there, and can repair any bucket policy
    #[arg(long, conflicts_with_all = ["user", "policy", "no_policy"])]
    root: bool,
    /// The key's user, which is created if it does not exist. Default: a new user that is named after the key
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// What it may do: full, read-write, read-only, bucket:NAME (all rights on one bucket), bucket:NAME:read-write,
    /// bucket:NAME:read-only, or a stored policy. May be repeated. Default: full for a new user. It replaces the policies of
    /// an existing user, unless that has another key
    #[arg(long, value_name = "POLICY")]
    policy: Vec<String>,
    /// Give the user no policy: it may do only what bucket policies and ACLs allow it
    #[arg(long, conflicts_with = "policy")]
    no_policy: bool,
}

impl From<OwnerFlags> for RequestedOwner {
    fn from(OwnerFlags { account, root, user, policy, no_policy }: OwnerFlags) -> RequestedOwner {
        RequestedOwner { account, root, user, policies: (no_policy || !policy.is_empty()).then_some(policy) }
    }
}

pub(crate) async fn run(command: AccessKeyCommand) -> Result<(), Failure> {
    match command {
        AccessKeyCommand::Create { store, name, description, expires, owner, json } => {
            create(&store.connect()?, &name, &description.unwrap_or_default(), expires, owner, json).await?
        }
        AccessKeyCommand::Describe { store, access_key, text } => {
            connect_to_change(&store, &access_key).await?.describe_identity(&access_key, &text, now() + ANSWER_WAIT).await?;
            outln!("the description of {access_key} is {}", if text.is_empty() { "removed" } else { "set" });
        }
        AccessKeyCommand::Import { store, file, minio_root, owner } => import(&store, &file, minio_root.as_deref(), &owner.into()).await?,
        AccessKeyCommand::Restrict { store, access_key, policy, user } => {
            let operator = connect_to_change(&store, &access_key).await?;
            operator.restrict_identity(&access_key, user.as_deref(), &policy, now() + ANSWER_WAIT).await?;
            outln!("{access_key} is restricted to {}: within {IN_FORCE_S} s every node will apply the change", policy.join(", "));
            // The key is restricted, whether or not this remark can be made.
            if let Ok(Some(rights)) = operator.key_rights(&access_key, now() + ANSWER_WAIT).await {
                for kept in rights.policies.iter().filter(|entry| !policy.contains(entry)) {
                    errln!("It keeps the Deny in {kept}: `keepstone policy detach` removes it.");
                }
            }
            errln!("Role sessions that it began keep their rights: `keepstone access-key end-sessions {access_key}` ends them.");
            warn_of_missing_buckets(&operator, &policy).await;
        }
        AccessKeyCommand::List(flags) => listing::run(flags).await?,
        AccessKeyCommand::Rotate { store, access_key, json } => {
            let operator = store.connect()?;
            if store.is_root_key(&operator, &access_key).await? {
                return rotate_root_key(&operator, &access_key, json).await;
            }
            let issued = operator.rotate_identity(&access_key, now() + ANSWER_WAIT).await.map_err(|error| unrotated(&error))?;
            let still = if issued.identity.enabled { "" } else { " It is still disabled." };
            show(&issued, still, json);
            errln!("Within {IN_FORCE_S} s every node will refuse the old secret key.");
            warn_if_expired(&operator, &access_key).await;
        }
        AccessKeyCommand::Disable { store, access_key } => {
            let operator = connect_to_change(&store, &access_key).await?;
            operator.set_identity_enabled(&access_key, false, now() + ANSWER_WAIT).await.map_err(|error| late(&error))?;
            outln!("{access_key} is disabled: within {IN_FORCE_S} s every node will refuse its requests");
        }
        AccessKeyCommand::Enable { store, access_key } => {
            let operator = connect_to_change(&store, &access_key).await?;
            operator.set_identity_enabled(&access_key, true, now() + ANSWER_WAIT).await.map_err(|error| late(&error))?;
            outln!("{access_key} is enabled");
            warn_if_expired(&operator, &access_key).await;
        }
        AccessKeyCommand::EndSessions { store, access_key } => {
            let operator = store.connect()?;
            let is_root_key = store.is_root_key(&operator, &access_key).await?;
            operator.end_identity_sessions(&access_key, is_root_key, now() + ANSWER_WAIT).await?;
            outln!("the sessions of {access_key} are ended: within {IN_FORCE_S} s every node will refuse them");
        }
        AccessKeyCommand::Remove { store, access_key } => remove(&connect_to_change(&store, &access_key).await?, &access_key).await?,
    }
    Ok(())
}

/// The change is made, whether or not this remark can be.
async fn warn_if_expired(operator: &Operator, access_key: &str) {
    let directory = operator.control().directory_now(now() + ANSWER_WAIT).await;
    if directory.is_ok_and(|directory| directory.key_expiry(access_key).has_passed(runtime::time::wall_ms())) {
        errln!("The key has expired, so it is still refused. Its account can remove the expiry with UpdateAccessKey of the IAM API.");
    }
}

async fn create(
    operator: &Operator,
    label: &str,
    description: &str,
    lifetime: Option<Duration>,
    owner: OwnerFlags,
    json: bool,
) -> Result<(), Failure> {
    let expiry = KeyExpiry { at_ms: lifetime.map(|lifetime| runtime::time::wall_ms() + lifetime.as_millis() as u64) };
    let keyless = if owner.user.is_some() { user::without_keys(operator).await? } else { Vec::new() };
    let issued =
        operator.create_described_identity(label, description, expiry, owner.into(), ANSWER_WAIT).await.map_err(|error| match error {
            operator::Error::Store(Error::Unknown(_)) => {
                format!("{error}. Check `keepstone access-key list`: if the key was created, remove it and try again")
            }
            other => other.to_string(),
        })?;
    show(&issued, "", json);
    if let Some(at_ms) = expiry.at_ms {
        errln!("It expires at {}. A key with rights on IAM, such as a root's, can remove its own expiry.", format_iso(at_ms));
    }
    // The key exists, whether or not this remark can be made.
    if let Ok(Some(rights)) = operator.key_rights(&issued.identity.access_key, now() + ANSWER_WAIT).await {
        let full = if rights.is_full() { " It may read, write and delete everything there." } else { "" };
        errln!("It belongs to the {rights}, in account {}.{full}", rights.owner.account);
        if keyless.iter().any(|user| user.rights.owner == rights.owner) {
            errln!("This user existed already, so the key also gets what buckets and roles grant to it.");
        }
        warn_of_missing_buckets(operator, &rights.policies).await;
    }
    Ok(())
}

async fn import(store: &StoreFlags, file: &Path, minio_root: Option<&str>, default: &RequestedOwner) -> Result<(), Failure> {
    files::check_private(file)?;
    // Only once, as it may be a pipe.
    let bytes = files::read_bytes(file)?;
    let unusable = |why: String| format!("{}: {why}. Nothing was imported", file.display());
    if let Some(export) = IamExport::parse(&bytes).map_err(unusable)? {
        return import_minio(store, &export, minio_root, default).await;
    }
    if minio_root.is_some() {
        return Err("--minio-root is only for the zip of `mc admin cluster iam export`".into());
    }
    let decoded = files::decode_unquoted(file, &bytes)?;
    let entries = key_file::parse(&decoded.text).map_err(unusable)?;
    if let Some(entry) = entries.iter().find(|entry| entry.values().any(|value| decoded.is_damaged(value))) {
        return Err(unusable(format!("{} is not UTF-8 text: save the file as UTF-8", entry.place)).into());
    }
    let operator = store.connect()?;
    let own_key = store.root_key(&operator).await?;
    let mut left_out = 0;
    for entry in &entries {
        let why = match entry.keys(default) {
            Err(why) => why.to_owned(),
            Ok(keys) if own_key.as_ref() == Some(&keys.access_key) => "the root key has this access key".to_owned(),
            Ok(keys) => match operator.import_identity(&keys, now() + ANSWER_WAIT).await {
                Ok(is_new) => {
                    served::note_key(&keys.access_key);
                    let outcome = if is_new { "is imported" } else { "was imported before, and is unchanged" };
                    outln!("{} {outcome}{}", keys.access_key, if is_new && !keys.enabled { ", disabled" } else { "" });
                    warn_of_missing_buckets(&operator, keys.owner.policies.as_deref().unwrap_or_default()).await;
                    continue;
                }
                Err(operator::Error::Store(error @ (Error::Unknown(_) | Error::Unavailable(_) | Error::Busy))) => {
                    return Err(format!("{error}. The import stopped at {}: run the command again", entry.place).into());
                }
                Err(error) => error.to_string(),
            },
        };
        outln!("{} is left out: {why}", entry.place);
        left_out += 1;
    }
    match left_out {
        0 => Ok(()),
        _ => Err(format!("left out {left_out} of {} key pairs: correct them, and run the command again", entries.len()).into()),
    }
}

async fn import_minio(store: &StoreFlags, export: &IamExport, minio_root: Option<&str>, owner: &RequestedOwner) -> Result<(), Failure> {
    if owner.root || owner.user.is_some() || owner.policies.is_some() {
        return Err("MinIO's zip states the rights of each key: leave out --root, --user, --policy and --no-policy".into());
    }
    let operator = store.connect()?;
    let own_key = store.root_key(&operator).await?;
    let incomplete = AtomicU64::new(0);
    let without_rights = AtomicU64::new(0);
    let print = |outcome: IamOutcome| {
        if let Some(access_key) = &outcome.access_key {
            served::note_key(access_key);
        }
        outln!("{}", outcome.line);
        incomplete.fetch_add(u64::from(!outcome.is_whole), Ordering::Relaxed);
        without_rights.fetch_add(u64::from(outcome.has_no_rights), Ordering::Relaxed);
    };
    export.import(&operator, owner.account.as_deref(), minio_root, own_key.as_deref(), &print).await?;
    if let keys @ 1.. = without_rights.load(Ordering::Relaxed) {
        errln!(
            "The output marks {} with NO RIGHTS. If an application uses such a key, run `keepstone policy attach` before you switch.",
            node_local::plural::count(keys, "key")
        );
    }
    match incomplete.load(Ordering::Relaxed) {
        0 => Ok(()),
        items => {
            Err(format!("{} left out or narrowed: the output lists each. The rest is imported", node_local::plural::count(items, "item"))
                .into())
        }
    }
}

async fn remove(operator: &Operator, access_key: &str) -> Result<(), Failure> {
    // Only for a remark, which must not hold up the removal.
    let rights = operator.key_rights(access_key, now() + FIND_WAIT).await;
    operator.remove_identity(access_key, now() + ANSWER_WAIT).await.map_err(|error| late(&error))?;
    outln!("{access_key} is removed: within {IN_FORCE_S} s every node will refuse its requests");
    if let Ok(Some(rights)) = rights
        && user::without_keys(operator).await.is_ok_and(|users| users.iter().any(|user| user.rights.owner == rights.owner))
    {
        errln!("The {rights} stays without a key, and keeps its grants. `keepstone user remove` removes it.");
    }
    Ok(())
}

/// The message for a failed change, which may still take effect.
fn late(error: &Error) -> String {
    match error {
        Error::Unknown(_) => {
            format!(
                "{error}. It may still take effect, even after a later change: check `keepstone access-key list` in a minute, and repeat the command"
            )
        }
        other => other.to_string(),
    }
}

/// Connects to the store. Fails if `access_key` is the root key, which has no identity to change.
async fn connect_to_change(store: &StoreFlags, access_key: &str) -> Result<Operator, Failure> {
    let operator = store.connect()?;
    if store.is_root_key(&operator, access_key).await? {
        let advice = "only `keepstone access-key rotate` or an edit of a node's credentials file (credentials.toml) changes it";
        return Err(format!("{access_key} is the root key: {advice}").into());
    }
    Ok(operator)
}

/// Fails unless all nodes confirm, because the root key works without a quorum: a node that is cut off goes on accepting the old secret.
async fn rotate_root_key(operator: &Operator, access_key: &str, is_json: bool) -> Result<(), Failure> {
    let (pair, revision) = operator.rotate_root_key(access_key, now() + ANSWER_WAIT).await.map_err(|error| unrotated(&error))?;
    served::note_key(access_key);
    match is_json {
        true => outln!("{}", json(&KeyPair { access_key: pair.access_key, secret_key: pair.secret_key })),
        false => outln!("access_key = \"{access_key}\"\nsecret_key = \"{}\"", pair.secret_key),
    }
    errln!("The secret key is shown only once, and no file is changed. If you lose it, run `keepstone access-key rotate {access_key}`.");
    let unconfirmed = operator.confirm_settings(revision).await.unconfirmed;
    if unconfirmed.is_empty() {
        errln!("Every node refuses the old secret key.");
        return Ok(());
    }
    let nodes = Vec::from_iter(unconfirmed.iter().map(|node| format!("node {node}"))).join(", ");
    let effect = "A node that runs but is cut off still accepts the old one: stop it until it can reach the others";
    Err(format!("the new secret key is stored, but not confirmed by {nodes}. {effect}").into())
}

/// The message for a failed rotation.
fn unrotated(error: &Error) -> String {
    match error {
        Error::Unknown(_) => format!("{error}. Its secret key may have changed already: rotate again"),
        other => other.to_string(),
    }
}

fn show(issued: &IssuedKeys, remark: &str, is_json: bool) {
    served::note_key(&issued.identity.access_key);
    match is_json {
        true => outln!("{}", json(&KeyPair::from(issued))),
        false => out!("{issued}"),
    }
    errln!("The secret key is shown only once. If you lose it, run `keepstone access-key rotate {}`.{remark}", issued.identity.access_key);
}
