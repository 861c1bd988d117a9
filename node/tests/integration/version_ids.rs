//! Version ids from the first second of a store, and on their way through an import and a link.

use crate::machines::eventually;
use crate::server::{ACCESS_KEY, SECRET_KEY, Up, keepstone};
use jepsen_like::s3::Request;
use remote::Element;
use runtime::process::block_on;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const VERSIONED: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const RULES: &str = "<ReplicationConfiguration><Role></Role><Rule><Status>Enabled</Status><Priority>1</Priority><Filter></Filter>\
    <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
    <ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>\
    <Destination><Bucket>arn:aws:s3:::peer</Bucket></Destination></Rule></ReplicationConfiguration>";

fn call(up: &Up, request: Request) -> bytes::Bytes {
    block_on(async { up.client().call_whole(&request).await }).unwrap().1
}

fn create_versioned(up: &Up, bucket: &str) {
    call(up, Request::bucket("PUT", bucket));
    call(up, Request::bucket("PUT", bucket).query("versioning", "").source(VERSIONED.to_owned()));
}

/// Of all versions and markers, read in small pages.
fn ids(up: &Up, bucket: &str) -> Vec<String> {
    let first = Request::bucket("GET", bucket).query("versions", "").query("max-keys", "7");
    let (mut ids, mut request) = (Vec::new(), first.clone());
    loop {
        let page = Element::parse(&call(up, request)).unwrap();
        ids.extend(page.children.iter().filter_map(|entry| entry.text_of("VersionId")).map(str::to_owned));
        let (Some(key), Some(id)) = (page.text_of("NextKeyMarker"), page.text_of("NextVersionIdMarker")) else { return ids };
        request = first.clone().query("key-marker", key).query("version-id-marker", id);
    }
}

/// Returns stdout, and after a failure stderr.
#[track_caller]
fn run(folder: &Path, line: &str, code: i32) -> String {
    let output = keepstone().current_dir(folder).args(line.split(' ')).args(["--data", "new"]).output().unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(output.status.code(), Some(code), "{line}: {stdout}{stderr}");
    if code == 0 { stdout } else { stderr }
}

#[test]
fn ids_are_unique_in_a_new_store_and_survive_an_import_and_replication() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, old) = (folder.path(), Up::start(&folder.path().join("old")));
    create_versioned(&old, "photos");
    for number in 0..60 {
        let key = format!("picture-{}", number % 20);
        call(&old, if number % 7 == 6 { Request::object("DELETE", "photos", &key) } else { Request::object("PUT", "photos", &key) });
    }
    let at_source = ids(&old, "photos");
    assert_eq!(at_source.iter().collect::<BTreeSet<_>>().len(), 60);

    let new = Up::start(&folder.join("new"));
    std::fs::write(folder.join("keys"), format!("access_key = \"{ACCESS_KEY}\"\nsecret_key = \"{SECRET_KEY}\"\n")).unwrap();
    std::fs::set_permissions(folder.join("keys"), PermissionsExt::from_mode(0o600)).unwrap();
    run(folder, &format!("import http://{} --credentials-file keys", old.address), 0);
    assert_eq!(ids(&new, "photos"), at_source);

    create_versioned(&new, "copy");
    std::fs::write(folder.join("keys"), run(folder, "access-key create --name sender --policy bucket:copy:replica", 0)).unwrap();
    run(folder, "replication accept copy --access-key sender", 0);
    let add = format!("remote add peer http://{}/copy --credentials-file keys", new.address);
    assert!(run(folder, &format!("{add} --no-tags"), 1).contains("a Keepstone takes tags"));
    assert!(run(folder, &format!("{add} --kms-key a --kms-key b"), 1).contains("contradicts"));
    run(folder, &format!("{add} --kms-key payroll=alias/pay"), 0);
    assert!(run(folder, "remote list --json", 0).contains(r#""kms_keys":{"payroll":"alias/pay"}"#));
    run(folder, "remote set peer --kms-key none", 0);
    assert!(!run(folder, "remote list", 0).contains("KMS"));
    call(&new, Request::bucket("PUT", "photos").query("replication", "").source(RULES.to_owned()));
    eventually(|| Some(ids(&new, "copy")).filter(|copied| *copied != at_source).map_or(Ok(()), |copied| Err(format!("{copied:?}"))));
}
