//! `keepstone limit`: the most that an account may ask of each gateway.

use crate::cli::maximum::{Maximum, changed, listed};
use crate::cli::store_flags::StoreFlags;
use crate::cli::{Failure, soon};
use clap::{ArgGroup, Args, Subcommand};
use node::operator::{RateLimit, UsageScope};
use node::overview::size;

#[derive(Subcommand)]
pub enum LimitCommand {
    /// Set rates, which each node applies by itself. Those that are not given stay, and `none` lifts one
    #[command(group(ArgGroup::new("rate").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        target: LimitFlags,
        /// Most requests a second
        #[arg(long, value_name = "N", group = "rate", value_parser = Maximum::count)]
        requests: Option<Maximum>,
        /// Most bytes read a second, such as 100MB. At least 1MB
        #[arg(long, value_name = "SIZE", group = "rate", value_parser = Maximum::bytes)]
        read: Option<Maximum>,
        /// Most bytes uploaded or copied a second. At least 1MB
        #[arg(long, value_name = "SIZE", group = "rate", value_parser = Maximum::bytes)]
        write: Option<Maximum>,
    },
    /// List all rate limits. `keepstone usage --json` has them too
    List {
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Remove the rate limits of an account
    Remove {
        #[command(flatten)]
        target: LimitFlags,
    },
}

#[derive(Args)]
pub struct LimitFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// The account, by name or number
    #[arg(long)]
    account: String,
}

pub async fn run(command: LimitCommand) -> Result<(), Failure> {
    match command {
        LimitCommand::Set { target, requests, read, write } => {
            let set = |old: RateLimit| RateLimit {
                requests_per_s: changed(requests, old.requests_per_s),
                read_bytes_per_s: changed(read, old.read_bytes_per_s),
                write_bytes_per_s: changed(write, old.write_bytes_per_s),
            };
            change(target, set).await
        }
        LimitCommand::Remove { target } => change(target, |_| RateLimit::default()).await,
        LimitCommand::List { store } => {
            let report = store.connect()?.usage(&UsageScope::All, soon()).await?;
            for account in report.accounts.iter().filter(|account| account.limit != RateLimit::default()) {
                println!("account {}: {}", account.name, describe(account.limit));
            }
            Ok(())
        }
    }
}

async fn change(LimitFlags { store, account }: LimitFlags, change: impl Fn(RateLimit) -> RateLimit) -> Result<(), Failure> {
    let (operator, id) = store.connect_to_account(Some(&account)).await?;
    let limit = operator.change_limit(id, change, soon()).await?;
    println!("limit of account {account} on each node: {}", describe(limit));
    Ok(())
}

fn describe(limit: RateLimit) -> String {
    listed([
        limit.requests_per_s.map(|rate| format!("{rate} requests/s")),
        limit.read_bytes_per_s.map(|rate| format!("read {}/s", size(rate))),
        limit.write_bytes_per_s.map(|rate| format!("write {}/s", size(rate))),
    ])
}
