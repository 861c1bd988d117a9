//! `cargo ci judge`: the workloads and checkers of `jepsen-like` against any S3 store.
//!
//! Always holds: requests go only to the given endpoints, and change only buckets that this run created.

mod bucket;
mod endpoint;
mod fault_command;
mod probe;
mod property;
mod steps;
mod table;
#[cfg(test)]
mod tests;
mod trial;
mod verdict;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum;
use runtime::process::{block_on, stop_requested};

use bucket::OwnBucket;
use endpoint::Endpoint;
use property::Property;
use table::Row;
use trial::Trial;
use verdict::{Finding, Verdict};

/// Check the consistency of any S3 store
///
/// Keys come from `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. The run creates its own buckets, and removes them.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The store, as `http://HOST[:PORT]` or `https://HOST[:PORT]`. Repeat it for several gateways of one store
    #[arg(long, value_name = "URL", required = true)]
    endpoint: Vec<Endpoint>,
    /// For HTTPS, trust only the certificates in this PEM file. Default: those in `SSL_CERT_FILE`, or the system's
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Send `AWS_SESSION_TOKEN` to the store. Without HTTPS it travels unencrypted
    #[arg(long)]
    session_token: bool,
    /// Check only these properties
    #[arg(long, value_name = "PROPERTY", value_delimiter = ',')]
    only: Vec<Property>,
    /// Planned length of each property's workload. A slow store takes longer
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=120))]
    seconds: u64,
    /// Determines the requests. Default: random
    #[arg(long)]
    seed: Option<u64>,
    /// A shell command that causes a fault, heals it and exits with 0. It runs once during each workload
    #[arg(long, value_name = "COMMAND")]
    fault_command: Option<String>,
    /// Where the histories of violated and undecided properties are saved
    #[arg(long, value_name = "DIR", default_value = "target/judge")]
    out: PathBuf,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

/// Judges the store and prints the result. The exit code is a failure if a property is violated or undecided.
///
/// An error means that the store could not be judged, or that a bucket is left behind.
pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let client = |endpoint: &Endpoint| endpoint.client(variable, arguments.session_token, arguments.ca_file.as_deref());
    let trial = Trial {
        clients: arguments.endpoint.iter().map(client).collect::<Result<_, _>>()?,
        seed: arguments.seed.unwrap_or_else(|| runtime::entropy::u64() >> 32),
        length: Duration::from_secs(arguments.seconds),
        fault_command: arguments.fault_command.clone(),
    };
    let mut rows = Vec::new();
    let ended = block_on(judge_all(arguments, &trial, &endpoint::region(variable), &mut rows));
    if arguments.json {
        println!("{}", serde_json::json!({ "seed": trial.seed, "properties": rows, "error": ended.as_ref().err() }));
    } else if !rows.is_empty() {
        print!("{}", table::text(trial.seed, &rows));
    }
    ended?;
    let passed = rows.iter().all(|row| matches!(row.verdict, Verdict::Holds | Verdict::NotSupported));
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Adds a row for each property. The rows so far survive an error.
async fn judge_all(arguments: &Arguments, trial: &Trial, region: &str, rows: &mut Vec<Row>) -> Result<(), String> {
    let folder = arguments.out.join(format!("{}-{}", trial.seed, runtime::time::wall_ms()));
    let mut stop = runtime::task::spawn(stop_requested());
    for &property in Property::value_variants().iter().filter(|property| arguments.only.is_empty() || arguments.only.contains(property)) {
        let bucket = OwnBucket::create(&trial.clients[0], region).await?;
        eprintln!("{property}: in bucket {}", bucket.name());
        let finding = runtime::select! {
            _ = &mut stop => Err("interrupted".to_owned()),
            finding = trial.run(property, &bucket) => finding,
        };
        let judged = finding.and_then(|finding| row(property, finding, &folder)).map(|row| rows.push(row));
        let errors: Vec<String> = [judged, bucket.remove().await].into_iter().filter_map(Result::err).collect();
        if !errors.is_empty() {
            return Err(errors.join("; "));
        }
    }
    Ok(())
}

/// Saves the evidence in `folder`, if the property is violated or undecided.
fn row(property: Property, finding: Finding, folder: &Path) -> Result<Row, String> {
    let Finding { verdict, reasons, history } = finding;
    let path = matches!(verdict, Verdict::Violated | Verdict::Undecided).then(|| folder.join(format!("{property}.jsonl")));
    if let Some(path) = &path {
        fs::create_dir_all(folder)
            .and_then(|()| fs::write(path, history.to_lines()))
            .and_then(|()| fs::write(path.with_extension("txt"), reasons.join("\n") + "\n"))
            .map_err(|error| format!("{}: {error}; choose another folder with --out", path.display()))?;
    }
    let failed = history.operations.iter().filter(|operation| verdict::failure(operation).is_some()).count();
    let saved = path.map(|path| path.display().to_string());
    Ok(Row { property, verdict, operations: history.operations.len(), failed, reasons, history: saved })
}
