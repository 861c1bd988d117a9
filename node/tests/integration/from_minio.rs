//! `keepstone server` in place of `minio server`, and the variables of `up`.

use crate::machines::eventually;
use crate::ports;
use crate::process::{Process, keepstone};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use crate::three_zones::said;
use jepsen_like::s3::{Auth, Client, Credentials, Request};
use runtime::process::block_on;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

const OWN_KEYS: [(&str, &str); 2] = [("KEEPSTONE_ACCESS_KEY", ACCESS_KEY), ("KEEPSTONE_SECRET_KEY", SECRET_KEY)];

/// Runs `keepstone server LINE` in `folder`. An empty value unsets one of the root's keys.
pub(crate) fn server(folder: &Path, line: &str, variables: &[(&str, &str)]) -> Result<Up, String> {
    let address = SocketAddr::from(([127, 0, 0, 1], ports::reserve()));
    // One stream, so that all remarks come before the end of the banner.
    let mut command = std::process::Command::new("sh");
    command.args(["-c", "exec \"$0\" server \"$@\" 2>&1", crate::process::BINARY]).args(line.split(' '));
    command.args(["--address", &address.to_string(), "--metrics", "0"]).current_dir(folder).env("HOME", folder);
    command.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY).envs(variables.iter().copied());
    let (process, printed) = Process::start_until(command, "API: http")?;
    Ok(Up { process, address, printed })
}

/// The status of the answer, and its headers and body as text.
pub(crate) fn ask(up: &Up, region: &str, request: Request) -> (u16, String) {
    block_on(async {
        let reply = Client::new(up.address, Credentials::new(ACCESS_KEY, SECRET_KEY), region).send(&request).await.unwrap();
        let (status, headers) = (reply.status, format!("{:?}", reply.headers));
        (status, headers + &String::from_utf8_lossy(&reply.bytes(1 << 20).await.unwrap()))
    })
}

pub(crate) fn anonymous(up: &Up, method: &str, path: &str) -> (u16, String) {
    ask(up, "", Request::new(method, path).auth(Auth::Anonymous))
}

pub(crate) fn preflight(up: &Up, path: &str, origin: &str) -> u16 {
    ask(up, "", Request::new("OPTIONS", path).header("origin", origin).header("access-control-request-method", "PUT").auth(Auth::Anonymous))
        .0
}

fn buckets(up: &Up) -> Vec<String> {
    block_on(async { up.client().list_buckets().await.unwrap() })
}

#[test]
fn a_set_up_for_minio_gets_its_keys_buckets_regions_and_health_checks() {
    let folder = tempfile::tempdir().unwrap();
    for made in ["logs", "state", "No_Bucket", "full/file"] {
        fs::create_dir_all(folder.path().join("data").join(made)).unwrap();
    }
    fs::write(folder.path().join("password"), format!("{SECRET_KEY}\n")).unwrap();
    let variables = [
        ("MINIO_ROOT_PASSWORD", ""),
        ("MINIO_ROOT_PASSWORD_FILE", "password"),
        ("MINIO_DEFAULT_BUCKETS", "plain, shown:download"),
        ("MINIO_KMS_AUTO_ENCRYPTION", "off"),
        ("MINIO_SERVICE_HOST", "192.0.2.1"),
        ("MINIO_PORT", "tcp://192.0.2.1:9000"),
        ("MINIO_AUDIT_PORT_9000_TCP_PROTO", "tcp"),
    ];
    let up = server(folder.path(), "data --console-address :0", &variables).unwrap();
    for words in
        ["ignoring MINIO_KMS_AUTO_ENCRYPTION\n", "NEW and empty", "NO REDUNDANCY", "any region", "any origin", "on loopback", "not served"]
    {
        assert!(up.printed.contains(words) && !up.printed.contains(SECRET_KEY), "{words}: {}", up.printed);
    }
    assert_eq!(buckets(&up), ["logs", "plain", "shown", "state"]);
    assert_eq!([("GET", "/shown"), ("PUT", "/shown/a"), ("GET", "/plain")].map(|(how, path)| anonymous(&up, how, path).0), [200, 403, 403]);
    let located = "<CreateBucketConfiguration><LocationConstraint>auto</LocationConstraint></CreateBucketConfiguration>";
    assert_eq!(ask(&up, "auto", Request::bucket("PUT", "located").source(located.to_owned())).0, 200);
    assert_eq!(ask(&up, "eu-central-2", Request::bucket("GET", "logs").auth(Auth::Query { expires_s: 600 })).0, 200);
    assert_eq!(preflight(&up, "/plain/key", "https://a.test"), 200);
    assert_eq!(
        ["live", "ready", "cluster", "cluster/read"].map(|check| anonymous(&up, "GET", &format!("/minio/health/{check}")).0),
        [200; 4]
    );
    assert_eq!(ask(&up, "US", Request::object("PUT", "plain", "key").header("x-amz-acl", "public-read")).0, 200);
    let (status, text) = ask(&up, "", Request::new("PUT", "/minio/admin/v3/set-config-kv"));
    assert!(status == 501 && text.contains("keepstone settings"), "{text}");

    assert_eq!(ask(&up, "auto", Request::bucket("DELETE", "logs")).0, 204);
    up.kill();
    let up = server(folder.path(), "data --bucket minio:public,plain:public,shown", &[("MINIO_REGION", "us-east-1")]).unwrap();
    assert!(up.printed.contains("add --bucket logs") && !up.printed.contains("NEW and empty"), "{}", up.printed);
    assert_eq!(["us-east-1", "auto"].map(|region| ask(&up, region, Request::bucket("GET", "logs")).0), [404, 400]);
    assert!(up.printed.contains("shown exists and stays PUBLIC"), "{}", up.printed);
    assert!(up.printed.contains("plain exists and stays private"), "{}", up.printed);
    for key in ["health/live", "admin/v3/info"] {
        assert_eq!(ask(&up, "us-east-1", Request::object("PUT", "minio", key).source("mine".to_owned())).0, 200);
        assert!(anonymous(&up, "GET", &format!("/minio/{key}")).1.ends_with("mine"));
    }
    assert_eq!(anonymous(&up, "GET", "/minio/health/ready").0, 200);
}

#[test]
fn leading_slashes_are_dropped_on_request_unless_a_stored_key_has_one() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let status = || said(&["status", "--data", data.to_str().unwrap()]).stdout;
    let send = |up: &Up, method, key| ask(up, "us-east-1", Request::object(method, "app", key)).0;
    let up = server(folder.path(), "data --bucket app", &[("KEEPSTONE_UP_DROP_LEADING_SLASH", "true")]).unwrap();
    assert!(up.printed.contains("dropped from keys"), "{}", up.printed);
    assert_eq!([send(&up, "PUT", "/a"), send(&up, "GET", "a")], [200, 200]);
    assert!(!status().contains("leading-slash"), "{}", status());
    up.kill();

    let up = server(folder.path(), "data", &[]).unwrap();
    assert_eq!([send(&up, "GET", "/a"), send(&up, "PUT", "/b")], [404, 200]);
    up.kill();

    let up = server(folder.path(), "data --drop-leading-slash", &[]).unwrap();
    assert_eq!([send(&up, "GET", "/a"), send(&up, "GET", "a")], [400, 200]);
    assert!(status().contains(r#"bucket app has the key "/b""#), "{}", status());
}

#[test]
fn it_starts_as_minios_image_and_unit_do_and_never_leaves_its_store() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let systemd = UnixDatagram::bind(at("notify")).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    fs::write(at("config.env"), "export MINIO_VOLUMES=\"d{1...3}\"\nMINIO_STORAGE_CLASS_STANDARD=EC:1\n").unwrap();
    let variables = [
        ("MINIO_CONFIG_ENV_FILE", "config.env"),
        ("MINIO_ROOT_USER_FILE", "absent"),
        ("MINIO_KMS_SECRET_KEY_FILE", "absent"),
        ("NOTIFY_SOCKET", "notify"),
    ];
    let up = server(folder.path(), "unused -S certs --json --anonymous", &variables).unwrap();
    assert!(up.printed.contains("rs(2,1)") && up.printed.contains("WITHOUT TLS") && !up.printed.contains(ACCESS_KEY), "{}", up.printed);
    let mut message = [0; 7];
    systemd.recv(&mut message).unwrap();
    assert_eq!(&message, b"READY=1");
    fs::create_dir(at("d1/late")).unwrap();
    eventually(|| if buckets(&up) == ["late"] && at("d1/drive-1/map").exists() { Ok(()) } else { Err("no bucket, or no map".into()) });
    up.stop();

    // The bootstrap records alone must tell the scheme.
    for place in ["d1/state", "d1/drive-1", "d2/drive-2", "d3/drive-3"] {
        let _ = fs::remove_file(at(place).join("map"));
    }
    // As `fsGroup` leaves it.
    fs::set_permissions(at("d1/cluster.toml"), fs::Permissions::from_mode(0o660)).unwrap();
    let up = server(folder.path(), "d{1...3}", &[("MINIO_VOLUMES", "unused"), ("MINIO_STORAGE_CLASS_STANDARD", "EC:2")]).unwrap();
    for words in ["STAYS THERE", "keeps its scheme rs(2,1)", "rs(2,1) over"] {
        assert!(up.printed.contains(words) && !up.printed.contains("the configuration says"), "{words}: {}", up.printed);
    }
    assert!(buckets(&up) == ["late"] && !at("unused").exists());
}

#[test]
fn unusable_data_of_minio_and_a_wish_for_protection_stop_it_before_it_writes() {
    let folder = tempfile::tempdir().unwrap();
    let old = folder.path().join("old");
    fs::create_dir_all(old.join(".minio.sys")).unwrap();
    for (line, variable, words) in [
        ("new old", ("KEEPSTONE_RUN_AS", "10001:10001"), "cannot be converted"),
        (".", ("MINIO_UPDATE", "off"), "keepstone import"),
        ("new", ("MINIO_KMS_SECRET_KEY", "name:hidden"), "MINIO_KMS_SECRET_KEY asks for encryption"),
        ("new", ("MINIO_API_ROOT_ACCESS", "disabled"), "disables the root"),
        ("new", ("MINIO_DATA_DIR", "unmounted"), "MINIO_DATA_DIR names unmounted"),
        ("new", ("MINIO_CONFIG_ENV_FILE", "./absent"), "MINIO_CONFIG_ENV_FILE: cannot read"),
        ("new -S absent", ("MINIO_SCHEME", "https"), "asks for TLS"),
        ("new{1...4}", ("MINIO_STORAGE_CLASS_STANDARD", "EC:3"), "more parity"),
        ("new", ("MINIO_ROOT_PASSWORD", "hidden"), "8 to 128"),
        ("new", ("MINIO_ROOT_USER", ""), "set both"),
        ("new", ("KEEPSTONE_UP_TSL", "true"), "has no flag --tsl"),
        ("new", ("KEEPSTONE_UP_BUCKET", "good,Bad"), "KEEPSTONE_UP_BUCKET: \"Bad\""),
    ] {
        let printed = server(folder.path(), line, &[variable]).err().unwrap();
        assert!(printed.contains(words) && !printed.contains("hidden"), "{printed}");
        assert_eq!([folder.path(), &old].map(|path| fs::read_dir(path).unwrap().count()), [1, 1], "{line}");
    }
    // It ends at its first check, after the warning.
    assert!(Up::try_start_with(&old, &["--region", "?"], &[]).err().unwrap().contains("holds MinIO's data"));
}

#[test]
fn a_store_on_several_folders_takes_them_in_any_order_and_survives_the_first() {
    let folder = tempfile::tempdir().unwrap();
    let up = server(folder.path(), "d{1...4} --bucket kept", &[]).unwrap();
    assert!(up.printed.contains("MinIO would serve reads without any 2"), "{}", up.printed);
    let content = "x".repeat(100_000);
    let put = Request::object("PUT", "kept", "key").header("x-amz-server-side-encryption", "AES256").source(content.clone());
    assert_eq!(ask(&up, "auto", put).0, 200);
    up.stop();
    for (line, words) in [("e d1", "founded on 4"), ("e d3 d2 d4", "is not named"), ("d{1...5}", "drive add")] {
        let printed = server(folder.path(), line, &[]).err().unwrap();
        assert!(printed.contains(words), "{line}: {printed}");
    }
    fs::remove_dir_all(folder.path().join("d1")).unwrap();
    fs::create_dir_all(folder.path().join("d2/late")).unwrap();
    let up = server(folder.path(), "d4 d1 d3 d2", &[]).unwrap();
    assert!(up.printed.contains("REFUSED") && !up.printed.contains("NEW and empty"), "{}", up.printed);
    let line = |label: &str| up.printed.lines().find(|line| line.starts_with(label)).unwrap();
    assert!(line("  protection").contains("REDUCED by the 1 folder"), "{}", up.printed);
    assert!(["/d1", "/d2", "/d3", "/d4"].iter().all(|folder| line("  data").contains(folder)), "{}", up.printed);
    assert!(ask(&up, "auto", Request::object("GET", "kept", "key")).1.ends_with(&content));
    assert_eq!(buckets(&up), ["kept"]);
}

#[test]
fn server_takes_the_address_variables_of_up_and_names_its_own_flag_if_the_port_is_taken() {
    let folder = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let printed = server(folder.path(), "data", &[("KEEPSTONE_UP_ADMIN", &address), ("KEEPSTONE_UP_LISTEN", "loses")]).err().unwrap();
    assert!(printed.contains(&address) && printed.contains("--console-address takes another address"), "{printed}");
}

#[test]
fn variables_stand_for_the_flags_of_up_which_keeps_its_defaults() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path();
    let variables =
        [("KEEPSTONE_UP_FOLDERS", "1"), ("KEEPSTONE_UP_BUCKET", "one, two"), ("KEEPSTONE_UP_LISTEN", "loses"), ("KEEPSTONE_UP_TLS", "off")];
    let up = Up::try_start_with(data, &[], &[&OWN_KEYS[..], &variables].concat()).unwrap();
    assert_eq!((ask(&up, "auto", Request::bucket("GET", "two")).0, preflight(&up, "/one/key", "https://a.test")), (400, 403));
    assert!(keepstone().args(["bucket", "show", "two"]).env("KEEPSTONE_UP_DATA", data).output().unwrap().status.success());
    up.kill();
    assert!(Up::try_start_with(data, &["--folders", "6"], &[]).err().unwrap().contains("founded on 1 folder"));

    // As a file system with fixed modes shows it.
    fs::set_permissions(data.join("cluster.toml"), fs::Permissions::from_mode(0o777)).unwrap();
    assert!(Up::try_start(data).err().unwrap().contains("KEEPSTONE_ALLOW_EXPOSED_SECRETS=1"));
    let variables = [("KEEPSTONE_ALLOW_EXPOSED_SECRETS", "1"), ("KEEPSTONE_UP_ANY_REGION", "true")];
    let up = Up::try_start_with(data, &[], &[OWN_KEYS, variables].concat()).unwrap();
    assert!(ask(&up, "auto", Request::bucket("GET", "two")).0 == 200 && !data.join("drive-2").exists());

    let help = said(&["up", "-h"]).stdout;
    assert_eq!(help.lines().filter(|line| line.trim_start().starts_with("--")).count(), 10, "{help}");
}
