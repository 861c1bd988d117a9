//! `keepstone apply`: makes the accounts, policies, users, keys, webhooks and buckets that a file declares.
//!
//! Always holds: the whole file is checked and compared with the store before the first change. So a run that was cut short is
//! completed by the next. What the store has beyond the file is named, and stays unless it is pruned.

mod bucket;
mod declaration;
mod declared_keys;
mod document;
mod events;
mod inputs;
mod last_declared;
mod plan;
mod quota;
mod settings;
mod start;
mod step;

pub(crate) use bucket::{DeclaredBucket, PublicRight};
pub(crate) use declaration::Declaration;
pub(crate) use events::DeclaredWebhook;
pub(crate) use start::{Differences, at_start};

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{Failure, output};
use node_local::plural::count;
use plan::{Occasion, Plan};
use serde::Serialize;
use std::path::PathBuf;

/// Create the buckets, users, policies, keys and webhooks that a file declares. It deletes no data, and can be repeated
///
/// It prints its plan, names what the store has beyond the file, and then carries the plan out.
/// docs/operating/apply.md describes the file
#[derive(clap::Args)]
pub(crate) struct Flags {
    /// TOML with the tables `[[bucket]]`, `[[user]]`, `[[key]]`, `[[policy]]`, `[[webhook]]`, `[[account]]` and `[settings]`
    file: PathBuf,
    /// Check and say what would happen, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// For the users and buckets that the file names: disable undeclared keys, and remove undeclared lifecycles and policies, except
    /// policies with a Deny
    #[arg(long)]
    prune: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Serialize)]
struct ApplyAnswer<'a> {
    changed: bool,
    plan: Vec<&'a str>,
    remarks: &'a [String],
}

pub(crate) async fn run(Flags { file, dry_run, prune, json, store }: Flags) -> Result<(), Failure> {
    let declaration = Declaration::read(&file)?;
    let operator = store.connect()?;
    let own_key = store.root_key(&operator).await?;
    let mut plan = Plan::make(&operator, &declaration, own_key.as_deref(), Occasion::Command { prunes: prune }).await?;
    plan.refuse_conflicts()?;
    plan.add_surplus().await.map_err(|why| format!("{why}. Nothing was changed"))?;
    if !json {
        plan.print();
    }
    if !dry_run {
        plan.carry_out().await?;
    }
    let lines = Vec::from_iter(plan.steps.iter().map(|(line, _)| line.as_str()));
    match lines.len() as u64 {
        steps if json => outln!("{}", output::json(&ApplyAnswer { changed: steps > 0 && !dry_run, plan: lines, remarks: &plan.remarks })),
        0 if declaration.is_empty() => outln!("{} declares nothing", file.display()),
        0 if plan.remarks.is_empty() => outln!("nothing to change"),
        0 => outln!("nothing to change, but see {}", count(plan.remarks.len() as u64, "remark")),
        steps if dry_run => outln!("nothing was changed; without --dry-run, this makes {}", count(steps, "change")),
        steps => outln!("made {}", count(steps, "change")),
    }
    Ok(())
}
