//! `keepstone user`: the holders of access keys and policies.

use crate::cli::commands::permissions::account;
use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::ready_made::warn_of_missing_buckets;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::{Args, Subcommand};
use node_operator::answers::UserRow;
use node_operator::operator::{ListedUser, Operator};
use runtime::time::now;
use serde::Serialize;

#[derive(Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user. Then `access-key create --user NAME` gives it a key
    ///
    /// Without --policy, the user may do only what bucket policies and ACLs allow it
    Create {
        #[command(flatten)]
        user: UserFlags,
        /// What it may do: full, read-write, read-only, bucket:NAME (all rights on one bucket), bucket:NAME:read-write,
        /// bucket:NAME:read-only, or a stored policy. May be repeated
        #[arg(long, value_name = "POLICY")]
        policy: Vec<String>,
    },
    /// List all users with their policies and access keys. The user id is the value of `aws:userid`
    List(ListFlags),
    /// Remove a user that has no access key. A new user of the same name does not inherit what buckets and roles grant to this one
    Remove(UserFlags),
}

#[derive(Args)]
pub(crate) struct UserFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// The user's name: up to 64 letters, digits and characters of +=,.@_-
    name: String,
    /// The account, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
}

#[derive(Serialize)]
struct UserInAccount {
    #[serde(flatten)]
    row: UserRow,
    account_name: String,
    /// Those of its keys that are service accounts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    service_accounts: Vec<String>,
}

pub(crate) async fn run(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Create { user: UserFlags { store, name, account }, policy } => {
            let (operator, id) = store.connect_to_account(account.as_deref()).await?;
            let is_new = operator.create_user(id, &name, &policy, now() + ANSWER_WAIT).await?;
            let policies = if policy.is_empty() { "no policy".to_owned() } else { policy.join(", ") };
            outln!("user {name} {}, with {policies}", if is_new { "is created" } else { "exists already" });
            let account = account.map(|account| format!(" --account {account}")).unwrap_or_default();
            errln!("To give it an access key, run `keepstone access-key create --user {name}{account}`.");
            warn_of_missing_buckets(&operator, &policy).await;
        }
        UserCommand::List(flags) => {
            let operator = flags.store.connect()?;
            let (users, names) = (operator.users(now() + ANSWER_WAIT).await?, account::fetch_names(&operator).await?);
            let directory = operator.control().directory_now(now() + ANSWER_WAIT).await?;
            let rows = users.into_iter().map(|user| {
                let account_name = names.get(&user.rights.owner.account).cloned().unwrap_or_default();
                let service_accounts = Vec::from_iter(user.keys.iter().filter(|key| directory.is_service_account(key)).cloned());
                UserInAccount { row: UserRow::from(user), account_name, service_accounts }
            });
            flags.print(&Vec::from_iter(rows));
        }
        UserCommand::Remove(UserFlags { store, name, account }) => {
            let (operator, account) = store.connect_to_account(account.as_deref()).await?;
            operator.remove_user(account, &name, now() + ANSWER_WAIT).await?;
            outln!("user {name} is removed");
        }
    }
    Ok(())
}

impl Listed for UserInAccount {
    const KEY: &'static str = "users";
    const HEADER: &'static [&'static str] = &["ACCOUNT NUMBER", "USER ID", "ACCOUNT", "USER", "POLICIES", "ACCESS KEYS"];
    const NONE: &'static str = "There are no users. `keepstone user create NAME` creates one.";

    fn cells(&self) -> Vec<String> {
        let UserInAccount { row: UserRow { account, name, id, policies, keys }, account_name, service_accounts } = self;
        let marked = |key: &String| if service_accounts.contains(key) { format!("{key} (service account)") } else { key.clone() };
        let keys = Vec::from_iter(keys.iter().map(marked));
        vec![account.clone(), id.clone(), account_name.clone(), name.clone(), policies.join(", "), keys.join(" ")]
    }
}

/// For a review of permissions: prints one line for each user.
pub(crate) fn print_all(users: &[ListedUser]) {
    for ListedUser { rights, id, keys } in users {
        outln!("{}  {id}  {rights}  {}", rights.owner.account, if keys.is_empty() { "no key".to_owned() } else { keys.join(" ") });
    }
}

/// The users that have no key.
pub(crate) async fn without_keys(operator: &Operator) -> Result<Vec<ListedUser>, Failure> {
    Ok(operator.users(now() + ANSWER_WAIT).await?.into_iter().filter(|user| user.keys.is_empty()).collect())
}
