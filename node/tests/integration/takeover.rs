//! A cluster is lost, and the one with its replicas takes over its settings by the commands of `docs/operating/takeover.md`.

use node_local::discovery::Contacts;
use node_local::notes::map_note::MapNote;
use node_local::secrets::Secrets;
use node_operator::operator::Operator;
use runtime::rpc::Secret;
use std::fs;
use std::path::Path;

pub(crate) fn read_secret(file: &Path) -> Secret {
    Secret(hex::decode(fs::read_to_string(file).unwrap().trim()).unwrap().as_slice().into())
}

/// An operator in this process, for the cluster of the folder `drive`. Call it within a runtime.
pub(crate) fn operator(drive: &Path, cluster_secret: &Path, store_secret: &Path) -> Operator {
    let note = MapNote::decode(&fs::read(drive.join("map")).unwrap()).unwrap();
    let secrets = Secrets { store: read_secret(store_secret), ..Secrets::undivided(read_secret(cluster_secret)) };
    Operator::at(Contacts { note: Some(note.clone()), ..Contacts::of(&note.founding, secrets) })
}

mod slow {
    use super::{operator, read_secret};
    use crate::accounts::becomes;
    use crate::events::ok;
    use crate::identities::printed;
    use crate::machines::{Machines, eventually};
    use crate::webhook::Webhook;
    use futures::future::{AbortHandle, Abortable};
    use jepsen_like::s3::{Auth, Client, Content, Credentials, Request, Tamper};
    use node_backup::{Backup, Store};
    use node_recovery::takeover::{TakeoverProgress, TakeoverRequest};
    use runtime::process::block_on;
    use serde_json::json;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    const PAGE: &str = include_str!("../../../docs/operating/takeover.md");
    const TAKE_OVER: &str = "keepstone backup take-over /mnt/backups --store-secret-file a.secret";
    const RESOLVED: &str = "--same-account acme --same-bucket shop --skip-conflicts";
    const FIRST: &str = "arn:aws:iam::000000000001";
    const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    const SETTINGS: [(&str, &str); 6] = [
        (
            "object-lock",
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode>\
             <Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
        ),
        (
            "cors",
            "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>",
        ),
        ("tagging", "<Tagging><TagSet><Tag><Key>team</Key><Value>shop</Value></Tag></TagSet></Tagging>"),
        ("website", "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>"),
        (
            "logging",
            "<BucketLoggingStatus><LoggingEnabled><TargetBucket>vault</TargetBucket><TargetPrefix>log/</TargetPrefix></LoggingEnabled>\
             </BucketLoggingStatus>",
        ),
        (
            "notification",
            "<NotificationConfiguration><QueueConfiguration><Id>new</Id><Queue>arn:aws:sqs:us-east-1:000000000001:hook</Queue>\
             <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>",
        ),
    ];
    const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>\
        <KMSMasterKeyID>till</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

    /// A is lost, B has its replicas, and C has further replicas and the scheduled backups.
    struct Clusters(Machines);

    impl Clusters {
        fn write(&self, name: &str, text: &str) {
            let file = self.0.path("a1", "..").join(name);
            fs::write(&file, text).unwrap();
            fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
        }

        fn key(&self, machine: &str, flags: &str) -> Credentials {
            self.0.run(machine, &format!("keepstone access-key create {flags} > key"));
            printed(&fs::read_to_string(self.0.path("a1", "../key")).unwrap())
        }

        fn client(&self, machine: &str, keys: &Credentials) -> Client {
            self.0.client(machine).with_credentials(keys.clone())
        }

        fn policy(&self, machine: &str, name: &str, action: &str) {
            self.write("policy", &json!({ "Statement": [{ "Effect": "Allow", "Action": action, "Resource": "*" }] }).to_string());
            self.0.run(machine, &format!("keepstone policy put {name} policy"));
        }

        fn url(&self, machine: &str) -> String {
            format!("http://127.0.0.1:{}", self.0.port(machine) + 1)
        }

        /// Gives A the remote `name`, which is the bucket `photos` of `machine`.
        fn link(&self, machine: &str, name: &str) -> String {
            self.key(machine, "--name from-a --policy bucket:photos:replica");
            self.0.run(machine, "keepstone replication accept photos --access-key from-a");
            self.0.run("a1", &format!("keepstone remote add {name} {}/photos --credentials-file key", self.url(machine)));
            format!(
                "<Rule><ID>{name}</ID><Status>Enabled</Status><Priority>{}</Priority><Filter></Filter><DeleteMarkerReplication><Status>Enabled\
                 </Status></DeleteMarkerReplication><Destination><Bucket>arn:aws:s3:::{name}</Bucket></Destination></Rule>",
                name.len()
            )
        }

        /// Makes one more change of a takeover on B. False if none was left.
        fn take_one_step(&self) -> bool {
            let (path, mut request) = (|path: &str| self.0.path("b1", path), TakeoverRequest::default());
            (request.same_accounts, request.skip_conflicts, request.apply) = (["acme".to_owned()].into(), true, true);
            request.same_buckets.insert("shop".into());
            block_on(async {
                let operator = operator(&path("disks/1"), &path("etc/keepstone/cluster.secret"), &path("etc/keepstone/store.secret"));
                let store = Store::folder(runtime::disk::open_folder(&path("mnt/backups")).unwrap());
                let backup = Backup::open(&store, None, &read_secret(&path("../a.secret")).0).await.unwrap();
                let (handle, registration) = AbortHandle::new_pair();
                let interrupt = |progress: TakeoverProgress<'_>| {
                    if matches!(progress, TakeoverProgress::Done(1.., _)) {
                        handle.abort();
                    }
                };
                Abortable::new(operator.take_over(&backup, &request, interrupt), registration).await.map_or(true, |ended| {
                    // The step that the last run had begun may have ended during this one.
                    ended.inspect_err(|error| assert!(error.to_string().contains("repeat the command"), "{error}")).is_err()
                })
            })
        }
    }

    fn set(client: &Client, bucket: &str, setting: &str, document: &str) {
        becomes(client, &Request::bucket("PUT", bucket).query(setting, "").source(document.to_owned()), 200);
    }

    fn get(client: &Client, bucket: &str, setting: &str) -> String {
        block_on(ok(client, Request::bucket("GET", bucket).query(setting, "")))
    }

    /// `line` is `ACTION NAME=VALUE ...`.
    fn iam(client: &Client, line: &str) {
        let call = Request::new("POST", "/").tamper(Tamper { service: Some("iam".into()), ..Tamper::default() });
        let line = format!("Action={line}");
        let pairs = line.split(' ').map(|pair| pair.split_once('=').unwrap());
        block_on(ok(client, pairs.fold(call, |call, (name, value)| call.query(name, value))));
    }

    fn lifecycle(id: &str, action: &str) -> String {
        format!(
            "<LifecycleConfiguration><Rule><ID>{id}</ID><Status>Enabled</Status><Filter></Filter>{action}</Rule></LifecycleConfiguration>"
        )
    }

    #[test]
    fn clients_keep_their_keys_and_rights_and_gain_none_however_often_the_takeover_is_interrupted() {
        let (mut machines, hook) = (Machines::new(), Webhook::start(200));
        for machine in ["a1", "b1", "c1"] {
            machines.run(machine, &format!("keepstone init --zone a --address {machine}.example.com:7100 /disks/1 /disks/2 /disks/3"));
            machines.serve(machine, "keepstone node");
            becomes(&machines.client(machine), &Request::bucket("PUT", "photos").header("x-amz-bucket-object-lock-enabled", "true"), 200);
            becomes(&machines.client(machine), &Request::bucket("PUT", if machine == "b1" { "own" } else { "vault" }), 200);
        }
        let mut all = Clusters(machines);
        all.write("key", "");
        let [a, b, c] = ["a1", "b1", "c1"].map(|machine| all.0.client(machine));
        let rules = all.link("b1", "b") + &all.link("c1", "far");
        set(&a, "photos", "replication", &format!("<ReplicationConfiguration><Role></Role>{rules}</ReplicationConfiguration>"));
        all.key("c1", "--root");
        all.0.run("a1", &format!("keepstone remote add vault {}/vault --backup --credentials-file key", all.url("c1")));
        all.write("a.secret", "");
        all.0.run("a1", "keepstone encryption-key export > a.secret");
        all.0.run("a1", "keepstone backup schedule --to vault --store-secret-file a.secret");

        // B has a namesake of an account, of a user and of a policy.
        let [(account, acme), (_, acme_on_b)] = ["a1", "b1"].map(|machine| {
            let (account, root) = (all.0.run(machine, "keepstone account create acme"), all.key(machine, "--account acme --root"));
            becomes(&all.client(machine, &root), &Request::bucket("PUT", "shop"), 200);
            (account, root)
        });
        let [eve, eve_on_b] = ["a1", "b1"].map(|machine| all.key(machine, "--user eve --no-policy"));
        [("a1", "reader", "s3:GetObject"), ("a1", "clash", "s3:ListBucket"), ("b1", "clash", "s3:*")]
            .into_iter()
            .for_each(|(machine, name, action)| all.policy(machine, name, action));
        let [ann, cyd, dan, off, revoked] = ["ann --no-policy", "cyd --policy clash", "dan --policy reader", "off", "revoked"]
            .map(|flags| all.key("a1", &format!("--user {flags}")));
        all.0.run("a1", &format!("keepstone access-key disable {}", off.access_key));
        let former_bob = all.key("a1", "--user bob --no-policy");
        let canonical = account.split(|letter: char| !letter.is_ascii_hexdigit()).find(|word| word.len() == 64).unwrap();
        let users = ["ann", "bob", "eve"].map(|user| format!("{FIRST}:user/{user}"));
        let principals = json!({ "AWS": users, "CanonicalUser": canonical });
        let allow = json!({ "Effect": "Allow", "Principal": principals, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*" });
        // Ann passes this only while the policy keeps its mark.
        iam(&a, "TagUser UserName=ann Tags.member.1.Key=team Tags.member.1.Value=blue");
        let untagged = json!({ "StringEquals": { "aws:username": "ann" }, "Null": { "aws:PrincipalTag/team": true } });
        let deny = json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "*", "Condition": untagged });
        set(&a, "photos", "policy", &json!({ "Statement": [allow, deny] }).to_string());
        all.write(
            "trust",
            &json!({ "Statement": { "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": format!("{FIRST}:user/ann") } } })
                .to_string(),
        );
        all.write("jwks", include_str!("../../../crates/keys/tests/oidc/keys.json"));
        for line in [
            format!("access-key remove {}", former_bob.access_key).as_str(),
            "user remove bob",
            "role put job trust --policy reader",
            "oidc put https://cluster.test --audience keepstone --keys-file jwks",
            "encryption-key create till",
            "quota set --account acme --objects 77",
            "quota set --bucket photos --objects 88",
            "rate-limit set --account acme --requests 999",
            format!("webhook add hook {}", hook.url).as_str(),
        ] {
            all.0.run("a1", &format!("keepstone {line}"));
        }
        let bob = all.key("a1", "--user bob --no-policy");
        // A tenant's users keep the rights of their groups, and an expired key stays so.
        let [member, expired] = ["member", "expired"].map(|user| all.key("a1", &format!("--user {user} --no-policy")));
        let read = json!({ "Statement": { "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" } });
        for line in [
            "CreateGroup GroupName=team".to_owned(),
            format!("CreatePolicy PolicyName=own PolicyDocument={read}"),
            format!("AttachGroupPolicy GroupName=team PolicyArn={FIRST}:policy/own"),
            format!("PutGroupPolicy GroupName=team PolicyName=own PolicyDocument={read}"),
            format!("PutUserPolicy UserName=member PolicyName=own PolicyDocument={read}"),
            "AddUserToGroup GroupName=team UserName=member".to_owned(),
            "AddUserToGroup GroupName=team UserName=expired".to_owned(),
            format!("UpdateAccessKey UserName=expired AccessKeyId={} Expiration=2001-01-01T00:00:00Z", expired.access_key),
        ] {
            iam(&a, &line);
        }
        let users = all.0.run("a1", "keepstone user list") + &all.0.run("a1", "keepstone policy get keepstone/group/team/own");
        assert!(users.contains("group:team, inline:own") && users.contains("s3:GetObject"), "{users}");
        assert!(all.0.run("a1", "keepstone access-key list").contains("expired at 2001-01-01T00:00:00Z"));
        block_on(a.put("photos", "cat", Content::new(1, 20_000))).unwrap();
        all.0.run("a1", "keepstone replication wait photos");
        SETTINGS.iter().for_each(|(setting, document)| set(&a, "photos", setting, document));
        set(&a, "photos", "lifecycle", &lifecycle("old", "<Expiration><Days>30</Days></Expiration>"));
        let abort = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
        set(&b, "photos", "lifecycle", &lifecycle("uploads", abort));
        set(&all.client("a1", &acme), "shop", "encryption", ENCRYPTION);
        set(&all.client("a1", &acme), "shop", "versioning", VERSIONING);
        let settings = |client: &Client| SETTINGS.map(|(setting, _)| get(client, "photos", setting));
        let (before, roles) = (settings(&a), all.0.run("a1", "keepstone role list"));
        all.0.until("a1", "keepstone backup list", "completed");
        all.0.run("a1", "keepstone backup create /mnt/other");
        all.0.run("a1", "keepstone backup create /mnt/backups");
        all.0.refuses("a1", TAKE_OVER, "own backup: `keepstone recover --backup");
        all.0.stop("a1", "KILL");
        fs::rename(all.0.path("a1", "mnt"), all.0.path("b1", "mnt")).unwrap();

        let plan = all.0.attempt("b1", &format!("{TAKE_OVER} --apply")).unwrap_err();
        for wanted in
            ["--same-account acme", "CONFLICT policy clash", "user keepstone/cyd: its policy", "CONFLICT user keepstone/eve", "bucket own"]
        {
            assert!(plan.contains(wanted) && !plan.contains(&ann.secret_key), "{wanted}: {plan}");
        }
        all.0.refuses("b1", "keepstone backup take-over /mnt/backups --store-secret-file /etc/keepstone/store.secret", "fingerprint");
        all.0.refuses("b1", &format!("{TAKE_OVER} --same-account acme"), "--same-bucket shop");
        all.0.run("b1", "keepstone account rename keepstone globex");
        let plan = all.0.run("b1", &format!("{TAKE_OVER} {RESOLVED}"));
        assert!(plan.contains("CONFLICT user keepstone/ann: its account") && plan.contains("CONFLICT bucket photos"), "{plan}");
        all.0.run("b1", "keepstone account rename globex keepstone");
        assert!(
            all.0.run("b1", "keepstone policy confirm").contains("nothing to confirm")
                && all.0.run("b1", "keepstone role list").contains("no roles")
        );

        let cat = Request::object("GET", "photos", "cat");
        assert!(all.take_one_step());
        all.0.refuses("b1", "keepstone policy confirm --apply", "is not complete");
        all.0.refuses("b1", "keepstone status", "only the root key works: run `keepstone recover --finish`");
        all.0.refuses("b1", &TAKE_OVER.replace("/backups", "/other"), "is not complete");
        assert!((0..60).take_while(|_| all.take_one_step()).count() > 5);
        becomes(&all.client("b1", &dan), &cat, 503);
        let mut steps = PAGE.lines().map(str::trim).filter(|line| line.starts_with("keepstone "));
        let mut type_in = |lines: usize| -> String {
            let resolved = |line: &str| if line.contains("take-over") { format!("{line} {RESOLVED}") } else { line.to_owned() };
            let mut printed = String::new();
            for line in steps.by_ref().take(lines) {
                let digest = printed.rsplit_once("--accept ").and_then(|(_, rest)| rest.lines().next()).unwrap_or_default();
                let line = resolved(line).replace("DIGEST", digest);
                // A plan that has carried out no step exits with 1.
                let answer = if line.ends_with("--finish") { all.0.attempt("b1", &line).unwrap_err() } else { all.0.run("b1", &line) };
                eprintln!("{answer}");
                printed += &answer;
            }
            printed
        };
        assert!(type_in(2).contains("0 to add"));
        all.0.run("b1", &format!("keepstone access-key remove {}", revoked.access_key));
        assert!(type_in(3).contains("all clients are served again"));

        let callers = [
            (&ann, 200),
            (&dan, 200),
            (&acme, 200),
            (&acme_on_b, 200),
            (&bob, 403),
            (&eve, 403),
            (&eve_on_b, 403),
            (&cyd, 403),
            (&off, 403),
            (&member, 200),
            (&expired, 403),
        ];
        callers.into_iter().for_each(|(keys, status)| becomes(&all.client("b1", keys), &cat, status));
        becomes(&all.client("b1", &dan), &Request::object("PUT", "photos", "cat").source("x"), 403);
        becomes(&b, &cat.clone().auth(Auth::Anonymous), 403);
        let assume = Request::new("POST", "/").query("Action", "AssumeRole").query("RoleArn", format!("{FIRST}:role/job"));
        let assume = assume.query("RoleSessionName", "job").tamper(Tamper { service: Some("sts".into()), ..Tamper::default() });
        becomes(&all.client("b1", &ann), &assume, 200);
        assert!(!get(&b, "photos", "notification").contains("hook"));
        let shop = all.client("b1", &acme);
        block_on(shop.put("shop", "bill", Content::new(2, 100))).unwrap().version_id.unwrap();
        assert!(get(&shop, "shop", "encryption").contains("till") && all.0.run("b1", "keepstone oidc list").contains("cluster.test"));
        let limits = all.0.run("b1", "keepstone quota list") + &all.0.run("b1", "keepstone rate-limit list");
        assert!(["77", "88", "999"].iter().all(|number| limits.contains(number)), "{limits}");
        assert!(!get(&b, "photos", "lifecycle").contains("<ID>old") && all.0.run("b1", "keepstone remote list").contains("no remotes"));
        assert!(!all.0.run("b1", "keepstone backup list").contains("scheduled"));

        assert!(type_in(usize::MAX).contains("EXPIRES objects after 30 days"));
        assert_eq!((settings(&b), all.0.run("b1", "keepstone role list")), (before, roles));
        assert!(["<ID>old", "<ID>uploads"].iter().all(|id| get(&b, "photos", "lifecycle").contains(id)));
        assert!(!get(&b, "photos", "replication").contains("<ID>b<"), "a link to the cluster itself is left out");
        becomes(&all.client("b1", &revoked), &cat, 403);
        block_on(b.put("photos", "dog", Content::new(3, 100))).unwrap();
        becomes(&c, &Request::object("GET", "photos", "dog"), 200);
        eventually(|| hook.next().body.to_string().contains("dog").ok_or_else(|| "another event".into()));
        all.0.until("b1", "keepstone backup list", "completed");

        // A Deny may select a user by its path or its tags.
        iam(&b, "UpdateUser UserName=member NewPath=/other/");
        iam(&b, "TagUser UserName=expired Tags.member.1.Key=team Tags.member.1.Value=red");
        let plan = all.0.run("b1", &format!("{TAKE_OVER} {RESOLVED}"));
        assert!(["member", "expired"].iter().all(|user| plan.contains(&format!("CONFLICT user keepstone/{user}"))), "{plan}");

        // Another run brings the removed key back, but not into force. The review also shows where the cluster sends data.
        all.0.run("b1", &format!("{TAKE_OVER} {RESOLVED} --apply"));
        becomes(&all.client("b1", &revoked), &cat, 503);
        let review = all.0.run("b1", "keepstone policy confirm");
        assert!(
            [
                "remote far of account",
                "remote vault for backups",
                "webhook arn:aws:sqs",
                "scheduled every",
                "/team with account:own, inline:own"
            ]
            .iter()
            .all(|line| review.contains(line)),
            "{review}"
        );
    }
}
