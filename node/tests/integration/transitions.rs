//! What the lifecycle walk does with classes, tiers, restores and unfinished uploads, on real drives.

mod slow {
    use crate::events::{done, notify, object, ok, records, rule};
    use crate::machines::{eventually, roomy_folder};
    use crate::server::{ACCESS_KEY, SECRET_KEY, Up, folders};
    use crate::watched::keep_renewing_copies;
    use crate::webhook::Webhook;
    use control::UploadExpiry;
    use jepsen_like::s3::{Client, Credentials, Request, Tamper};
    use node_operator::operator::Operator;
    use protocol::{DriveId, NodeId};
    use runtime::process::block_on;
    use runtime::time::{now, sleep, timeout};
    use std::fs;
    use std::path::Path;
    use std::time::Duration;

    const ARCHIVE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Prefix>old</Prefix>\
        <Transition><Date>2020-01-01T00:00:00Z</Date><StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";

    fn restore(key: &str) -> Request {
        object("POST", key).query("restore", "").source("<RestoreRequest><Days>1</Days></RestoreRequest>")
    }

    fn body(key: &str) -> String {
        key.repeat(30_000)
    }

    /// Whether a slot file has some pages of the key's body. Punching a hole leaves the partial pages at its edges.
    fn holds(drive: &Path, key: &str) -> bool {
        let mut slots = fs::read_dir(drive.join("slots")).into_iter().flatten().filter_map(|entry| fs::read(entry.ok()?.path()).ok());
        slots.any(|bytes| String::from_utf8_lossy(&bytes).contains(&key.repeat(2000)))
    }

    #[test]
    fn the_bytes_of_a_transition_move_to_the_drives_of_its_class() {
        let folder = roomy_folder();
        let (data, cold) = (folder.path().join("data"), ["a", "b", "c"].map(|name| folder.path().join(name)));
        let (up, webhook) = (
            Up::try_start_with(&data, &["--lifecycle-every", "1", "--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY], &[]).unwrap(),
            Webhook::start(200),
        );
        let send = |request| block_on(ok(&up.client(), request));
        let put = |key| object("PUT", key).source(body(key));
        let _renewing = keep_renewing_copies(&data);
        done(&data, &["webhook", "add", "hook", &webhook.url]);
        send(Request::bucket("PUT", "bucket"));
        send(notify(&rule("hook", &["LifecycleTransition", "ObjectRestore:*"], "old")).header("x-amz-skip-destination-validation", "true"));
        send(put("old-report"));
        send(put("new-report"));
        // Otherwise STANDARD would use the new drives, too.
        for ordinal in 0..6 {
            done(&data, &["drive", "set", &DriveId::at_bootstrap(NodeId(1), ordinal).to_string(), "--media", "ssd"]);
        }
        done(&data, &["class", "set", "STANDARD", "--media", "ssd"]);
        for drive in &cold {
            fs::create_dir(drive).unwrap();
            done(&data, &["drive", "add", drive.to_str().unwrap(), "--media", "hdd", "--holds", "shards"]);
        }
        done(&data, &["class", "set", "GLACIER", "replicas(3)", "--media", "hdd"]);
        send(put("archived").header("x-amz-storage-class", "GLACIER"));
        // Whether any warm drive has it, and how many cold ones.
        let place = |key| (folders(&data).iter().any(|drive| holds(drive, key)), cold.iter().filter(|drive| holds(drive, key)).count());
        assert_eq!(["old-report", "archived"].map(place), [(true, 0), (false, 3)]);

        send(Request::bucket("PUT", "bucket").query("lifecycle", "").source(ARCHIVE));
        let until = |is_so: &dyn Fn() -> bool| eventually(|| is_so().ok_or(format!("{:?}", place("old-report"))));
        until(&|| place("old-report").1 == 3);
        until(&|| !place("old-report").0);
        assert_eq!(place("new-report"), (true, 0));
        assert_eq!(block_on(up.client().get("bucket", "old-report")).unwrap_err().code(), Some("InvalidObjectState"));
        send(restore("old-report"));
        assert!(send(object("GET", "old-report")) == body("old-report"));
        let events = records(&webhook, 3);
        assert_eq!(events[0]["lifecycleEventData"]["transitionEventData"]["destinationStorageClass"], "GLACIER");
        assert_eq!(events[1]["eventName"], "ObjectRestore:Post");
        assert_eq!(events[2]["glacierEventData"]["restoreEventData"]["lifecycleRestoreStorageClass"], "GLACIER");
        assert!(done(&data, &["uploads"]).contains("aborted 7 days"), "the default of a new cluster");
    }

    #[test]
    fn an_unread_version_moves_to_colder_drives_and_a_read_brings_it_back() {
        const KEY: &str = "unread";
        let folder = roomy_folder();
        let (data, cold) = (folder.path().join("data"), ["hdd", "tape"].map(|media| folder.path().join(media)));
        let flags = ["--lifecycle-every", "1", "--test-day-ms", "700", "--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY];
        let up = Up::try_start_with(&data, &flags, &[]).unwrap();
        let send = |request| block_on(up.client().call_whole(&request)).unwrap();
        let _renewing = keep_renewing_copies(&data);
        send(Request::bucket("PUT", "bucket"));
        for (key, body) in [(KEY, body(KEY)), ("tiny", body("tiny"))] {
            send(object("PUT", key).header("x-amz-storage-class", "INTELLIGENT_TIERING").source(body));
        }
        for ordinal in 0..6 {
            done(&data, &["drive", "set", &DriveId::at_bootstrap(NodeId(1), ordinal).to_string(), "--media", "ssd"]);
        }
        done(&data, &["class", "set", "STANDARD", "--media", "ssd"]);
        assert!(done(&data, &["class", "list"]).contains("INTELLIGENT_TIERING moves nothing"));
        let define = |class, drive: &Path| {
            let media = drive.file_name().unwrap().to_str().unwrap();
            fs::create_dir(drive).unwrap();
            done(&data, &["drive", "add", drive.to_str().unwrap(), "--media", media, "--holds", "shards"]);
            done(&data, &["class", "set", class, "replicas(1)", "--media", media, "--survives", "nothing", "--weaken"]);
        };
        let until = |is_so: &dyn Fn() -> bool| eventually(|| is_so().ok_or_else(|| done(&data, &["usage"])));
        let is_warm = |key| folders(&data).iter().any(|drive| holds(drive, key));
        let tiers = || {
            let report: serde_json::Value = serde_json::from_str(&done(&data, &["usage", "--json"])).unwrap();
            ["FREQUENT", "INFREQUENT", "ARCHIVE_INSTANT"]
                .map(|tier| report["buckets"][0]["usage"]["tiers"][tier]["bytes"].as_u64().unwrap())
        };
        assert_eq!(tiers(), [300_000, 0, 0]);

        // One at a time, so that the version waits in the first.
        define("STANDARD_IA", &cold[0]);
        until(&|| holds(&cold[0], KEY));
        assert_eq!(tiers(), [120_000, 180_000, 0]);
        define("GLACIER_IR", &cold[1]);
        until(&|| holds(&cold[1], KEY));
        until(&|| !is_warm(KEY));
        assert_eq!(tiers(), [120_000, 0, 180_000]);
        assert!(done(&data, &["usage"]).contains("ARCHIVE_INSTANT"));
        assert!(is_warm("tiny") && !cold.iter().any(|drive| holds(drive, "tiny")));

        // It is read again and again, as it would cool in 21 s.
        let read = || {
            let (headers, bytes) = send(object("GET", KEY));
            assert!(headers["x-amz-storage-class"] == "INTELLIGENT_TIERING" && bytes == body(KEY));
        };
        until(&|| {
            read();
            is_warm(KEY) && tiers() == [300_000, 0, 0] && !cold.iter().any(|drive| holds(drive, KEY))
        });
        read();

        // An operator's definition holds at once, until it is ended.
        done(&data, &["class", "set", "INTELLIGENT_TIERING", "replicas(1)", "--media", "hdd", "--survives", "nothing", "--weaken"]);
        assert!(holds(&cold[0], KEY) && done(&data, &["class", "list"]).contains("reads move nothing"));
        done(&data, &["class", "set", "INTELLIGENT_TIERING", "--like", "STANDARD"]);
        assert!(done(&data, &["class", "list"]).contains("like STANDARD_IA, and later like GLACIER_IR"));
    }

    #[test]
    fn restores_and_idle_uploads_end_in_a_bucket_without_rules() {
        let (folder, mut settings) = (tempfile::tempdir().unwrap(), crate::slow_slots::settings());
        (settings.gateway.day_ms, settings.lifecycle_every) = (1000, Duration::from_secs(1));
        settings.configured.map.nodes[0].address.set_port(crate::ports::reserve());
        settings.listens = node_local::settings::ListenPolicy::Always;
        folders(folder.path()).iter().for_each(|drive| fs::create_dir(drive).unwrap());
        block_on(async {
            let drives: Vec<_> = folders(folder.path()).iter().map(|drive| Ok(runtime::disk::open_folder(drive).unwrap())).collect();
            node_local::drives::bootstrap(settings.configured.map.cluster, settings.node, &drives).unwrap();
            let node = node::Node::start(settings.clone(), drives).await.unwrap();
            let client = Client::new(node.ready().await.unwrap(), Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1");
            client.create_bucket("bucket").await.unwrap();
            let upload = client.create_upload("bucket", "slow").await.unwrap();
            client.create_upload("bucket", "abandoned").await.unwrap();
            ok(&client, object("PUT", "key").header("x-amz-storage-class", "DEEP_ARCHIVE").source("x")).await;
            ok(&client, restore("key")).await;
            let has_upload = async |key: &str| {
                ok(&client, Request::bucket("GET", "bucket").query("uploads", "")).await.contains(&format!("<Key>{key}<"))
            };
            let ended = async {
                while client.get("bucket", "key").await.err().is_none_or(|error| error.code() != Some("InvalidObjectState")) {
                    sleep(Duration::from_secs(1)).await;
                }
                assert!(has_upload("abandoned").await, "it is not seven days old");
                let (operator, deadline) = (Operator::new(&settings.configured, settings.secrets), now() + Duration::from_secs(30));
                operator.control().set_upload_expiry(UploadExpiry { after_ms: Some(1000) }, deadline).await.unwrap();
                while has_upload("abandoned").await {
                    sleep(Duration::from_secs(1)).await;
                }
                assert!(has_upload("slow").await, "it is the older one, but a part of it is arriving");
            };
            let part = object("PUT", "slow").query("uploadId", &upload).query("partNumber", "1").source("x".repeat(4 << 20));
            let part = part.tamper(Tamper { pace: Some((1000, Duration::from_millis(100))), ..Tamper::default() });
            let patient = client.with_timeout(Duration::from_mins(5));
            runtime::select! {
                in_time = timeout(Duration::from_secs(240), ended) => in_time.unwrap(),
                answer = patient.call_whole(&part) => panic!("the part has ended early: {:?}", answer.map(drop)),
            }
            let given_up = async {
                while has_upload("slow").await {
                    sleep(Duration::from_secs(1)).await;
                }
            };
            timeout(Duration::from_secs(240), given_up).await.unwrap();
            node.shut_down().await;
        });
    }
}
