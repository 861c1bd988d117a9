//! The stand-in for `mc`, as an init job runs it. `ci/clients/minio_starts.py` compares its policies with those of the real client.

use crate::from_minio::{anonymous, ask, server};
use crate::process::BINARY;
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use jepsen_like::s3::Request;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// The job is not told the store's region.
const REGION: &str = "eu-west-1";

/// The error has what the stand-in printed.
fn mc(folder: &Path, line: &str) -> Result<(), String> {
    let mut command = Command::new(BINARY);
    command.arg0("mc").args(line.split(' ')).env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("TMPDIR", folder);
    let output = command.output().unwrap();
    output.status.success().ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Whether anybody may list the bucket `files`, read in it, and write to it.
fn anonymous_rights(up: &Up) -> [bool; 3] {
    [("GET", "/files"), ("GET", "/files/key"), ("PUT", "/files/key")].map(|(method, path)| anonymous(up, method, path).0 == 200)
}

#[test]
fn the_stand_in_runs_an_init_job_and_overwrites_no_other_policy() {
    if Command::new("curl").arg("--version").output().is_err() {
        // Not `eprintln!`, whose text the harness hides.
        _ = writeln!(
            std::io::stderr(),
            "SKIPPED TEST the_stand_in_runs_an_init_job_and_overwrites_no_other_policy: this machine has no curl"
        );
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let up = server(folder.path(), "data", &[("MINIO_REGION", REGION), ("MINIO_DEFAULT_BUCKETS", "declared:public")]).unwrap();
    let run = |line: &str| mc(folder.path(), line).unwrap_or_else(|printed| panic!("{line}: {printed}"));
    let refused = |line: &str, words: &str| {
        let printed = mc(folder.path(), line).expect_err(line);
        assert!(printed.contains(words) && !printed.contains("hidden"), "{line}: {printed}");
    };

    run(&format!("config host add store http://{} {ACCESS_KEY} {SECRET_KEY} --api S3v4", up.address));
    run(&format!("mb --region {REGION} store/files"));
    run("mb --ignore-existing store/files/");
    assert_eq!(ask(&up, REGION, Request::object("PUT", "files", "key")).0, 200);
    for (line, rights) in [
        ("anonymous set download store/files", [true, true, false]),
        ("anonymous set download store/files/", [true, true, false]),
        ("policy set public store/files", [true, true, true]),
        ("policy upload store/files", [false, false, true]),
        ("anonymous set none store/files", [false; 3]),
    ] {
        run(line);
        assert_eq!(anonymous_rights(&up), rights, "{line}");
    }
    run("anonymous set private store/declared");
    assert_eq!(anonymous(&up, "GET", "/declared").0, 403);

    for (line, words) in [
        ("anonymous set download store/files/images", "names a prefix"),
        ("anonymous set download store/files?acl", "the name of a bucket"),
        ("anonymous set everything store/files", "none, private, download"),
        ("anonymous set none store/missing", "NoSuchBucket<"),
        ("anonymous set-json policy.json store/files", "'mc anonymous set-json'"),
        ("mb --region=ap-south-1 store/far", "IllegalLocationConstraint"),
        ("mb store/far --region", "needs a value"),
        ("alias set other http://127.0.0.1:1 key -hidden", "begins with a hyphen"),
        ("admin accesskey create store --secret-key=hidden", "--apply FILE"),
    ] {
        refused(line, words);
    }
    assert_eq!(anonymous_rights(&up), [false; 3]);

    let plain = r#"{"Effect":"Allow","Principal":{"AWS":["*"]},"Action":["s3:GetObject"],"Resource":["arn:aws:s3:::files/*"]}"#;
    let condition = r#""Condition":{"Bool":{"aws:SecureTransport":"true"}},"Action""#;
    for (from, to) in [("Allow", "Deny"), ("files/*", "files/images/*"), ("GetObject", "GetObjectTagging"), ("\"Action\"", condition)] {
        let policy = format!(r#"{{"Version":"2012-10-17","Statement":[{plain},{}]}}"#, plain.replace(from, to));
        assert_eq!(ask(&up, REGION, Request::bucket("PUT", "files").query("policy", "").source(policy.clone())).0, 204);
        refused("anonymous set public store/files", "has another policy");
        refused("anonymous set none store/files", "has another policy");
        assert!(ask(&up, REGION, Request::bucket("GET", "files").query("policy", "")).1.ends_with(&policy));
    }
}
