//! `keepstone encryption-key` and the store secret, with the real binary.

use crate::process::Process;
use crate::server::{Up, keepstone};
use jepsen_like::s3::Request;
use runtime::process::block_on;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

const HIDDEN: &str = "what only clients may read. ";
const SHOWN: &str = "what is stored as it is. ";

/// What the command prints, or its complaint.
fn key(data: &Path, arguments: &[&str]) -> Result<String, String> {
    let output = keepstone().arg("encryption-key").args(arguments).arg("--data").arg(data).output().unwrap();
    if output.status.success() { Ok(String::from_utf8(output.stdout).unwrap()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}

fn is_on_a_drive(data: &Path, text: &str) -> bool {
    std::process::Command::new("grep").args(["-rqaF", text]).arg(data).status().unwrap().success()
}

fn object(method: &str, key: &str) -> Request {
    Request::object(method, "bucket", key)
}

fn encrypted(request: Request) -> Request {
    request.header("x-amz-server-side-encryption", "aws:kms").header("x-amz-server-side-encryption-aws-kms-key-id", "alias/pay")
}

/// Edits the secret. The node must complain and not serve, until the new secret is adopted.
fn change_secret(data: &Path, from: &str, to: &str) {
    let file = data.join("cluster.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(from, to)).unwrap();
    let mut command = keepstone();
    command.args(["up", "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--data"]).arg(data);
    let (server, printed) = Process::start_until(command, "S3 is not served").unwrap();
    let lost = printed.split_once("the store's has ").map_or("", |(_, rest)| &rest[..16]);
    let status = keepstone().args(["status", "--data"]).arg(data).output().unwrap();
    let refused = [key(data, &["export"]), key(data, &["create", "other"]), key(data, &["adopt", "--lost", "0000000000000000"])];
    let adopted = key(data, &["adopt", "--lost", lost]);
    drop(server);
    assert!(!printed.contains("serves S3") && String::from_utf8_lossy(&status.stdout).contains("fingerprint"), "{printed} {status:?}");
    assert!(refused.iter().all(|said| said.as_ref().is_err_and(|why| why.contains("fingerprint"))), "{refused:?}");
    adopted.unwrap();
}

#[test]
fn encrypted_objects_outlive_rotation_retirement_and_an_edited_secret() {
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("data");
    block_on(async move {
        let up = Up::start(&data);
        let client = up.client();
        client.create_bucket("bucket").await.unwrap();
        key(&data, &["create", "pay"]).unwrap();
        assert!(key(&data, &["create", "a b"]).is_err() && key(&data, &["rotate", "none"]).is_err());
        let bodies = [("inline", HIDDEN.repeat(2)), ("blobs", HIDDEN.repeat(9000)), ("parts", HIDDEN.repeat(3))];
        for (name, body) in &bodies[..2] {
            client.call(&encrypted(object("PUT", name)).source(body.clone())).await.unwrap();
        }
        client.call(&object("PUT", "plain").source(SHOWN.repeat(9000))).await.unwrap();
        let created = client.call(&encrypted(object("POST", "parts").query("uploads", ""))).await.unwrap().xml().await.unwrap();
        let of_upload = |method| object(method, "parts").query("uploadId", created.text_of("UploadId"));
        let etag =
            client.call(&of_upload("PUT").query("partNumber", "1").source(bodies[2].1.clone())).await.unwrap().header("etag").to_owned();

        key(&data, &["rotate", "pay"]).unwrap();
        assert!(key(&data, &["list", "--json"]).unwrap().contains("\"rotations\":1"));
        assert!(key(&data, &["retire", "pay"]).unwrap().contains("rewrapped: 3"));
        assert!(key(&data, &["retire", "pay"]).unwrap().contains("rewrapped: 0"));
        let parts =
            format!("<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>");
        client.call_whole(&of_upload("POST").source(parts)).await.unwrap();
        let secret = key(&data, &["export"]).unwrap();
        up.kill();
        assert!(is_on_a_drive(&data, SHOWN) && !is_on_a_drive(&data, HIDDEN));

        let (file, aside) = (data.join("cluster.toml"), data.join("aside"));
        fs::rename(&file, &aside).unwrap();
        let refused =
            keepstone().args(["up", "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--data"]).arg(&data).output().unwrap();
        assert!(String::from_utf8_lossy(&refused.stderr).contains("Put the file back") && !file.exists(), "{refused:?}");
        fs::rename(&aside, &file).unwrap();

        change_secret(&data, secret.trim(), &"5a".repeat(32));
        let up = Up::start(&data);
        assert_eq!(up.client().send(&object("GET", "inline")).await.unwrap().status, 503);
        up.client().call_whole(&object("GET", "plain")).await.unwrap();
        let unreadable = key(&data, &["retire", "pay"]).unwrap_err();
        assert!(["fingerprint", "inline", "blobs", "parts"].iter().all(|word| unreadable.contains(word)), "{unreadable}");
        let is_named = || crate::watched::status_of(&data, &[]).stdout.contains("`keepstone encryption-key retire pay`");
        assert!(is_named());
        up.kill();

        // No generation of these objects is in the root group any more.
        change_secret(&data, &"5a".repeat(32), secret.trim());
        let up = Up::start(&data);
        for (name, body) in bodies {
            assert!(up.client().call_whole(&object("GET", name)).await.unwrap().1 == body, "{name}");
        }
        key(&data, &["retire", "pay"]).unwrap();
        assert!(!is_named());
    });
}
