//! `keepstone identity`: S3 identities in addition to the one in each node's credentials file.

mod key_file;

use crate::cli::ready_made::warn_of_missing_buckets;
use crate::cli::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, FIND_WAIT, Failure, IN_FORCE_S, files, soon, user};
use clap::{Args, Subcommand};
use node::operator::{self, IssuedKeys, Operator, RequestedOwner};
use placement::Error;
use runtime::time::now;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub enum Identity {
    /// Create an identity and print its access key and secret key.
    ///
    /// The keys are printed only once, in the format of a credentials file. The cluster stores no secret key. Without --policy a new
    /// user may read, write and delete everything in its account
    Create {
        #[command(flatten)]
        store: StoreFlags,
        /// A label for the identity, at most 64 bytes
        #[arg(long, value_name = "NAME", default_value = "")]
        name: String,
        #[command(flatten)]
        owner: OwnerFlags,
    },
    /// Create identities with the keys that they have in another store. Exits with 0 only if all of them exist afterwards
    ///
    /// The secret keys are stored encrypted under the store secret. State the rights of each key, in the file or by flags
    Import {
        #[command(flatten)]
        store: StoreFlags,
        /// A private file: CSV with the columns access_key, secret_key and optionally account, user, policy, name and status; or the
        /// same fields as JSON, TOML or an AWS credentials file
        file: PathBuf,
        #[command(flatten)]
        owner: OwnerFlags,
    },
    /// Leave an identity only these policies. A root's key becomes a user's, for good; the keys stay the same.
    ///
    /// Role sessions that the key began keep their rights until `identity end-sessions`
    Restrict {
        #[command(flatten)]
        store: StoreFlags,
        /// As `identity list` prints it
        access_key: String,
        /// A stored policy, full, read-write, read-only, bucket:NAME:read-write, bucket:NAME:read-only or bucket:NAME.
        /// May be repeated
        #[arg(long, value_name = "POLICY", required = true)]
        policy: Vec<String>,
        /// Move the key to this user of its account
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
    },
    /// List all identities, without their secret keys. `account list` shows whose they are
    List {
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Give an identity a new secret key and print it once. The old key stops working within 30 seconds
    Rotate {
        #[command(flatten)]
        store: StoreFlags,
        /// As `identity list` prints it
        access_key: String,
    },
    /// Disable an identity. Its requests are refused within 30 seconds
    Disable {
        #[command(flatten)]
        store: StoreFlags,
        /// As `identity list` prints it
        access_key: String,
    },
    /// Enable a disabled identity
    Enable {
        #[command(flatten)]
        store: StoreFlags,
        /// As `identity list` prints it
        access_key: String,
    },
    /// End the sessions that an identity began, within 30 seconds. It can begin new ones
    EndSessions {
        #[command(flatten)]
        store: StoreFlags,
        /// As `identity list` prints it, or the key in the node's credentials file
        access_key: String,
    },
    /// Remove an identity permanently. Its requests and sessions are refused within 30 seconds. A named user stays: see `user remove`
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// As `identity list` prints it
        access_key: String,
    },
}

/// Whose a new key is.
#[derive(Args)]
pub struct OwnerFlags {
    /// The name or number of its account; by default the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// Make a key of the account's root, which needs no policy and can repair any bucket policy of the account
    #[arg(long, conflicts_with_all = ["user", "policy", "no_policy"])]
    root: bool,
    /// Its user, by default a new one that is named after the key. A user that exists keeps its grants, and by default its policies
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// For a new or keyless user: a stored policy, full, read-write, read-only, bucket:NAME:read-write, bucket:NAME:read-only or bucket:NAME.
    /// May be repeated
    #[arg(long, value_name = "POLICY")]
    policy: Vec<String>,
    /// Give a new or keyless user no policy: it may do only what buckets allow it
    #[arg(long, conflicts_with = "policy")]
    no_policy: bool,
}

impl From<OwnerFlags> for RequestedOwner {
    fn from(OwnerFlags { account, root, user, policy, no_policy }: OwnerFlags) -> RequestedOwner {
        RequestedOwner { account, root, user, policies: (no_policy || !policy.is_empty()).then_some(policy) }
    }
}

pub async fn run(command: Identity) -> Result<(), Failure> {
    match command {
        Identity::Create { store, name, owner } => create(&store.connect()?, &name, owner).await?,
        Identity::Import { store, file, owner } => import(&store, &file, &owner.into()).await?,
        Identity::Restrict { store, access_key, policy, user } => {
            let operator = connect_to_change(&store, &access_key)?;
            operator.restrict_identity(&access_key, user.as_deref(), &policy, soon()).await?;
            println!("{access_key} is restricted to {}: within {IN_FORCE_S} s every gateway will apply the change", policy.join(", "));
            eprintln!("Role sessions that it began keep their rights: `keepstone identity end-sessions {access_key}` ends them.");
            warn_of_missing_buckets(&operator, &policy).await;
        }
        Identity::List { store } => {
            print!("{}", store.connect()?.identities(soon()).await?);
            if let Some((own, _)) = store.own_key()? {
                eprintln!("this node also accepts {own}, from its credentials file");
            }
        }
        Identity::Rotate { store, access_key } => {
            let operator = connect_to_change(&store, &access_key)?;
            let issued = operator.rotate_identity(&access_key, soon()).await.map_err(|error| match error {
                Error::Unknown(_) => format!("{error}. Its secret key may have changed already: rotate again"),
                other => other.to_string(),
            })?;
            let still = if issued.identity.enabled { "" } else { " It is still disabled." };
            show(&issued, still);
            eprintln!("Within {IN_FORCE_S} s every gateway will refuse the old secret key.");
        }
        Identity::Disable { store, access_key } => {
            let operator = connect_to_change(&store, &access_key)?;
            operator.set_identity_enabled(&access_key, false, soon()).await.map_err(|error| late(&error))?;
            println!("{access_key} is disabled: within {IN_FORCE_S} s every gateway will refuse its requests");
        }
        Identity::Enable { store, access_key } => {
            let operator = connect_to_change(&store, &access_key)?;
            operator.set_identity_enabled(&access_key, true, soon()).await.map_err(|error| late(&error))?;
            println!("{access_key} is enabled");
        }
        Identity::EndSessions { store, access_key } => {
            let is_node_key = store.is_own_key(&access_key)?;
            store.connect()?.end_identity_sessions(&access_key, is_node_key, soon()).await?;
            println!("the sessions of {access_key} are ended: within {IN_FORCE_S} s every gateway will refuse them");
        }
        Identity::Remove { store, access_key } => remove(&connect_to_change(&store, &access_key)?, &access_key).await?,
    }
    Ok(())
}

async fn create(operator: &Operator, label: &str, owner: OwnerFlags) -> Result<(), Failure> {
    let keyless = if owner.user.is_some() { user::without_keys(operator).await? } else { Vec::new() };
    let issued = operator.create_identity_for(label, owner.into(), ANSWER_WAIT).await.map_err(|error| match error {
        operator::Error::Store(Error::Unknown(_)) => {
            format!("{error}. Check `keepstone identity list`: if the identity was created, remove it and try again")
        }
        other => other.to_string(),
    })?;
    show(&issued, "");
    // The key exists, whether or not this remark can be made.
    if let Ok(Some(rights)) = operator.key_rights(&issued.identity.access_key, soon()).await {
        let full = if rights.is_full() { " It may read, write and delete everything there." } else { "" };
        eprintln!("It belongs to the {rights}, in account {}.{full}", rights.owner.account);
        if keyless.iter().any(|user| user.rights.owner == rights.owner) {
            eprintln!("This user existed, and keeps what bucket and trust policies grant it. For a new one, see `keepstone user remove`.");
        }
        warn_of_missing_buckets(operator, &rights.policies).await;
    }
    Ok(())
}

async fn import(store: &StoreFlags, file: &Path, default: &RequestedOwner) -> Result<(), Failure> {
    let entries =
        key_file::parse(&files::read_secret_text(file)?).map_err(|why| format!("{}: {why}. Nothing was imported", file.display()))?;
    let (operator, own_key, mut left_out) = (store.connect()?, store.own_key()?.map(|(own, _)| own), 0);
    for entry in &entries {
        let why = match entry.keys(default) {
            Err(why) => why.to_owned(),
            Ok(keys) if own_key.as_ref() == Some(&keys.access_key) => "the node's credentials file has this access key".to_owned(),
            Ok(keys) => match operator.import_identity(&keys, soon()).await {
                Ok(is_new) => {
                    let outcome = if is_new { "is imported" } else { "was imported before, and is unchanged" };
                    println!("{} {outcome}{}", keys.access_key, if is_new && !keys.enabled { ", disabled" } else { "" });
                    warn_of_missing_buckets(&operator, keys.owner.policies.as_deref().unwrap_or_default()).await;
                    continue;
                }
                Err(operator::Error::Store(error @ (Error::Unknown(_) | Error::Unavailable(_) | Error::Busy))) => {
                    return Err(format!("{error}. The import stopped at {}: run the command again", entry.place).into());
                }
                Err(error) => error.to_string(),
            },
        };
        println!("{} is left out: {why}", entry.place);
        left_out += 1;
    }
    match left_out {
        0 => Ok(()),
        _ => Err(format!("left out {left_out} of {} key pairs: correct them, and run the command again", entries.len()).into()),
    }
}

async fn remove(operator: &Operator, access_key: &str) -> Result<(), Failure> {
    // Only for a remark, which must not hold up the removal.
    let rights = operator.key_rights(access_key, now() + FIND_WAIT).await;
    operator.remove_identity(access_key, soon()).await.map_err(|error| late(&error))?;
    println!("{access_key} is removed: within {IN_FORCE_S} s every gateway will refuse its requests");
    if let Ok(Some(rights)) = rights
        && user::without_keys(operator).await.is_ok_and(|users| users.iter().any(|user| user.rights.owner == rights.owner))
    {
        eprintln!("The {rights} stays without a key, and keeps its grants. `keepstone user remove` removes it.");
    }
    Ok(())
}

/// The message for a failed change, which may still take effect.
fn late(error: &Error) -> String {
    match error {
        Error::Unknown(_) => {
            format!(
                "{error}. It may still take effect, even after a later change: check `keepstone identity list` in a minute, and repeat the command"
            )
        }
        other => other.to_string(),
    }
}

/// Connects to the store. Fails if `access_key` is the node's own: no command can change it.
fn connect_to_change(store: &StoreFlags, access_key: &str) -> Result<Operator, Failure> {
    match store.own_key()? {
        Some((own, file)) if own == access_key => {
            Err(format!("{own} comes from the node's credentials file, {}: change it there", file.display()).into())
        }
        _ => store.connect(),
    }
}

fn show(issued: &IssuedKeys, remark: &str) {
    print!("{issued}");
    eprintln!("The secret key is shown only once. If you lose it, run `keepstone identity rotate {}`.{remark}", issued.identity.access_key);
}
