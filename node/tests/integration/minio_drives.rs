//! `keepstone server` on the drives of real MinIO servers, which `crates/minio-volume/tests/volumes/make.py` has filled.

use crate::from_minio::{anonymous, ask, server};
use crate::full::Mount;
use crate::machines::eventually;
use crate::ports;
use crate::process::{Process, keepstone};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use crate::three_zones::{CommandOutput, said};
use jepsen_like::s3::{Auth, Client, Credentials, Request};
use minio_volume::{RealFolder, WritableFolder};
use node_operator::freeing::Remover;
use runtime::process::block_on;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

pub(crate) const MASTER_KEY: (&str, &str) = ("MINIO_KMS_SECRET_KEY", "site-key:MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=");

pub(crate) fn unpack_into(name: &str, folder: &Path) {
    let archive = format!("{}/../crates/minio-volume/tests/volumes/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    assert!(Command::new("tar").args(["-xzf", &archive, "-C"]).arg(folder).status().unwrap().success());
}

fn unpack(name: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    unpack_into(name, folder.path());
    folder
}

/// The owner, mode and content of `path` and all below it, but for what a conversion adds.
fn minios_files(path: &Path) -> BTreeMap<PathBuf, (u32, u32, Vec<u8>)> {
    let found = fs::symlink_metadata(path).unwrap();
    let content = if found.is_dir() { Vec::new() } else { fs::read(path).unwrap() };
    let mut files = BTreeMap::from([(path.to_owned(), (found.uid(), found.mode(), content))]);
    for entry in fs::read_dir(path).into_iter().flatten() {
        let inner = entry.unwrap().path();
        if !inner.ends_with(".keepstone") && !inner.ends_with(".minio.sys/keepstone.toml") {
            files.extend(minios_files(&inner));
        }
    }
    files
}

/// Every version has the bytes and the ETag that MinIO gave for it.
fn assert_serves_all(up: &Up, folder: &Path) {
    let answers: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("answers.json")).unwrap()).unwrap();
    block_on(async {
        let client = up.client();
        for (bucket, versions) in answers["buckets"].as_object().unwrap() {
            for version in versions.as_array().unwrap().iter().filter(|version| version["object"].is_object()) {
                let (key, id) = (version["key"].as_str().unwrap(), version["id"].as_str().unwrap());
                let (headers, body) = client.call_whole(&Request::object("GET", bucket, key).query("versionId", id)).await.unwrap();
                assert_eq!(version["object"]["sha256"], hex::encode(Sha256::digest(&body)), "{bucket}/{key}");
                assert_eq!(version["object"]["etag"], headers["etag"].to_str().unwrap().trim_matches('"'), "{bucket}/{key}");
            }
        }
    });
}

/// Runs `keepstone LINE --data DATA`.
fn command(data: &Path, line: &str) -> CommandOutput {
    said(&Vec::from_iter(line.split(' ').chain(["--data", data.to_str().unwrap()])))
}

/// Runs `keepstone import LINE --users --dry-run` in `folder`, which must succeed. Returns its remarks.
fn dry_run(folder: &Path, line: &str, variables: &[(&str, &str)]) -> String {
    let mut import = keepstone();
    import.current_dir(folder).envs(variables.iter().copied()).arg("import").args(line.split(' ')).args(["--users", "--dry-run"]);
    let output = import.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn until_status_says(data: &Path, words: &str) {
    eventually(|| {
        let status = command(data, "status").stdout;
        if status.contains(words) { Ok(()) } else { Err(status) }
    });
}

/// `None` if nothing answers at `address`.
fn status_at(address: SocketAddr, (access_key, secret_key): (&str, &str), request: Request) -> Option<u16> {
    block_on(async { Some(Client::new(address, Credentials::new(access_key, secret_key), "us-east-1").send(&request).await.ok()?.status) })
}

/// The digest that a refusal asks for.
fn digest_in(printed: &str) -> String {
    let (_, rest) = printed.rsplit_once("--minio-accept ").unwrap_or_else(|| panic!("{printed}"));
    rest.chars().take_while(char::is_ascii_hexdigit).collect()
}

#[test]
fn a_drive_is_converted_with_its_locks_and_rights_and_minios_files_stay_as_they_are() {
    let folder = unpack("one-drive");
    let data = folder.path().join("drive");
    let before = minios_files(&data);
    let up = server(folder.path(), "drive", &[]).unwrap();
    for words in ["MinIO's files still hold", "--minio-files delete", "dropped from keys"] {
        assert!(up.printed.contains(words) && !up.printed.contains("NEW and empty"), "{words}: {}", up.printed);
    }
    assert_serves_all(&up, folder.path());
    until_status_says(&data, "MinIO's files still hold");

    let head = |key| ask(&up, "us-east-1", Request::object("HEAD", "vault", key)).1;
    assert!(head("kept").contains("COMPLIANCE") && head("kept").contains("2099-01-02T00:00:00"), "{}", head("kept"));
    assert!(head("held").contains(r#""x-amz-object-lock-legal-hold": "ON""#), "{}", head("held"));

    let narrow = |bucket, key| status_at(up.address, ("annnarrow", "narrow-secret-123"), Request::object("GET", bucket, key));
    assert_eq!([narrow("vault", "kept"), narrow("files", "size/1")], [Some(200), Some(403)]);
    assert!(command(&data, "access-key disable ann").success);
    eventually(|| if narrow("vault", "kept") == Some(403) { Ok(()) } else { Err("the service account outlives its parent".into()) });

    // Another conversion would bring the object and the key back.
    assert_eq!(ask(&up, "us-east-1", Request::object("DELETE", "files", "size/1")).0, 204);
    up.kill();
    let up = server(folder.path(), "drive", &[]).unwrap();
    assert_eq!(ask(&up, "us-east-1", Request::object("GET", "files", "size/1")).0, 404);
    assert_eq!(status_at(up.address, ("ann", "ann-secret-123"), Request::object("GET", "vault", "kept")), Some(403));
    up.stop();
    assert!(minios_files(&data) == before);
}

#[test]
fn a_conversion_is_live_but_serves_nobody_and_goes_on_after_kills() {
    let folder = unpack("one-drive");
    let data = folder.path().join("drive");
    let systemd = UnixDatagram::bind(folder.path().join("notify")).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    for (signal, awaited) in [("KILL", ""), ("KILL", "cluster.toml"), ("TERM", "rpc-address"), ("KILL", "drive-1/slots")] {
        let address = SocketAddr::from(([127, 0, 0, 1], ports::reserve()));
        let mut start = keepstone();
        start.args(["server", "drive", "--metrics", "off", "--console-address", "off", "--address", &address.to_string()]);
        start.current_dir(folder.path()).env("HOME", folder.path()).env("NOTIFY_SOCKET", "notify");
        start.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY);
        let (process, _) = Process::start_until(start, "found MinIO's drives").unwrap();
        let paths = ["/minio/health/live", "/minio/health/ready", "/nothing"];
        let answers = paths.map(|path| status_at(address, ("", ""), Request::new("GET", path).auth(Auth::Anonymous)));
        let health = said(&["health", &address.to_string()]);
        let mut message = [0; 19];
        systemd.recv(&mut message).unwrap();
        assert_eq!(&message, b"EXTEND_TIMEOUT_USEC");
        // On a busy machine the conversion may be faster than these questions.
        let is_finished = || data.join(".minio.sys/keepstone.toml").exists();
        assert!(
            is_finished() || (answers == [200, 503, 503].map(Some) && health.stderr.contains("MinIO's drives")),
            "{answers:?} {health:?}"
        );
        eventually(|| if data.join(".keepstone").join(awaited).exists() { Ok(()) } else { Err(format!("no {awaited}")) });
        process.stop(signal);
        if is_finished() {
            break;
        }
    }
    assert_serves_all(&server(folder.path(), "drive", &[]).unwrap(), folder.path());
}

#[test]
fn the_store_secret_stays_sealed_under_the_master_key_in_every_folder() {
    let folder = unpack("four-drives");
    let at = |name: &str| folder.path().join(name);
    assert!(server(folder.path(), "drive{1...4}", &[]).is_err() && !at("drive1/.keepstone").exists());
    assert!(server(folder.path(), "drive{1...5}", &[MASTER_KEY]).err().unwrap().contains("MinIO had 4 drives"));
    let up = server(folder.path(), "drive{1...4}", &[MASTER_KEY]).unwrap();
    assert!(up.printed.contains("rs(2,2)"), "{}", up.printed);
    // The conversion copies many encrypted objects at once.
    assert_eq!(up.printed.matches("encryption is now in use").count(), 1, "{}", up.printed);
    assert_serves_all(&up, folder.path());

    until_status_says(&at("drive3"), "in 4 of 4 folders");
    assert!(command(&at("drive3"), "encryption-key list").stdout.contains("site-key"));
    assert!(command(&at("drive3"), "encryption-key export").stderr.contains("Put MINIO_KMS_SECRET_KEY back"));
    assert!(!command(&at("drive3"), "access-key rotate ann").success);
    let exported = keepstone().args(["encryption-key", "export", "--data"]).arg(at("drive3")).envs([MASTER_KEY]).output().unwrap();
    let secret = String::from_utf8(exported.stdout).unwrap();
    assert_eq!(secret.trim().len(), 64);
    // The keeper writes this copy anew from memory.
    let copy = at("drive2/.keepstone/cluster-copy.toml");
    fs::remove_file(&copy).unwrap();
    eventually(|| if copy.exists() { Ok(()) } else { Err("no new copy".into()) });
    let identity = fs::read_to_string(at("drive1/.keepstone/cluster.toml")).unwrap();
    assert!(fs::read_to_string(&copy).unwrap() == identity && !identity.contains(secret.trim()));
    up.stop();

    let another = format!("site-key:{}=", "A".repeat(43));
    for (key, words) in [("", "Put MINIO_KMS_SECRET_KEY back"), (another.as_str(), "does not open the store's secret")] {
        let printed = server(folder.path(), "drive{1...4}", &[(MASTER_KEY.0, key)]).err().unwrap();
        assert!(printed.contains(words), "{printed}");
    }
}

#[test]
fn a_loss_stops_the_start_before_it_writes_until_its_digest_is_accepted() {
    let folder = unpack("refused");
    let printed = server(folder.path(), "drive", &[]).err().unwrap();
    assert!(printed.contains("customer") && printed.contains("tiered"), "{printed}");
    assert!(server(folder.path(), "drive --minio-accept 0123456789abcdef", &[]).is_err());
    assert!(!folder.path().join("drive/.keepstone").exists());
    let up = server(folder.path(), "drive", &[("KEEPSTONE_UP_MINIO_ACCEPT", &digest_in(&printed))]).unwrap();
    // The older version must not pass for the one that was left out.
    assert_eq!(ask(&up, "us-east-1", Request::object("GET", "refused", "customer")).0, 404);
}

#[test]
fn too_little_space_stops_the_start_before_it_writes() {
    let Some(mount) = Mount::new("40m") else { return };
    let folder = mount.folder.path();
    unpack_into("one-drive", folder);
    let printed = server(folder, "drive", &[]).err().unwrap();
    assert!(printed.contains("does not fit") && printed.contains("keepstone import FOLDER"), "{printed}");
    // The objects alone would fit.
    let forecast = dry_run(folder, "drive", &[]);
    assert!(forecast.contains("would not start") && forecast.contains("does not fit"), "{forecast}");
    assert!(!folder.join("drive/.keepstone").exists());
}

#[test]
fn a_dry_run_counts_the_users_and_plans_the_store_as_the_first_start_does() {
    let folder = unpack("four-drives");
    let drives = "drive1 drive2 drive3 drive4";
    let printed = dry_run(folder.path(), drives, &[MASTER_KEY]);
    for words in ["would have room on these folders: with rs(2,2)", "would bring 1 of 1 user, 1 of 1 service account"] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    let printed = dry_run(folder.path(), drives, &[MASTER_KEY, ("MINIO_STORAGE_CLASS_STANDARD", "EC:1")]);
    assert!(printed.contains("with rs(3,1)"), "{printed}");
    let printed = dry_run(folder.path(), &format!("{drives} --bucket files"), &[MASTER_KEY]);
    assert!(!printed.contains("would have room"), "{printed}");
}

#[test]
fn later_writes_of_minio_and_a_missing_store_stop_the_start() {
    let folder = unpack("old-containers");
    let data = folder.path().join("drive");
    let run_minio = |name: &str| fs::create_dir(data.join(".minio.sys/tmp").join(name)).unwrap();
    let up = server(folder.path(), "drive", &[]).unwrap();
    run_minio("idle");
    until_status_says(&data, "minio-converted");
    up.stop();
    let up = server(folder.path(), "drive", &[]).unwrap();
    assert!(up.printed.contains("compared with their state"), "{}", up.printed);
    up.stop();

    run_minio("deleting");
    fs::remove_dir_all(data.join("container-0/doc")).unwrap();
    let printed = server(folder.path(), "drive", &[]).err().unwrap();
    assert!(printed.contains("MinIO has taken writes"), "{printed}");
    server(folder.path(), &format!("drive --minio-accept {}", digest_in(&printed)), &[]).unwrap().stop();
    // The acceptance lasts, and a stray variable leads to no empty store.
    let up = server(folder.path(), "stray", &[("MINIO_VOLUMES", "drive")]).unwrap();
    assert_serves_all(&up, folder.path());
    up.stop();
    assert!(Up::try_start(&data).err().unwrap().contains("keepstone server"));

    fs::rename(data.join(".keepstone"), folder.path().join("away")).unwrap();
    let printed = server(folder.path(), "drive", &[]).err().unwrap();
    assert!(printed.contains("converted before") && !data.join(".keepstone").exists(), "{printed}");
}

#[test]
fn only_the_store_changes_hands_until_minios_files_are_to_be_freed() {
    let folder = unpack("one-drive");
    let data = folder.path().join("drive");
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let run_as = ("KEEPSTONE_RUN_AS", "10001:10001");
    let before = minios_files(&data);
    server(folder.path(), "drive", &[run_as]).unwrap().stop();
    assert!(minios_files(&data) == before);
    if runtime::owner::is_root() && !runtime::owner::is_rootless() {
        assert_eq!(fs::metadata(data.join(".keepstone/cluster.toml")).unwrap().uid(), 10001);
    } else {
        // The test harness would hide `eprintln!`.
        std::io::stderr().write_all(b"SKIPPED TEST of a conversion that leaves root: it needs root\n").unwrap();
    }

    let up = server(folder.path(), "drive", &[run_as, ("KEEPSTONE_UP_MINIO_FILES", "delete")]).unwrap();
    eventually(|| {
        let is_freed = fs::read_to_string(data.join(".keepstone/minio.toml")).unwrap().contains("is_freed = true");
        if is_freed { Ok(()) } else { Err(command(&data, "status").stdout) }
    });
    assert!(!data.join("files/size/1/xl.meta").exists());
    up.kill();
    // Even a start of MinIO that fails renews this time.
    fs::create_dir(data.join(".minio.sys/tmp/failed")).unwrap();
    let up = server(folder.path(), "drive", &[run_as]).unwrap();
    assert!(!up.printed.contains("MinIO's files") && anonymous(&up, "GET", "/nothing").0 == 200, "{}", up.printed);
    assert_serves_all(&up, folder.path());
}

#[test]
fn what_is_whole_of_a_key_whose_removal_was_cut_short_is_compared_again() {
    let folder = unpack("one-drive");
    let data = folder.path().join("drive");
    let open = || Remover::open(vec![Arc::new(RealFolder::new(&data)) as Arc<dyn WritableFolder>], None).unwrap();
    let files = open().volume().key_files("history", "doc").unwrap();
    let to_compare = || open().read_versions(&files).unwrap().versions.len();
    let all = to_compare();
    assert!(all > 1 && files.drives[0].parts.len() == 1, "one version has a part, and the others are inline");

    let note = serde_json::json!({ "format_version": 1, "begun": { "history": { "doc": [hex::encode(files.drives[0].digest)] } } });
    fs::write(data.join(".minio.sys/keepstone-freeing.json"), note.to_string()).unwrap();
    assert!(open().is_begun(&files));
    assert_eq!(to_compare(), all);
    fs::remove_file(data.join(&files.drives[0].parts[0])).unwrap();
    assert_eq!(to_compare(), all - 1);
}

mod slow {
    use super::*;

    #[test]
    fn minios_files_are_freed_on_a_disk_without_a_free_byte() {
        let Some(mount) = Mount::new("800m") else { return };
        let folder = mount.folder.path();
        let data = folder.join("drive");
        unpack_into("one-drive", folder);
        server(folder, "drive", &[]).unwrap().stop();
        let mut filler = fs::File::create(folder.join("filler")).unwrap();
        for bytes in [1 << 20, 4096] {
            while filler.write_all(&vec![1; bytes]).is_ok() {}
        }

        let up = server(folder, "drive --minio-files delete", &[]).unwrap();
        until_status_says(&data, "store-writable");
        eventually(|| {
            let is_freed = fs::read_to_string(data.join(".keepstone/minio.toml")).unwrap().contains("is_freed = true");
            if is_freed { Ok(()) } else { Err(command(&data, "status").stdout) }
        });
        assert!(!data.join("files/size/1/xl.meta").exists());
        assert_serves_all(&up, folder);
    }
}
