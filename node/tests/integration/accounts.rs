//! Accounts, users and policies, as an operator makes them for a running `keepstone up` and as S3 then obeys them.

use crate::identities::printed;
use crate::server::{Up, folders};
use crate::three_zones::{CommandOutput, said};
use jepsen_like::s3::{Client, Error, Request};
use runtime::process::block_on;
use std::path::Path;
use std::time::{Duration, Instant};

const NO_SECRETS: &str = r#"{"Version": "2012-10-17", "Statement": [{"Sid": "NoSecrets", "Effect": "Deny", "Action": "s3:GetObject",
  "Resource": "arn:aws:s3:::*/secret", "Condition": {"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}}]}"#;

/// Wait until `request` is answered with `expected`, where 200 stands for any success.
pub(crate) fn becomes(client: &Client, request: &Request, expected: u16) {
    let end = Instant::now() + Duration::from_secs(40);
    block_on(async {
        loop {
            match client.call_whole(request).await {
                Ok(_) if expected == 200 => return,
                Err(Error::Refused { status, .. }) if status == expected => return,
                other => assert!(Instant::now() < end, "{:?}, not {expected}", other.map(drop)),
            }
            runtime::time::sleep(Duration::from_millis(50)).await;
        }
    });
}

/// The commands for the `up` in this folder. Arguments are separated by spaces.
pub(crate) struct Commands<'a>(pub &'a Path);

impl Commands<'_> {
    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        said(&line.split(' ').chain(["--data", self.0.to_str().unwrap()]).collect::<Vec<_>>())
    }

    pub(crate) fn ok(&self, line: &str) -> String {
        let said = self.run(line);
        assert!(said.success, "{line}: {said:?}");
        said.stdout
    }

    /// The lines of a list, with one space between their cells.
    pub(crate) fn rows(&self, line: &str) -> Vec<String> {
        self.ok(line).lines().map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    pub(crate) fn fails(&self, line: &str, why: &str) {
        let said = self.run(line);
        assert!(!said.success && format!("{}{}", said.stdout, said.stderr).contains(why), "{line}: {said:?}");
    }
}

#[test]
fn a_read_write_key_of_one_bucket_works_on_its_objects_and_on_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    for bucket in ["photos", "other"] {
        becomes(&up.client(), &Request::bucket("PUT", bucket), 200);
    }
    let made = commands.run("access-key create --user app --policy bucket:photos:read-write");
    assert!(made.success && !made.stderr.contains("warning"), "{made:?}");
    let app = up.client().with_credentials(printed(&made.stdout));
    let put = |bucket: &str, acl: &str| Request::object("PUT", bucket, "a").header("x-amz-acl", acl).source("x");
    becomes(&app, &put("photos", "private").header("x-amz-tagging", "a=b"), 200);
    let everyone = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*"}}"#;
    let suspended = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
    block_on(async {
        let upload = app.create_upload("photos", "b").await.unwrap();
        app.abort_upload("photos", "b", &upload).await.unwrap();
        app.get("photos", "a").await.unwrap();
        assert_eq!(app.list_all("photos", "", 10).await.unwrap().len(), 1);
        app.delete("photos", "a").await.unwrap();
        for request in [
            put("other", "private"),
            put("photos", "public-read"),
            Request::bucket("GET", "other"),
            Request::bucket("PUT", "photos").query("policy", "").source(everyone),
            Request::bucket("PUT", "photos").query("versioning", "").source(suspended),
            Request::bucket("DELETE", "photos").query("lifecycle", ""),
            Request::bucket("DELETE", "photos").query("publicAccessBlock", ""),
            Request::bucket("DELETE", "photos"),
        ] {
            assert_eq!(app.call_whole(&request).await.map(drop).unwrap_err().status(), Some(403));
        }
    });
    let restrict = format!("access-key restrict {} --policy bucket:fotos:read-only", printed(&made.stdout).access_key);
    for line in ["access-key create --policy bucket:fotos:read-write", "policy attach bucket:fotos --user app", &restrict] {
        let said = commands.run(line);
        assert!(said.success && said.stderr.contains("there is no bucket fotos"), "{line}: {said:?}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_user_outlives_its_keys_and_holds_up_no_removal() {
        let folder = tempfile::tempdir().unwrap();
        let (data, file) = (folder.path().join("data"), folder.path().join("policy.json"));
        let (_up, commands) = (Up::start(&data), Commands(&data));
        let key = |flags: &str| printed(&commands.ok(&format!("access-key create --account shop {flags}"))).access_key;
        let come_and_go = |flags: &str| commands.ok(&format!("access-key remove {}", key(flags)));
        let lists = |row: &str| assert!(commands.rows("user list").iter().any(|listed| listed.ends_with(row)), "{row}");
        commands.ok("account create shop");
        for (name, text) in [("denies", NO_SECRETS), ("allows", &NO_SECRETS.replace("Deny", "Allow"))] {
            std::fs::write(&file, text).unwrap();
            commands.ok(&format!("policy put {name} {}", file.display()));
        }
        come_and_go("--policy read-only");
        assert_eq!(commands.ok("user list"), "");
        come_and_go("--user backup --policy read-only");
        come_and_go("--user backup");
        lists("shop backup read-only -");
        come_and_go("--user backup --policy full --policy allows --policy denies");
        commands.ok("policy remove allows");
        lists("shop backup denies, full -");
        commands.ok("policy remove denies");

        let moved = key("--user backup");
        commands.fails("user remove backup --account shop", &format!("access-key remove {moved}"));
        let restricted = commands.run(&format!("access-key restrict {moved} --user other --policy read-only"));
        assert!(restricted.stderr.contains(&format!("end-sessions {moved}")));
        lists("shop backup - -");
        commands.ok("user remove backup --account shop");
        commands.fails("user remove backup --account shop", "no user");
        std::fs::write(&file, r#"{"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "123456789012"}}}"#)
            .unwrap();
        commands.fails(&format!("role put job {} --policy full", file.display()), "123456789012:root does not exist");
        commands.ok(&format!("access-key remove {moved}"));
        commands.ok("account remove shop");
        assert_eq!(commands.ok("user list"), "");
    }

    #[test]
    fn mistakes_and_races_of_operators_change_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let (data, file) = (folder.path().join("data"), folder.path().join("policy.json"));
        let (_up, commands) = (Up::start(&data), Commands(&data));
        let made = std::thread::scope(|scope| {
            let racing = [(); 4].map(|()| scope.spawn(|| commands.run("account create shop --email shop@example.com").success));
            racing.map(|thread| thread.join().unwrap())
        });
        assert_eq!(made.iter().filter(|made| **made).count(), 1);
        assert!(commands.run("status").stdout.contains(&format!("\nlevel {}\n", control::level::LEVEL)));
        let before = commands.ok("account list");
        for (line, why) in [
            ("account create keepstone", "exists"),
            ("account create other --email SHOP@example.com", "has this email"),
            ("account create a/b", "a name has"),
            ("account create 000000000007", "cannot be a number"),
            ("account rename shop keepstone", "exists"),
            ("account remove 000000000001", "first account"),
            ("access-key create --account nobody", "no account"),
            ("access-key create --policy readonly", "no policy"),
            ("access-key create --policy bucket:*", "no policy"),
            ("access-key create --user ann --name \u{7}", "control characters"),
            ("access-key restrict KSNOBODYNOBODYNOBO --policy full", "no such access key"),
            ("policy attach full --user ann", "no user"),
            ("policy confirm --apply --close orders", "nothing to confirm"),
        ] {
            commands.fails(line, why);
        }
        for (name, text, why) in
            [("full", NO_SECRETS, "ready-made"), ("cut", &NO_SECRETS[..50], "refused"), ("long", &"x".repeat(7000), "6144 bytes")]
        {
            std::fs::write(&file, text).unwrap();
            commands.fails(&format!("policy put {name} {}", file.display()), why);
        }
        assert_eq!([commands.ok("account list"), commands.ok("access-key list"), commands.ok("policy list")], [before.as_str(), "", ""]);
        commands.ok("account rename shop store");
        assert!(
            commands.ok("account set store --new-buckets ObjectWriter").contains("store <shop@example.com>  new buckets: ObjectWriter")
        );
        commands.ok("account remove store");
        assert_eq!(commands.ok("account list").lines().count(), 1);
    }

    #[test]
    fn what_an_operator_grants_and_withdraws_is_obeyed_and_outlasts_a_kill() {
        let folder = tempfile::tempdir().unwrap();
        let (data, file) = (folder.path().join("data"), folder.path().join("policy.json"));
        let (up, commands) = (Up::start(&data), Commands(&data));
        commands.ok("account create shop");
        let root = printed(&commands.ok("access-key create --account shop --root"));
        let reader = printed(&commands.ok("access-key create --account shop --user backup --policy read-only"));
        let second = printed(&commands.ok("access-key create --account shop --user backup"));
        let [as_root, as_reader, as_second] = [&root, &reader, &second].map(|keys| up.client().with_credentials(keys.clone()));
        let (put, get) = (Request::object("PUT", "orders", "secret").source("x".to_string()), Request::object("GET", "orders", "secret"));
        becomes(&as_root, &Request::bucket("PUT", "orders"), 200);
        becomes(&as_root, &put, 200);
        for client in [&as_reader, &as_second] {
            becomes(client, &get, 200);
            becomes(client, &put, 403);
        }
        becomes(&up.client(), &get, 403);

        std::fs::write(&file, NO_SECRETS).unwrap();
        commands.ok(&format!("policy put no-secrets {}", file.display()));
        assert_eq!(commands.ok("policy get no-secrets").trim_end(), NO_SECRETS);
        commands.ok("policy attach no-secrets --account shop --user backup");
        becomes(&as_reader, &get, 403);
        let test = |key: &str| format!("policy test --as {key} --action s3:GetObject --resource arn:aws:s3:::orders/secret");
        commands.fails(&test(&reader.access_key), "NoSecrets");
        commands.fails(&test("anonymous"), "denied");
        let of_user = |user: &str| test("KEY").replace("--as KEY", &format!("--user {user}"));
        commands.fails(&of_user("backup --account shop"), "NoSecrets");
        commands.ok(&of_user("backup --account shop --with aws:SourceIp=10.1.2.3"));
        commands.fails(&of_user("backup"), "has no user");
        let users: serde_json::Value = serde_json::from_str(&commands.ok("user list --json")).unwrap();
        let backup = users["users"].as_array().unwrap().iter().find(|user| user["name"] == "backup").unwrap();
        let arn = format!("arn:aws:iam::{}:user/backup", backup["account"].as_str().unwrap());
        commands.fails(&of_user(&arn), "NoSecrets");
        commands.fails(&of_user(&format!("{arn} --account shop")), "leave out --account");
        commands.fails(&of_user(&arn.replace("user/backup", "root")), "For a root");
        assert!(commands.ok(&format!("{} --with aws:SourceIp=10.1.2.3", test(&reader.access_key))).contains("read-only"));
        let no_deletion = NO_SECRETS.replace("GetObject", "DeleteObject");
        std::fs::write(&file, format!("\u{feff}{no_deletion:9000}")).unwrap();
        commands.ok(&format!("policy put no-deletion {}", file.display()));
        assert!(commands.ok("policy get no-deletion").len() < no_deletion.len());
        commands.ok("policy attach no-deletion --account shop --user backup");
        commands.fails(&test(&reader.access_key).replace("GetObject", "DeleteObjectVersion"), "no-deletion");
        commands.ok("policy detach no-deletion --account shop --user backup");
        commands.ok("policy remove no-deletion");
        commands.fails(&test("anonymous").replace("GetObject", "HeadBucket"), "use s3:ListBucket");
        commands.fails("policy remove no-secrets", "detach it first");
        commands.fails(&format!("access-key restrict {} --policy full", second.access_key), "has another key");
        commands.ok(&format!("access-key restrict {} --policy read-only", root.access_key));
        becomes(&as_root, &put, 403);

        up.kill();
        let up = Up::start(&data);
        let [as_root, as_reader] = [&root, &reader].map(|keys| up.client().with_credentials(keys.clone()));
        becomes(&as_root, &get, 200);
        becomes(&as_root, &put, 403);
        becomes(&as_reader, &get, 403);
        std::fs::write(&file, NO_SECRETS.replace("/secret", "/other")).unwrap();
        commands.ok(&format!("policy put no-secrets {}", file.display()));
        becomes(&as_reader, &get, 200);
        commands.ok("policy detach read-only --account shop --user backup");
        becomes(&as_reader, &get, 403);

        commands.fails("account remove shop", "has the access key");
        for keys in [&root, &reader, &second] {
            commands.ok(&format!("access-key remove {}", keys.access_key));
        }
        commands.fails("account remove shop", "owns the bucket orders");
        commands.ok("policy remove no-secrets");
        assert!(folders(&data).iter().any(|drive| drive.join("level-3").exists()));
    }
}
