//! `keepstone account`: the owners of buckets and users.

use crate::cli::flags::list::{ListFlags, Listed, optional};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use access::{AccountId, Ownership, PublicAccessBlock};
use clap::{Args, Subcommand};
use control::Account;
use node_operator::answers::AccountRow;
use node_operator::operator::{AccountChange, ListedAccount, Operator};
use runtime::time::now;
use std::collections::BTreeMap;

#[derive(Subcommand)]
pub(crate) enum AccountCommand {
    /// Create an account, and print its number and canonical id
    Create {
        #[command(flatten)]
        store: StoreFlags,
        /// Up to 64 letters, digits and characters of +=,.@_-
        name: String,
        #[command(flatten)]
        settings: AccountFlags,
    },
    /// List all accounts. `access-key list` and `user list` show their keys and users
    List(ListFlags),
    /// Rename an account. Its number and canonical id stay
    Rename {
        #[command(flatten)]
        store: StoreFlags,
        /// The account's name or number
        account: String,
        /// Its new name
        name: String,
    },
    /// Change the settings of an account
    Set {
        #[command(flatten)]
        store: StoreFlags,
        /// The account's name or number
        account: String,
        #[command(flatten)]
        settings: AccountFlags,
    },
    /// Remove an account and its users. It must have no buckets, access keys, roles, OIDC providers or webhooks
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// The account's name or number
        account: String,
    },
}

#[derive(Args)]
pub struct AccountFlags {
    /// An email address by which ACLs can name the account; "" removes it. No mail is sent
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// The default object ownership of new buckets: BucketOwnerEnforced (ACLs are off; the initial setting), BucketOwnerPreferred or
    /// ObjectWriter
    #[arg(long, value_name = "MODE", value_parser = ownership)]
    new_buckets: Option<Ownership>,
    /// Whether to block all public access to the account's buckets, whatever their own settings say
    #[arg(long, value_name = "BOOL")]
    block_public_access: Option<bool>,
}

pub(crate) async fn run(command: AccountCommand) -> Result<(), Failure> {
    match command {
        AccountCommand::Create { store, name, settings } => {
            let created = store.connect()?.create_account(&name, &settings.into(), now() + ANSWER_WAIT).await?;
            outln!("account = \"{}\"\ncanonical_id = \"{}\"", created.account.id, created.canonical_id);
            errln!("It has no access key yet: run `keepstone access-key create --account {name} --root`.");
        }
        AccountCommand::List(flags) => {
            flags.print(&Vec::from_iter(flags.store.connect()?.accounts(now() + ANSWER_WAIT).await?.iter().map(AccountRow::from)))
        }
        AccountCommand::Rename { store, account, name } => {
            let (operator, id) = store.connect_to_account(Some(&account)).await?;
            outln!("{}", summary(&operator.rename_account(id, &name, now() + ANSWER_WAIT).await?));
        }
        AccountCommand::Set { store, account, settings } => {
            let (operator, id) = store.connect_to_account(Some(&account)).await?;
            outln!("{}", summary(&operator.change_account(id, None, &settings.into(), now() + ANSWER_WAIT).await?));
        }
        AccountCommand::Remove { store, account } => {
            let (operator, id) = store.connect_to_account(Some(&account)).await?;
            operator.remove_account(id, now() + ANSWER_WAIT).await?;
            outln!("account {id} is removed");
        }
    }
    Ok(())
}

impl Listed for AccountRow {
    const KEY: &'static str = "accounts";
    const HEADER: &'static [&'static str] = &["NUMBER", "NAME", "ACCESS KEYS", "NEW BUCKETS", "PUBLIC ACCESS", "EMAIL", "CANONICAL ID"];
    const NONE: &'static str = "There are no accounts.";

    fn cells(&self) -> Vec<String> {
        let (keys, email) = (self.keys.to_string(), optional(self.email.as_ref()));
        let public = if self.block_public_access { "blocked" } else { "possible" };
        [self.account.as_str(), &self.name, &keys, self.new_buckets, public, &email, &self.canonical_id].map(str::to_owned).into()
    }
}

/// The name of each account by its number.
pub(crate) async fn fetch_names(operator: &Operator) -> Result<BTreeMap<AccountId, String>, Failure> {
    Ok(operator.accounts(now() + ANSWER_WAIT).await?.into_iter().map(|listed| (listed.account.id, listed.account.name)).collect())
}

/// For a review of permissions: prints each account, and below it the owner of each of its keys.
pub(crate) fn print_all(accounts: &[ListedAccount]) {
    for ListedAccount { account, canonical_id, keys } in accounts {
        outln!("{}\n  canonical id {canonical_id}", summary(account));
        for (access_key, rights) in keys {
            outln!("  {access_key}  {rights}");
        }
    }
}

fn summary(Account { id, name, email, new_buckets, block }: &Account) -> String {
    let email = email.as_ref().map_or(String::new(), |email| format!(" <{email}>"));
    let blocked = if *block == PublicAccessBlock::default() { "" } else { "; public access is blocked" };
    format!("{id}  {name}{email}  new buckets: {}{blocked}", new_buckets.name())
}

fn ownership(text: &str) -> Result<Ownership, &'static str> {
    Ownership::parse(text).ok_or("expected BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter")
}

impl From<AccountFlags> for AccountChange {
    fn from(AccountFlags { email, new_buckets, block_public_access }: AccountFlags) -> AccountChange {
        AccountChange { email, new_buckets, block_public_access }
    }
}
