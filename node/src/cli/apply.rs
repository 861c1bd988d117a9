//! `keepstone apply`: makes the accounts, policies, users, keys and buckets that a file declares.
//!
//! Always holds: the whole file is checked and compared with the store before the first change. What it does not name stays as it is. So
//! a run that was cut short is completed by the next.

mod bucket;
mod declaration;
mod document;
mod inputs;
mod plan;
mod quota;
mod step;

pub use bucket::{DeclaredBucket, PublicRight};
pub use declaration::Declaration;

use crate::cli::store_flags::StoreFlags;
use crate::cli::{Failure, data_folder, output};
use node::operator::Operator;
use node::plural::count;
use plan::Plan;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Create the buckets, users, policies and keys that a file declares. It deletes nothing, and can be repeated
///
/// It prints its plan, and then carries it out. docs/operating/apply.md describes the file
#[derive(clap::Args)]
pub struct Flags {
    /// TOML with the tables `[[bucket]]`, `[[user]]`, `[[key]]`, `[[policy]]` and `[[account]]`
    file: PathBuf,
    /// Check and say what would happen, but change nothing
    #[arg(long)]
    dry_run: bool,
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

pub async fn run(Flags { file, dry_run, json, store }: Flags) -> Result<(), Failure> {
    let declaration = Declaration::read(&file)?;
    let (operator, own_key) = (store.connect()?, store.own_key()?.map(|(own, _)| own));
    let plan = Plan::make(&operator, &declaration, own_key.as_deref()).await?;
    if !json {
        plan.print();
    }
    if !dry_run {
        plan.carry_out(&operator).await?;
    }
    let lines = Vec::from_iter(plan.steps.iter().map(|(line, _)| line.as_str()));
    match lines.len() as u64 {
        steps if json => outln!("{}", output::json(&ApplyAnswer { changed: steps > 0 && !dry_run, plan: lines, remarks: &plan.remarks })),
        0 if declaration.is_empty() => outln!("{} declares nothing", file.display()),
        0 => outln!("nothing to change"),
        steps if dry_run => outln!("nothing was changed; without --dry-run, this makes {}", count(steps, "change")),
        steps => outln!("made {}", count(steps, "change")),
    }
    Ok(())
}

/// Applies `declaration` to the store of this process, which lies in `data` and has the access key `own_key`.
pub async fn at_start(data: &Path, declaration: &Declaration, own_key: &str) -> Result<(), Failure> {
    if declaration.is_empty() {
        return Ok(());
    }
    let operator = Operator::at(data_folder::contacts(data)?);
    let plan = Plan::make(&operator, declaration, Some(own_key)).await?;
    plan.print();
    plan.carry_out(&operator).await
}
