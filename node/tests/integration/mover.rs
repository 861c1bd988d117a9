//! Stored objects move to other volumes, on three machines: beside clients and across a group recovery.

mod slow {
    use crate::machines::{eventually, roomy_folder};
    use crate::small_clusters::{put_with_retries, three_machines, until_it_says};
    use crate::three_zones::{Zones, said};
    use jepsen_like::s3::{Checksum, Client, Content, Payload, Request, Verifier};
    use runtime::process::block_on;
    use runtime::time::sleep;
    use serde_json::Value;
    use std::fs;
    use std::ops::Range;
    use std::path::Path;
    use std::time::Duration;

    const BYTES: u64 = 100_000;
    /// Much more than a gateway and a connection hold of a body that is not read.
    const PART_BYTES: u64 = 12 << 20;
    const FORMS: [&str; 3] = ["AES256", "aws:kms", "customer"];
    const SSE: &str = "x-amz-server-side-encryption";

    /// Deleted blobs are reclaimed within 45 s.
    fn start(folder: &Path, drives: u16, scheme: &str) -> Zones {
        let (zones, _) = three_machines(folder, drives, &format!("scheme = '{scheme}'\nbest_effort = true"));
        for node in 1..=3 {
            zones.kill(node);
            let file = zones.data.join(format!("node-{node}.toml"));
            fs::write(&file, fs::read_to_string(&file).unwrap() + "\n[repair]\nreclaim_after_seconds = 30").unwrap();
            zones.start(node);
            zones.serves(node);
        }
        until(&zones, |status| status["level"] == control::level::LEVEL && status["well"] == true);
        zones
    }

    fn status(zones: &Zones) -> Value {
        serde_json::from_str(&zones.try_keepstone(1, &["status", "--json"]).stdout).unwrap()
    }

    fn until(zones: &Zones, holds: impl Fn(&Value) -> bool) {
        eventually(|| Some(status(zones)).filter(|status| !holds(status)).map_or(Ok(()), |status| Err(status.to_string())));
    }

    fn set_scheme(zones: &Zones, scheme: &str, wait: &str) {
        zones.keepstone(1, &["class", "set", "STANDARD", scheme, "--weaken", wait]);
    }

    async fn put(client: &Client, keys: Range<u64>) {
        for key in keys {
            put_with_retries(client, "small", &key.to_string(), Content::new(key, BYTES)).await.unwrap();
        }
    }

    fn read(zones: &Zones, keys: Range<u64>) {
        for key in keys {
            block_on(async { zones.clients()[0].get_stream("small", &key.to_string()).await?.verify(Content::new(key, BYTES)).await })
                .unwrap();
        }
    }

    /// A request for the object that is encrypted in this form.
    fn encrypted(method: &str, form: &str) -> Request {
        let request = Request::object(method, "locked", form);
        match (form, method) {
            ("customer", _) => request
                .header(&format!("{SSE}-customer-algorithm"), "AES256")
                .header(&format!("{SSE}-customer-key"), "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s=")
                .header(&format!("{SSE}-customer-key-md5"), "mT2HRsMGJ5IX5C+0rreZ8Q=="),
            (_, "PUT") => request.header(SSE, form),
            _ => request,
        }
    }

    /// The headers and bodies of the encrypted objects.
    async fn seen(client: &Client) -> Vec<impl PartialEq + use<>> {
        let mut all = Vec::new();
        for form in FORMS {
            let (headers, body) = client.call_whole(&encrypted("GET", form)).await.unwrap();
            all.push((
                ["etag", "last-modified", "x-amz-version-id", "x-amz-object-lock-legal-hold"].map(|name| headers[name].clone()),
                body,
            ));
        }
        all
    }

    #[test]
    fn clients_see_nothing_of_a_new_scheme_and_then_it_survives_more() {
        let folder = roomy_folder();
        let zones = start(folder.path(), 2, "rs(4,2)");
        let (client, long) = (zones.clients().remove(0).with_timeout(Duration::from_mins(10)), Content::repeating(1, 3 * PART_BYTES));
        block_on(async {
            put(&client, 0..40).await;
            client.call(&Request::bucket("PUT", "locked").header("x-amz-bucket-object-lock-enabled", "true")).await.unwrap();
            for form in FORMS {
                let put = encrypted("PUT", form).header("x-amz-object-lock-legal-hold", "ON").source(Content::new(7, BYTES));
                client.call(&put.payload(Payload::UnsignedTrailer { chunk_bytes: 65536, checksum: Checksum::ALL[0] })).await.unwrap();
            }
            let (upload, mut parts) = (client.create_upload("small", "long").await.unwrap(), Vec::new());
            for number in 1..=3 {
                let part = long.slice(u64::from(number - 1) * PART_BYTES, PART_BYTES);
                parts.push((number, client.upload_part("small", "long", &upload, number, part).await.unwrap()));
            }
            client.complete_upload("small", "long", &upload, &parts).await.unwrap();
            let upload = client.create_upload("small", "40").await.unwrap();
            let unfinished = client.upload_part("small", "40", &upload, 1, Content::new(40, BYTES)).await.unwrap();
            let before = seen(&client).await;

            // Its reader takes a little in each round, until long after the old blobs could have gone.
            let (mut reply, mut verifier) = (client.get_stream("small", "long").await.unwrap(), Verifier::new(long));
            let mut setting = crate::server::keepstone();
            setting.args(["class", "set", "STANDARD", "rs(3,3)", "--wait=150", "--config"]).arg(zones.data.join("node-1.toml"));
            let (mut setting, mut rounds_since) = (crate::process::Process::start(&mut setting), 0);
            for key in (20..30).cycle() {
                verifier.feed(&reply.next().await.unwrap().unwrap()).unwrap();
                client.copy("small", &(key - 20).to_string(), "small", &key.to_string()).await.unwrap();
                assert!(client.get("small", &key.to_string()).await.unwrap().1 == Content::new(key - 20, BYTES).bytes());
                client.delete("small", &(key + 10).to_string()).await.unwrap();
                put(&client, key..key + 1).await;
                rounds_since += usize::from(setting.has_ended());
                if rounds_since > 24 {
                    break;
                }
                sleep(Duration::from_secs(2)).await;
            }
            assert!(setting.wait().success());
            while let Some(piece) = reply.next().await.unwrap() {
                verifier.feed(&piece).unwrap();
            }
            verifier.finish().unwrap();
            client.complete_upload("small", "40", &upload, &[(1, unfinished)]).await.unwrap();
            zones.keepstone(1, &["lost-objects", "list"]);

            (1..=3).for_each(|node| zones.kill(node));
            (1..=3).for_each(|node| remove_slots(&zones, node));
            (1..=3).for_each(|node| zones.start(node));
            (1..=3).for_each(|node| zones.serves(node));
            let client = zones.clients().remove(0);
            assert!(seen(&client).await == before);
            client.get_stream("small", "long").await.unwrap().verify(long).await.unwrap();
            assert_eq!(client.list_all("small", "", 100).await.unwrap().len(), 32);
        });
        [0..30, 40..41].into_iter().for_each(|keys| read(&zones, keys));
    }

    /// Of the first drive of a stopped node.
    fn remove_slots(zones: &Zones, node: u16) {
        fs::read_dir(zones.drive(node, 1).join("slots")).unwrap().for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
    }

    #[test]
    fn moved_objects_outlive_a_recovery_that_forgot_the_move_and_nothing_moves_until_it_is_confirmed() {
        let folder = roomy_folder();
        let zones = start(folder.path(), 1, "replicas(3)");
        let (drive, backup) = (zones.drive(1, 1), folder.path().join("backup"));
        block_on(put(&zones.clients()[0], 0..12));
        until_it_says(&zones, &["node", "ok-to-stop", "1"], "stored as");
        zones.kill(1);
        assert!(std::process::Command::new("cp").arg("-a").arg(drive.join("raft")).arg(&backup).status().unwrap().success());
        zones.start(1);
        zones.serves(1);
        set_scheme(&zones, "rs(2,1)", "--wait=150");
        until(&zones, |status| status["deleted_bytes"] == 0);

        (1..=3).for_each(|node| zones.kill(node));
        (1..=3).for_each(|node| fs::remove_dir_all(zones.drive(node, 1).join("raft")).unwrap());
        fs::rename(backup, drive.join("raft")).unwrap();
        for group in ["0", "1", "2", "3", "4"] {
            let recover = ["metadata-group", "recover", "--group", group, "--apply", drive.to_str().unwrap()];
            let refusal = said(&recover).stderr;
            assert!(said(&[&recover[..], &["--lost", refusal.rsplit_once("--lost ").unwrap().1.trim()]].concat()).success);
        }
        (1..=3).for_each(|node| zones.start(node));
        (1..=3).for_each(|node| zones.serves(node));
        zones.keepstone(1, &["policy", "confirm", "--apply"]);
        until(&zones, |status| status["groups_short_of_voters"] == 0);
        let advice = until_it_says(&zones, &["lost-objects", "list"], "0 objects lost, 0 on drives that are away, 12 whose").stderr;
        assert!(advice.contains("Do not delete them") && !advice.contains("or delete them"), "{advice}");

        block_on(put(&zones.clients()[0], 12..20));
        set_scheme(&zones, "rs(2,1)", "--no-wait");
        until(&zones, |status| status["reencoding"]["counted"] == true);
        std::thread::sleep(Duration::from_secs(8));
        assert_eq!(status(&zones)["reencoding"]["pending_bytes"], 20 * BYTES);

        let review = zones.group(1, &["confirm"]);
        assert!(review.contains("12 blobs of existing objects") && review.contains("even if that is weaker: STANDARD rs(2,1)"), "{review}");
        zones.group(1, &["confirm", "--apply"]);
        read(&zones, 0..20);
        set_scheme(&zones, "rs(2,1)", "--wait=150");
        until(&zones, |status| status["deleted_bytes"] == 0 && status["well"] == true);
        read(&zones, 0..20);
    }
}
