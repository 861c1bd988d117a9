//! The stores of level 10 that need more than a start and requests: an engine for their keys, a date, or a command.

use super::answers::ExpectedAnswers;
use super::{STORE, archive, export, nothing_wrong, release_named, releases};
use crate::accounts::Commands;
use crate::machines::{Machines, eventually};
use crate::server::Up;
use control::root_messages::RootCommand;
use jepsen_like::s3::{Credentials, Request};
use runtime::process::block_on;
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

/// Waits until all these checks have this result.
fn await_checks(data: &Path, codes: &[&str], result: &str) {
    eventually(|| {
        let status: Value = serde_json::from_str(&Commands(data).run("status --json").stdout).map_err(|error| error.to_string())?;
        let has_result =
            |code: &&str| status["checks"].as_array().unwrap().iter().any(|row| row["code"] == *code && row["result"] == result);
        codes.iter().all(has_result).ok_or_else(|| status.to_string())
    });
}

#[test]
fn objects_whose_keys_the_transit_engine_wraps_are_exported_and_read_back() {
    let release = release_named("level-10-transit");
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&release.join(STORE), folder.path());
    let data = folder.path().join("data");
    let want = ExpectedAnswers::read(&release.join("want-transit.json"));
    let token_path = folder.path().join("token");
    fs::write(&token_path, "token").unwrap();
    let token_file = token_path.to_str().unwrap();
    let url = start_engine();
    let flags = ["--transit-url", url.as_str(), "--transit-token-file", token_file];
    want.assert_exported(&export(std::slice::from_ref(&data), folder.path(), &flags));

    // The stored token file does not exist, so the store sends nothing to the stored address.
    let up = Up::start(&data);
    want.assert_reports(&data);
    await_checks(&data, &["key-moves-finished"], "failed");
    let read = |key: &str| block_on(async { up.client().send(&Request::object("GET", "wrapped", key)).await.unwrap().status });
    assert_eq!(read("moved-inline"), 503);
    Commands(&data).ok(&format!("encryption-key transit set {url} --token-file {token_file}"));
    for key in ["logged-inline", "logged-kms"] {
        eventually(|| if read(key) == 200 { Ok(()) } else { Err(format!("{key} cannot be read")) });
    }
    nothing_wrong(&release, &block_on(want.check(&up.client())));
}

/// The URL of a Transit engine that decrypts as that of `make/level_10.py` does.
fn start_engine() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            decrypt(stream);
        }
    });
    url
}

fn decrypt(mut stream: TcpStream) -> Option<()> {
    let mut request = Vec::new();
    BufReader::new(&stream).read_until(b'}', &mut request).ok()?;
    let (_, plaintext) = std::str::from_utf8(&request).ok()?.strip_suffix("\"}")?.split_once("vault:v1:")?;
    let body = json!({ "data": { "plaintext": plaintext } }).to_string();
    stream.write_all(format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).ok()
}

#[test]
fn a_jump_of_the_clocks_is_not_taken_for_downtime() {
    let mut machines = Machines::new();
    let made_s = archive::unpack(&release_named("level-10-clock").join(STORE), &machines.path("a1", ""));
    // Within a day of that date, only the stored jump can stop cluster time.
    machines.shift_clocks((made_s as i64 - (runtime::time::wall_ms() / 1000) as i64) / 86_400);
    machines.serve("a1", "keepstone up --data /data");
    eventually(|| {
        let (Ok(status) | Err(status)) = machines.attempt("a1", "keepstone status --data /data");
        if status.contains("have jumped") { Ok(()) } else { Err(status) }
    });
}

#[test]
fn a_start_creates_no_declared_key_that_was_removed() {
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&release_named("level-10").join(STORE), folder.path());
    let data = folder.path().join("data");
    let file = folder.path().join("store.toml");
    fs::write(&file, "[[key]]\naccess_key = \"removed\"\nroot = true\nsecret_key_variable = \"SECRET\"\n").unwrap();
    let _up = Up::try_start_with(&data, &["--apply", file.to_str().unwrap()], &[("SECRET", "released-secret")]).unwrap();
    await_checks(&data, &["declaration-applied"], "failed");
    assert!(!Commands(&data).ok("access-key list").contains("removed"));
}

#[test]
fn server_starts_with_its_generated_keys_although_its_first_folder_is_empty() {
    for release in releases("server-killed.tar.zst") {
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join("server-killed.tar.zst"), folder.path());
        let first = folder.path().join("disks/1");
        let keys: node_local::config::Credentials = toml::from_str(&fs::read_to_string(first.join("credentials.toml")).unwrap()).unwrap();
        fs::remove_dir_all(&first).unwrap();
        fs::create_dir(&first).unwrap();
        let no_keys = [("MINIO_ROOT_USER", ""), ("MINIO_ROOT_PASSWORD", "")];
        let up = crate::from_minio::server(folder.path(), "disks/3 disks/1 disks/2", &no_keys).unwrap();
        let client = up.client().with_credentials(Credentials::new(keys.access_key, keys.secret_key));
        nothing_wrong(&release, &block_on(ExpectedAnswers::read(&release.join("want-server.json")).check(&client)));
    }
}

#[test]
fn an_export_is_imported() {
    for release in releases("export.tar.zst") {
        let mut machines = Machines::new();
        let made_s = archive::unpack(&release.join("export.tar.zst"), &machines.path("a1", ""));
        // No version is imported before its date.
        machines.shift_clocks(made_s.saturating_sub(runtime::time::wall_ms() / 1000).div_ceil(86_400) as i64);
        machines.serve("a1", "keepstone up --data /data --folders 1");
        machines.run("a1", "keepstone encryption-key create payroll --data /data");
        machines.run("a1", "keepstone import /export --verify --data /data");
        machines.stop("a1", "TERM");
        let up = Up::start(&machines.path("a1", "data"));
        nothing_wrong(&release, &block_on(ExpectedAnswers::read(&release.join("want-server.json")).check(&up.client())));
    }
}

#[test]
fn the_commands_that_no_store_replays_keep_their_bytes() {
    assert_eq!(RootCommand::EnterTenthLevel.encode(), [1, 127, 3]);
    assert_eq!(RootCommand::SkipVolumes { horizon: protocol::VolumeId(9) }.encode(), [1, 127, 5, 9]);
}

mod slow {
    use super::*;

    #[test]
    fn doubts_stay_with_and_without_the_notes_that_raised_them() {
        let release = release_named("level-10-doubt");
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join(STORE), folder.path());
        let data = folder.path().join("data");
        let want = ExpectedAnswers::read(&release.join("want-doubt.json"));
        let assert_doubted = || {
            let up = Up::start(&data);
            await_checks(&data, &["metadata-trusted", "copy-not-ahead", "objects-readable", "objects-whole"], "failed");
            want.assert_reports(&data);
            nothing_wrong(&release, &block_on(want.check(&up.client())));
        };
        assert_doubted();
        for holder in ["drive-1", "drive-2", "drive-3", "state"] {
            fs::remove_file(data.join(holder).join("reached")).unwrap();
        }
        assert_doubted();
    }
}
