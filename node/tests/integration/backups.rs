//! The `backup` commands on three machines with one drive each, and a second store as their remote.

mod slow {
    use crate::machines::eventually;
    use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
    use crate::small_clusters::{put_with_retries, three_machines, until_it_says};
    use crate::three_zones::{CommandOutput, Zones, said};
    use jepsen_like::s3::Content;
    use runtime::process::block_on;
    use serde_json::Value;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    fn words(line: &str) -> Vec<&str> {
        line.split(' ').collect()
    }

    fn json(zones: &Zones, line: &str) -> Value {
        let output = zones.try_keepstone(1, &words(&format!("{line} --json")));
        serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{line}: {output:?}"))
    }

    fn until(zones: &Zones, line: &str, holds: impl Fn(&Value) -> bool) {
        eventually(|| Some(json(zones, line)).filter(|value| !holds(value)).map_or(Ok(()), |value| Err(value.to_string())));
    }

    fn refused(output: &CommandOutput, reason: &str) {
        assert!(!output.success && output.stderr.contains(reason), "{reason}: {output:?}");
    }

    fn private_file(zones: &Zones, name: &str, text: &str) -> String {
        let path = zones.data.join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        path.display().to_string()
    }

    /// With the files of the store secret's copy, and of another secret.
    fn start(folder: &tempfile::TempDir) -> (Zones, [String; 2]) {
        let (zones, _) = three_machines(folder.path(), 1, "scheme = 'replicas(3)'");
        until_it_says(&zones, &["class", "list"], "STANDARD");
        let secrets = [("copy", zones.keepstone(1, &["encryption-key", "export"])), ("wrong", said(&["secret"]))];
        let files = secrets.map(|(name, output)| private_file(&zones, name, &output.stdout));
        (zones, files)
    }

    #[test]
    fn a_backup_in_a_folder_holds_space_until_it_is_replaced_released_or_expired() {
        let folder = tempfile::tempdir().unwrap();
        let ((zones, [copy, wrong]), dir) = (start(&folder), folder.path().join("backups").display().to_string());
        let put = || block_on(put_with_retries(&zones.clients()[0], "small", "key", Content::new(1, 100_000))).unwrap();
        put();
        refused(&zones.try_keepstone(1, &words(&format!("backup create {}/b", zones.drive(1, 1).display()))), "is a drive");
        let first = json(&zones, &format!("backup create {dir}"));
        put();
        until(&zones, "status", |status| status["well"] == true && status["backup"]["held_bytes"].as_u64() >= Some(100_000));

        zones.kill(3);
        let second = json(&zones, &format!("backup create {dir} --keep 1"));
        assert_eq!(second["deleted"][0], first["id"]);
        until(&zones, "backup list", |list| list["held_bytes"] == 0 && list["last"] == second["id"]);
        refused(&zones.try_keepstone(2, &words("backup release 20200101-000000")), "there is no backup");
        assert_eq!(json(&zones, "backup release --all")["released"][0], second["id"]);
        json(&zones, &format!("backup create {dir} --hold 30s"));
        until(&zones, "backup list", |list| list["hold_ends_in_s"].is_null());

        zones.down();
        let verify = |secret: &str| said(&["backup", "verify", &dir, "--store-secret-file", secret]);
        assert!(verify(&copy).stdout.contains("is intact"));
        refused(&verify(&wrong), "fingerprint");
        refused(&zones.try_keepstone(1, &words("metadata-group restore --backup offsite")), "A remote's name does not work here");
    }

    #[test]
    fn the_schedule_prunes_old_backups_and_reports_a_lost_remote() {
        let folder = tempfile::tempdir().unwrap();
        let ((zones, [copy, wrong]), vault) = (start(&folder), Up::start(&folder.path().join("vault")));
        block_on(vault.client().create_bucket("backups")).unwrap();
        let keys = private_file(&zones, "vault.toml", &format!("access_key = \"{ACCESS_KEY}\"\nsecret_key = \"{SECRET_KEY}\"\n"));
        let (source, data) = (format!("http://{}/backups --credentials-file {keys}", vault.address), zones.data.display());
        let schedule = |remote: &str, secret: &str| {
            zones.try_keepstone(1, &words(&format!("backup schedule --to {remote} --every 10s --keep 1 --store-secret-file {secret}")))
        };
        refused(&schedule("vault", &copy), "remote add");
        let own =
            format!("remote add own http://127.0.0.1:{}/small --backup --credentials-file {data}/credentials.toml", zones.s3_port + 2);
        refused(&zones.try_keepstone(1, &words(&own)), "this cluster");
        zones.keepstone(1, &words(&format!("remote add vault {source} --backup")));
        refused(&schedule("vault", &wrong), "fingerprint");
        refused(&schedule("vault", &format!("{data}/secret")), "own file");
        assert!(schedule("vault", &copy).success);

        until(&zones, "backup list", |list| list["last"].is_string());
        let first = json(&zones, "backup list")["last"].clone();
        until(&zones, &format!("backup list {source}"), |list| list["backups"][0]["id"].as_str() > first.as_str());
        let by_hand = json(&zones, "backup create --to vault")["id"].as_str().unwrap().to_owned();
        until(&zones, "backup list", |list| list["last"].as_str() > Some(&by_hand));
        assert!(said(&words(&format!("backup verify {source} --id {by_hand} --store-secret-file {copy}"))).success);

        vault.kill();
        until(&zones, "status", |status| status["well"] == false && status["backup"]["failure"].is_string());
        json(&zones, "backup schedule --off");
        until(&zones, "status", |status| status["well"] == true);
    }
}
