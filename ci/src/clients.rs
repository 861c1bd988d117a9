//! `cargo ci clients`: unmodified S3 clients against the real binary, over HTTP and TLS, byte for byte, with an eye on its memory.
//!
//! Each client is driven by `ci/clients/NAME.py` or `NAME.js`, which prints a line `operation<TAB>ok|FAIL<TAB>reason` per check.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use crate::server::{self, Server};
use crate::tools::{conda_environment, debian, python_environment};
use crate::workspace;

/// What a server may have resident, whatever is asked of it. Each core beyond six adds 32 MiB for bodies.
const RESIDENT_BYTES_MAX: u64 = 400 << 20;
/// A read cache of 64 MiB. The default grows with the machine, and could hide a whole object that a request keeps in memory.
const SMALL_CACHE: [&str; 2] = ["--cache-bytes", "67108864"];
/// The first is no client, but the lines that `keepstone up` prints for two of them. The last is the Helm chart.
pub const CLIENTS: [&str; 34] = [
    "snippets",
    "awscli",
    "awscli-iam",
    "boto3",
    "boto3-access",
    "boto3-select",
    "s3cmd",
    "rclone",
    "pyarrow",
    "s5cmd",
    "restic",
    "samtools",
    "s3fs",
    "polars",
    "minio-py",
    "minio-js",
    "aws-js",
    "chromium",
    "mc",
    "late-failure",
    "minio-server",
    "minio-judge",
    "minio-move",
    "minio-admin",
    "minio-volume",
    "copies",
    "vault",
    "s3fs-fuse",
    "opentofu",
    "opentofu-iam",
    "nginx",
    "caddy",
    "website",
    "helm",
];
/// From PyPI into an environment of our own.
const PACKAGES: [&str; 7] = ["awscli", "boto3", "s3cmd", "pyarrow", "s5cmd", "minio", "polars"];
/// From npm.
const MODULES: [&str; 5] =
    ["minio", "@aws-sdk/client-s3", "@aws-sdk/lib-storage", "@aws-sdk/s3-presigned-post", "@aws-sdk/s3-request-presigner"];
/// By these variables the clients find a certificate to trust.
const TRUST: [&str; 4] = ["AWS_CA_BUNDLE", "CURL_CA_BUNDLE", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"];
/// Variables with these prefixes configure a client.
const SETTINGS: [&str; 6] = ["AWS_", "RCLONE_", "RESTIC_", "MC_", "TF_", "TOFU_"];
/// For the clients that address the server by name.
const DOMAIN: &str = "s3.localhost";
/// Room for the small files, the replicas' logs and other users of the disk.
const SPARE_BYTES: u64 = 2 << 30;
/// Sizes at which something changes: nothing, one byte, the largest inline object, a stripe, a blob.
const SIZES: [u64; 7] = [0, 1, 8 << 10, (8 << 10) + 1, 1 << 20, (8 << 20) + 1, 64 << 20];

struct Options {
    bytes_max: u64,
    only: Vec<String>,
    /// `http`, `https` or both.
    schemes: &'static [&'static str],
    /// The release build of this checkout, unless another one is named.
    binary: Option<PathBuf>,
}

/// What one client said.
#[derive(Default)]
struct Results {
    /// operation -> reason for failing, if it did.
    operations: BTreeMap<String, Option<String>>,
    resident_peak: Option<u64>,
    seconds: f64,
}

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let options = parse(arguments)?;
    let folder = workspace::root().join("target/clients");
    std::fs::create_dir_all(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let binary = options.binary.clone().map_or_else(server::build_release, Ok)?;
    // Drivers run it from their own folders.
    let binary = binary.canonicalize().map_err(|error| format!("{}: {error}", binary.display()))?;
    let mut runs = Vec::new();
    for client in CLIENTS.into_iter().filter(|client| options.only.iter().any(|only| only == client)) {
        let venv = install(client, &folder)?;
        let schemes = match client {
            // These start servers of their own.
            "copies" | "helm" | "minio-admin" | "minio-judge" | "minio-move" | "minio-volume" | "vault" => &["http"][..],
            // Its uploads trust only the system's certificates, which a test must not change.
            "samtools" => &["http"],
            _ => options.schemes,
        };
        runs.extend(schemes.iter().map(|scheme| (client, *scheme, venv.clone())));
    }
    let _ = std::fs::remove_dir_all(folder.join("server"));
    check_space(&folder, options.bytes_max)?;
    let files = make_files(&folder.join("files"), options.bytes_max)?;

    let mut all = Vec::new();
    for (client, scheme, venv) in runs {
        // A fresh server for each: its memory is this client's doing, and its disk space is given back.
        let flags = [&SMALL_CACHE, server_flags(client)].concat();
        let mut server = Server::start(&binary, &folder.join("server"), scheme == "https", &flags)?;
        println!("{client}, {scheme}:");
        let begun = Instant::now();
        let mut results = run_client(client, &venv, &binary, &server, &folder, &files)?;
        results.seconds = begun.elapsed().as_secs_f64();
        if let Some(reason) = server.ended() {
            results.operations.insert("server".to_owned(), Some(reason));
        }
        results.resident_peak = server.resident_peak();
        let allowed_bytes = RESIDENT_BYTES_MAX + (32 << 20) * crate::parallel::processors().saturating_sub(6) as u64;
        let resident = match results.resident_peak {
            Some(bytes) if bytes < allowed_bytes => None,
            Some(bytes) => Some(format!("{} MiB resident, {} allowed", bytes >> 20, allowed_bytes >> 20)),
            None => Some("the server's memory cannot be read".to_owned()),
        };
        results.operations.insert("memory".to_owned(), resident);
        all.push((format!("{client}, {scheme}"), results));
    }
    let _ = std::fs::remove_dir_all(folder.join("server"));
    Ok(report(&all, &binary))
}

fn parse(arguments: &[String]) -> Result<Options, String> {
    let mut options = Options { bytes_max: 5 << 30, only: Vec::new(), schemes: &["http", "https"], binary: None };
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        match argument.as_str() {
            "--quick" => options.bytes_max = 64 << 20,
            "--max-size" => options.bytes_max = parse_bytes(rest.next().ok_or("--max-size needs a size like 512MiB")?)?,
            "--http" => options.schemes = &["http"],
            "--https" => options.schemes = &["https"],
            "--binary" => options.binary = Some(rest.next().ok_or("--binary needs a file")?.into()),
            "--only" => {
                let client = rest.next().ok_or("--only needs the name of a client")?;
                if !CLIENTS.contains(&client.as_str()) {
                    return Err(format!("no client \"{client}\"; there are: {}", CLIENTS.join(", ")));
                }
                options.only.push(client.clone());
            }
            other => return Err(format!("clients has no option \"{other}\"; `cargo ci help` lists them")),
        }
    }
    if options.only.is_empty() {
        options.only = CLIENTS.iter().map(|client| (*client).to_owned()).collect();
    }
    if options.bytes_max > 5 << 30 {
        return Err("--max-size: one PUT takes at most 5GiB".to_owned());
    }
    Ok(options)
}

/// The flags of `keepstone up` that only `client` needs.
fn server_flags(client: &str) -> &'static [&'static str] {
    match client {
        "nginx" | "caddy" => &["--domains", DOMAIN, "--trusted-proxies", "127.0.0.1"],
        "website" => &["--website", "127.0.0.1:0", "--website-domains", "sites.test"],
        "opentofu" => &["--domains", DOMAIN],
        _ => &[],
    }
}

/// Refuse a run that would fill the disk: the largest file is stored whole and in parts, each half as large again, and downloaded.
fn check_space(folder: &Path, bytes_max: u64) -> Result<(), String> {
    let made = folder.join(format!("files/{bytes_max}.bin"));
    let sources = if std::fs::metadata(made).is_ok_and(|made| made.len() == bytes_max) { 0 } else { bytes_max };
    let needed = 4 * bytes_max + sources + SPARE_BYTES;
    let output = Command::new("df").args(["--output=avail", "--block-size=1"]).arg(folder).output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).map_err(|error| format!("df: {error}"))?;
    let free: u64 = text.lines().nth(1).and_then(|line| line.trim().parse().ok()).ok_or_else(|| format!("df says \"{text}\""))?;
    if free < needed {
        let (free, needed) = (free >> 20, needed >> 20);
        return Err(format!("{free} MiB are free in {}, {needed} MiB are needed: choose a smaller --max-size", folder.display()));
    }
    Ok(())
}

/// Bytes of `64MiB`, `5GiB`, `100`.
fn parse_bytes(text: &str) -> Result<u64, String> {
    let digits = text.trim_end_matches(|c: char| c.is_alphabetic());
    let shift = match &text[digits.len()..] {
        "" | "B" => 0,
        "KiB" => 10,
        "MiB" => 20,
        "GiB" => 30,
        unit => return Err(format!("unknown unit \"{unit}\" in \"{text}\": KiB, MiB, GiB")),
    };
    let number: u64 = digits.parse().map_err(|_| format!("\"{text}\" is no size like 64MiB"))?;
    number.checked_shl(shift).filter(|bytes| bytes >> shift == number).ok_or_else(|| format!("{text} is too large"))
}

/// Install what `client` needs; returns its Python environment.
fn install(client: &str, folder: &Path) -> Result<PathBuf, String> {
    match client {
        "rclone" | "restic" | "samtools" => debian(client).map(drop)?,
        "s3fs-fuse" => debian("s3fs").map(drop)?,
        "mc" => conda_environment(&conda_folder(folder, client), &["minio-client"])?,
        "late-failure" => {
            debian("nginx")?;
            conda_environment(&conda_folder(folder, client), &["minio-client"])?;
            node_modules(folder)?;
            return python_environment(folder.join("venv-obstore"), &["obstore"]);
        }
        "minio-server" | "minio-move" => conda_environment(&conda_folder(folder, client), &["minio-server"])?,
        "minio-admin" | "minio-judge" => conda_environment(&conda_folder(folder, client), &["minio-server", "minio-client"])?,
        "minio-volume" => {
            conda_environment(&conda_folder(folder, client), &["minio-server", "minio-client"])?;
            conda_environment(&conda_folder(folder, "minio-volume-2023"), &["minio-server=2023.08"])?;
            return python_environment(folder.join("venv-volume"), &["boto3", "msgpack", "xxhash"]);
        }
        "vault" => conda_environment(&conda_folder(folder, client), &["vault"])?,
        "copies" => {
            ["radosgw", "ceph-mon", "ceph-osd", "faketime"].into_iter().try_for_each(|program| debian(program).map(drop))?;
            conda_environment(&conda_folder(folder, client), &["minio-server"])?;
        }
        "opentofu" | "opentofu-iam" => conda_environment(&conda_folder(folder, client), &["opentofu", "terraform-provider-aws>=6.23"])?,
        "caddy" => debian("openssl").and_then(|_| conda_environment(&conda_folder(folder, client), &["caddy"]))?,
        "chromium" | "nginx" => debian("openssl").and_then(|_| debian(client)).map(drop)?,
        "website" => ["openssl", "chromium", "nginx"].into_iter().try_for_each(|program| debian(program).map(drop))?,
        "helm" => {
            debian("openssl")?;
            conda_environment(&conda_folder(folder, client), &["kubernetes-helm", "bubblewrap"])?;
            let packages = ["boto3", "pyyaml", "kubernetes-validate", "cloudcoil-models-prometheus-operator"];
            return python_environment(folder.join("venv-helm"), &packages);
        }
        "minio-js" | "aws-js" => node_modules(folder)?,
        "boto3-select" => return python_environment(folder.join("venv-select"), &["boto3", "duckdb"]),
        // It pins botocore, which would hold back awscli and boto3.
        "s3fs" => return python_environment(folder.join("venv-s3fs"), &["s3fs"]),
        _ => {}
    }
    python_environment(folder.join("venv"), &PACKAGES)
}

fn conda_folder(folder: &Path, client: &str) -> PathBuf {
    // The AWS provider is large, and is installed once.
    folder.join(format!("conda-{}", client.trim_end_matches("-iam")))
}

/// The clients in JavaScript, from npm.
fn node_modules(folder: &Path) -> Result<(), String> {
    if MODULES.iter().all(|module| folder.join("node_modules").join(module).exists()) {
        return Ok(());
    }
    println!("installing {} (npm) in {}", MODULES.join(" "), folder.join("node_modules").display());
    let mut install = Command::new(debian("npm")?);
    install.args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"]).arg(folder).args(MODULES);
    workspace::must("npm install", &mut install)
}

/// Files of incompressible bytes, one per size up to `bytes_max`; kept for the next run.
fn make_files(folder: &Path, bytes_max: u64) -> Result<Vec<PathBuf>, String> {
    let fail = |error: std::io::Error| format!("{}: {error}", folder.display());
    std::fs::create_dir_all(folder).map_err(fail)?;
    let mut sizes: Vec<u64> = SIZES.iter().copied().filter(|size| *size < bytes_max).collect();
    sizes.push(bytes_max);
    let mut files = Vec::new();
    for size in sizes {
        let file = folder.join(format!("{size}.bin"));
        if std::fs::metadata(&file).is_ok_and(|made| made.len() == size) {
            files.push(file);
            continue;
        }
        let mut out = std::io::BufWriter::with_capacity(1 << 20, std::fs::File::create(&file).map_err(fail)?);
        let mut state = size ^ 0x9e37_79b9_7f4a_7c15;
        let mut left = size;
        while left > 0 {
            // splitmix64
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut z = state;
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            let word = (z ^ (z >> 31)).to_le_bytes();
            let take = left.min(8) as usize;
            out.write_all(&word[..take]).map_err(fail)?;
            left -= take as u64;
        }
        out.flush().map_err(fail)?;
        files.push(file);
    }
    Ok(files)
}

fn run_client(client: &str, venv: &Path, binary: &Path, server: &Server, folder: &Path, files: &[PathBuf]) -> Result<Results, String> {
    let work = folder.join("work").join(client);
    if work.exists() {
        std::fs::remove_dir_all(&work).map_err(|error| format!("{}: {error}", work.display()))?;
    }
    std::fs::create_dir_all(&work).map_err(|error| format!("{}: {error}", work.display()))?;
    let drivers = workspace::root().join("ci/clients");
    let (script, mut command) = match drivers.join(format!("{client}.js")) {
        script if script.exists() => (script, Command::new("node")),
        _ => (drivers.join(format!("{client}.py")), Command::new(venv.join("bin/python"))),
    };
    // Nothing of the user's own configuration takes part: profiles, certificate bundles, proxies, flags of rclone.
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        if SETTINGS.iter().any(|prefix| name.starts_with(prefix)) || name.to_ascii_lowercase().ends_with("_proxy") {
            command.env_remove(name);
        }
    }
    let mut child = command
        .arg(&script)
        .args(files)
        .current_dir(&work)
        .env("KEEPSTONE_ENDPOINT", &server.url)
        .env("KEEPSTONE_BIN", venv.join("bin"))
        .env("KEEPSTONE_CONDA", conda_folder(folder, client))
        .env("KEEPSTONE_DOMAIN", DOMAIN)
        .env("KEEPSTONE_PRINTED", server.log())
        .env("NODE_PATH", folder.join("node_modules"))
        .env("KEEPSTONE_BINARY", binary)
        .env("KEEPSTONE_DATA_FOLDER", &server.data)
        .envs(server.certificate.iter().flat_map(|file| TRUST.map(|name| (name, file))))
        .env("AWS_ACCESS_KEY_ID", server::ACCESS_KEY)
        .env("AWS_SECRET_ACCESS_KEY", server::SECRET_KEY)
        .env("AWS_DEFAULT_REGION", "us-east-1")
        .env("AWS_CONFIG_FILE", work.join("aws-config"))
        .env("AWS_SHARED_CREDENTIALS_FILE", work.join("aws-credentials"))
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("HOME", &work)
        .env("NO_PROXY", "127.0.0.1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cannot start {}: {error}", script.display()))?;
    let (mut results, mut is_skipped) = (Results::default(), false);
    let output = child.stdout.take().expect("piped above");
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        let mut fields = line.splitn(3, '\t');
        match (fields.next(), fields.next(), fields.next()) {
            (Some(operation), Some("ok"), note) => {
                println!("  {operation:<34} ok    {}", note.unwrap_or(""));
                results.operations.entry(family(operation)).or_insert(None);
            }
            (Some(operation), Some("FAIL"), reason) => {
                let reason = reason.unwrap_or("no reason given").to_owned();
                println!("  {operation:<34} FAIL  {reason}");
                let first = results.operations.entry(family(operation)).or_insert(None);
                first.get_or_insert(format!("{operation}: {reason}"));
            }
            _ => {
                is_skipped |= line.contains("SKIPPED");
                println!("  {line}");
            }
        }
    }
    if results.operations.is_empty() && !is_skipped {
        results.operations.insert("script".to_owned(), Some("its driver reported no check".to_owned()));
    }
    let status = child.wait().map_err(|error| format!("waiting for {client}: {error}"))?;
    if !status.success() {
        results.operations.insert("script".to_owned(), Some(format!("its driver ended with {status}")));
    }
    let _ = std::fs::remove_dir_all(&work);
    Ok(results)
}

/// `put 5 GiB` belongs to column `put`.
fn family(operation: &str) -> String {
    operation.split(' ').next().unwrap_or(operation).to_owned()
}

fn report(all: &[(String, Results)], binary: &Path) -> ExitCode {
    let mut columns: Vec<String> = all.iter().flat_map(|(_, results)| results.operations.keys().cloned()).collect();
    columns.sort();
    columns.dedup();
    println!("\n| client | {} | resident peak | time |", columns.join(" | "));
    println!("|{}", "---|".repeat(columns.len() + 3));
    let mut failures = Vec::new();
    let (mut passed, mut failed) = (0, 0);
    for (client, results) in all {
        print!("| {client} |");
        for column in &columns {
            match results.operations.get(column) {
                None => print!(" - |"),
                Some(None) => {
                    passed += 1;
                    print!(" ok |");
                }
                Some(Some(reason)) => {
                    failed += 1;
                    failures.push(format!("{client}: {reason}"));
                    print!(" FAIL |");
                }
            }
        }
        let peak = results.resident_peak.map_or("?".to_owned(), |bytes| format!("{} MiB", bytes >> 20));
        println!(" {peak} | {:.0} s |", results.seconds);
    }
    for failure in &failures {
        println!("FAIL {failure}");
    }
    println!("{passed} passed, {failed} failed ({})", binary.display());
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read() {
        assert_eq!(parse_bytes("64MiB"), Ok(64 << 20));
        assert_eq!(parse_bytes("100"), Ok(100));
        assert!(parse_bytes("5GB").is_err() && parse_bytes("x").is_err() && parse_bytes("99999999999GiB").is_err());
        assert!(parse(&["--max-size".to_owned(), "6GiB".to_owned()]).is_err());
    }
}
