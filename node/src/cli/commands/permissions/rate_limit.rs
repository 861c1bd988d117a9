//! `keepstone rate-limit`: the requests and bandwidth that each node allows an account.

use crate::cli::flags::list::{ListFlags, Listed, optional};
use crate::cli::flags::maximum::{Maximum, changed, listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::{ArgGroup, Args, Subcommand};
use control::directory::tenants::RateLimit;
use node_health::usage::UsageScope;
use node_local::units::size;
use runtime::time::now;
use serde::Serialize;

#[derive(Subcommand)]
pub(crate) enum RateLimitCommand {
    /// Set rate limits, which apply on each node separately. Limits that are not given stay; `none` removes a limit
    #[command(group(ArgGroup::new("rate").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        target: LimitFlags,
        /// Maximum requests per second
        #[arg(long, value_name = "N", group = "rate", value_parser = Maximum::count)]
        requests: Option<Maximum>,
        /// Maximum bytes read per second, such as 100MB. At least 1MB
        #[arg(long, value_name = "SIZE", group = "rate", value_parser = Maximum::bytes)]
        read: Option<Maximum>,
        /// Maximum bytes uploaded or copied per second. At least 1MB
        #[arg(long, value_name = "SIZE", group = "rate", value_parser = Maximum::bytes)]
        write: Option<Maximum>,
    },
    /// List all rate limits
    List(ListFlags),
    /// Remove the rate limits of an account
    Remove {
        #[command(flatten)]
        target: LimitFlags,
    },
}

#[derive(Args)]
pub(crate) struct LimitFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// The account, by name or number
    #[arg(long)]
    account: String,
}

pub(crate) async fn run(command: RateLimitCommand) -> Result<(), Failure> {
    match command {
        RateLimitCommand::Set { target, requests, read, write } => {
            let set = |old: RateLimit| RateLimit {
                requests_per_s: changed(requests, old.requests_per_s),
                read_bytes_per_s: changed(read, old.read_bytes_per_s),
                write_bytes_per_s: changed(write, old.write_bytes_per_s),
            };
            change(target, set).await
        }
        RateLimitCommand::Remove { target } => change(target, |_| RateLimit::default()).await,
        RateLimitCommand::List(flags) => {
            let report = flags.store.connect()?.usage(&UsageScope::All, now() + ANSWER_WAIT).await?;
            let limited = report.accounts.into_iter().filter(|account| account.limit != RateLimit::default());
            flags.print(&Vec::from_iter(limited.map(|it| RateLimitRow { account: it.account, name: it.name, limit: it.limit })));
            Ok(())
        }
    }
}

async fn change(LimitFlags { store, account }: LimitFlags, change: impl Fn(RateLimit) -> RateLimit) -> Result<(), Failure> {
    let (operator, id) = store.connect_to_account(Some(&account)).await?;
    let limit = operator.change_limit(id, change, now() + ANSWER_WAIT).await?;
    outln!("limit of account {account} on each node: {}", describe(limit));
    Ok(())
}

fn describe(limit: RateLimit) -> String {
    listed([
        limit.requests_per_s.map(|rate| format!("{rate} requests/s")),
        limit.read_bytes_per_s.map(|rate| format!("read {}/s", size(rate))),
        limit.write_bytes_per_s.map(|rate| format!("write {}/s", size(rate))),
    ])
}

#[derive(Serialize)]
struct RateLimitRow {
    account: String,
    name: String,
    limit: RateLimit,
}

impl Listed for RateLimitRow {
    const KEY: &'static str = "rate_limits";
    const HEADER: &'static [&'static str] = &["ACCOUNT", "REQUESTS/S", "READ/S", "WRITE/S"];
    const NONE: &'static str = "There are no rate limits.";

    fn cells(&self) -> Vec<String> {
        let RateLimit { requests_per_s, read_bytes_per_s, write_bytes_per_s } = self.limit;
        vec![self.name.clone(), optional(requests_per_s), optional(read_bytes_per_s.map(size)), optional(write_bytes_per_s.map(size))]
    }
}
