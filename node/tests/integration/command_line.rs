//! The command line as a newcomer meets it: its help, its names, its lists, and the commands for buckets and users.

use crate::accounts::{Commands, becomes};
use crate::server::Up;
use crate::three_zones::said;
use jepsen_like::s3::{Credentials, Request};
use serde_json::{Value, json};

fn json(commands: &Commands<'_>, line: &str) -> Value {
    serde_json::from_str(&commands.ok(&format!("{line} --json"))).unwrap()
}

#[test]
fn the_help_groups_commands_by_task() {
    let help = said(&["--help"]).stdout;
    assert!(help.split_once("Get started:\n").unwrap().1.lines().nth(1).unwrap().starts_with("  status "), "{help}");
}

#[test]
fn every_preview_takes_dry_run_but_never_beside_a_flag_that_acts() {
    let run = |line: String| said(&line.split(' ').collect::<Vec<_>>());
    for (command, acting_flags) in [
        ("bucket restore", &["--apply"][..]),
        ("policy confirm", &["--apply", "--close photos", "--accept-unfinished"]),
        ("backup take-over", &["--apply"]),
        ("recover", &["--apply", "--accept 0123"]),
        ("clock accept", &["--apply"]),
        ("encryption-key move", &["--apply"]),
        ("metadata-group recover", &["--apply"]),
        ("metadata-group restore", &["--apply"]),
        ("metadata-group confirm", &["--apply"]),
    ] {
        for flag in acting_flags {
            let refusal = run(format!("{command} --dry-run {flag}")).stderr;
            assert!(refusal.contains("'--dry-run' cannot be used with"), "{command} {flag}: {refusal}");
        }
    }
}

#[test]
fn a_key_that_is_created_with_an_expiry_works_until_then() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    let before_ms = runtime::time::wall_ms();
    let [lasting, expired] =
        ["1d", "1ms"].map(|time| crate::identities::printed(&commands.ok(&format!("access-key create --expires {time}"))));
    let listed = json(&commands, "access-key list");
    let row = listed["access_keys"].as_array().unwrap().iter().find(|row| row["access_key"] == lasting.access_key).unwrap();
    let created_ms = row["expires_ms"].as_u64().unwrap() - 86_400_000;
    assert!((before_ms..=runtime::time::wall_ms()).contains(&created_ms), "{row}");
    becomes(&up.client().with_credentials(lasting), &Request::bucket("PUT", "bucket"), 200);
    // A key that the gateway does not know yet is refused too, so the message counts.
    let client = up.client().with_credentials(expired);
    crate::machines::eventually(|| {
        let answer = format!("{:?}", runtime::process::block_on(client.call_whole(&Request::bucket("GET", "bucket"))).map(drop));
        if answer.contains("has expired") { Ok(()) } else { Err(answer) }
    });
    commands.fails("access-key create --expires 7", "expected a whole number");
}

mod slow {
    use super::*;

    #[test]
    fn buckets_and_users_are_made_by_the_rules_of_s3_and_every_list_has_json() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let (up, commands) = (Up::start(&data), Commands(&data));
        commands.ok("account create shop");
        commands.ok("bucket create photos --account shop --versioning");
        commands.ok("bucket create vault --object-lock");
        for (line, why) in [
            ("bucket create photos", "exists already"),
            ("bucket create No_Name", "3 to 63"),
            ("bucket create name-s3alias", "not valid"),
            ("bucket set vault --versioning suspended", "Object Lock"),
            ("bucket remove missing", "no bucket"),
            ("class set STANDARD rs(8,4) --dry-run", "or choose another scheme"),
            ("bucket show missing", "no such bucket"),
            ("user create bob --policy readonly", "no policy"),
        ] {
            commands.fails(line, why);
        }

        commands.ok("user create bob --account shop --policy full");
        commands.fails("user create bob --account shop", "other policies");
        assert!(commands.run("policy attach read-only --user bob --account shop").stderr.contains("bob still has full"));
        let keys = json(&commands, "access-key create --user bob --account shop");
        let bob =
            up.client().with_credentials(Credentials::new(keys["access_key"].as_str().unwrap(), keys["secret_key"].as_str().unwrap()));
        becomes(&bob, &Request::object("PUT", "photos", "a").source("x"), 200);
        commands.fails("bucket remove photos", "not empty");
        let rule = "<ID>old</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>30</Days></Expiration>";
        let rules = format!("<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>");
        becomes(&bob, &Request::bucket("PUT", "photos").query("lifecycle", "").source(rules), 200);
        assert!(commands.ok("bucket show photos").contains(r#""old" for prefix "tmp/": expire objects after 30 days"#));
        let shown = json(&commands, "bucket show photos");
        assert_eq!(shown["lifecycle_rules"][0]["id"], "old");
        assert_eq!(
            [&shown["account_name"], &shown["versioning"], &shown["usage"]["objects"]],
            [&json!("shop"), &json!("enabled"), &json!(1)]
        );
        assert_eq!(json(&commands, "bucket list --account shop")["buckets"].as_array().map(Vec::len), Some(1));

        let listed = commands.run("access-key list");
        assert!(listed.stderr.starts_with("ACCESS KEY ") && listed.stdout.lines().count() == 1, "{listed:?}");
        assert!(commands.rows("access-key list")[0].contains("enabled shop bob full, read-only"));
        commands.ok(&format!("access-key describe {} gallery", keys["access_key"].as_str().unwrap()));
        commands.fails("access-key describe KSAAAAAAAAAAAAAAAA gallery", "no such access key");
        commands.fails(&format!("access-key create --description {}", "x".repeat(257)), "at most 256 bytes");
        let key = &json(&commands, "access-key list")["access_keys"][0];
        assert_eq!(
            [&key["description"], &key["last_used_service"], &key["last_use_known"]],
            [&json!("gallery"), &json!("s3"), &json!(true)]
        );
        commands.ok("quota set --account shop --buckets 1");
        commands.ok("rate-limit set --account shop --read 100M");
        for (command, key, count) in [
            ("access-key list", "access_keys", 1),
            ("account list", "accounts", 2),
            ("user list", "users", 1),
            ("quota list", "quotas", 1),
            ("rate-limit list", "rate_limits", 1),
            ("policy list", "policies", 0),
            ("role list", "roles", 0),
            ("oidc list", "providers", 0),
            ("webhook list", "webhooks", 0),
            ("encryption-key list", "encryption_keys", 0),
            ("metadata-group status", "groups", 5),
        ] {
            assert_eq!(json(&commands, command)[key].as_array().map(Vec::len), Some(count), "{command}");
        }
        assert_eq!(json(&commands, "settings")["scheme"], "rs(4,2)");
        commands.ok("bucket remove vault");
        becomes(&up.client(), &Request::bucket("HEAD", "vault"), 404);

        let page = include_str!("../../../docs/reference/status.md");
        let status: Value = serde_json::from_str(&commands.run("status --json").stdout).unwrap();
        for key in status.as_object().unwrap().keys() {
            assert!(page.contains(&format!("`{key}`")), "docs/reference/status.md lacks the key {key}");
        }

        // The last use was only in memory so far.
        up.stop();
        let _up = Up::start(&data);
        assert_eq!(&json(&commands, "access-key list")["access_keys"][0], key);
    }

    #[test]
    fn every_duration_takes_a_unit_and_only_those_that_were_seconds_take_none() {
        let folder = tempfile::tempdir().unwrap();
        // No store runs there, so a command line that is understood fails later.
        let is_taken = |line: &str| Commands(folder.path()).run(line).stderr.contains("no `keepstone up` runs");
        for (flag, takes_bare) in [
            ("drive drain 1 --wait", true),
            ("node remove 1 --wait", true),
            ("drive add folder --wait", true),
            ("class set STANDARD --wait", true),
            ("metadata-group replace --drive 1 --wait", true),
            ("node invite --expires", false),
            ("uploads --abort-after", false),
            ("backup create folder --hold", false),
            ("replication wait photos --timeout", false),
        ] {
            let taken = ["2d", "48h", "2", "2 d", "2w", "99999999999999999999d"].map(|value| is_taken(&format!("{flag} {value}")));
            assert_eq!(taken, [true, true, takes_bare, false, false, false], "{flag}");
        }
        assert!(is_taken("drive drain 1 --wait 0"));
        assert!(!is_taken("node invite --expires 8d") && !is_taken("uploads --abort-after 36h"));
    }
}
