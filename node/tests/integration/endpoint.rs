//! Commands that a node runs for `--endpoint` and a token.

use crate::admin::port::Port;
use crate::machines::{Machines, eventually};
use crate::process::{Process, keepstone};
use crate::server::{ACCESS_KEY, Up};
use crate::three_zones::said;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}"#;
const HOOK_SECRET: &str = "secret-of-the-webhook";

/// Exit code, stdout and stderr.
type Printed = (Option<i32>, String, String);

/// A node on two drives, and a folder that stands for another machine.
struct Store {
    machines: Machines,
    url: String,
}

impl Store {
    fn start() -> Store {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --admin 0 --address a1.example.com:7100 /disks/1 /disks/2");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone token create laptop --scope admin --expires 1d > admin", "");
        let url = format!("http://{}", Port::of(&machines.run("a1", "keepstone console")).address);
        let store = Store { machines, url };
        store.write("policy.json", POLICY);
        store.write("hook", HOOK_SECRET);
        store
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.machines.path("g1", name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    }

    fn admin(&self) -> String {
        fs::read_to_string(self.machines.path("", "admin")).unwrap().trim().to_owned()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = keepstone();
        command.args(line.split(' ')).current_dir(self.machines.path("g1", ""));
        command
    }

    fn config(&self) -> PathBuf {
        self.machines.path("a1", "etc/keepstone/node.toml")
    }

    fn by_secret(&self, line: &str) -> Printed {
        printed(self.command(line).arg("--config").arg(self.config()))
    }

    fn remote(&self, token: &str, line: &str) -> Command {
        let mut command = self.command(line);
        command.env("KEEPSTONE_ADMIN_ENDPOINT", &self.url).env("KEEPSTONE_ADMIN_TOKEN", token);
        command
    }

    fn ok(&self, token: &str, line: &str) -> String {
        let (code, stdout, stderr) = printed(&mut self.remote(token, line));
        assert_eq!(code, Some(0), "{line}: {stdout}{stderr}");
        stdout.trim().to_owned()
    }

    /// The status and the body of the node's answer to a client that checks nothing.
    fn post(&self, token: &str, line: &str) -> (u16, String) {
        let port = Port { address: self.url.replace("http://", ""), token: token.to_owned() };
        let body = json!({ "arguments": line.split(' ').collect::<Vec<_>>() });
        let answer = port.send("POST /command", &["content-type: application/json"], &body.to_string());
        (answer.status, answer.body)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.machines.path("a1", "log")).unwrap()
    }

    fn audits(&self, author: &str, change: &str, outcome: &str) {
        let parts = [format!("author=\"{author}\" source=\"127.0.0.1\""), change.to_owned(), format!("outcome=\"{outcome}\"")];
        let is_logged = || self.log().lines().any(|line| parts.iter().all(|part| line.contains(part)));
        eventually(|| is_logged().ok_or_else(|| format!("no line has {parts:?}")));
    }
}

/// Without the remarks on waiting, which depend on the machine's load.
fn printed(command: &mut Command) -> Printed {
    let output = command.output().unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    let is_kept = |line: &&str| !line.starts_with("keepstone: waiting for") && !line.contains("is in no audit log");
    (output.status.code(), stdout, stderr.split_inclusive('\n').filter(is_kept).collect())
}

fn fails(command: &mut Command, why: &str) {
    let (code, stdout, stderr) = printed(command);
    assert!(code == Some(1) && stdout.is_empty() && stderr.contains(why), "{command:?}: {code:?} {stdout}{stderr}");
}

#[test]
fn each_command_and_each_of_its_paths_is_classified() {
    let page = said(&["manual", "--markdown"]).stdout;
    let commands: Vec<&str> = page.lines().filter(|line| line.starts_with("**`keepstone ")).collect();
    let undecided: Vec<_> = commands.iter().filter(|line| !line.contains("** Token: ") && !line.contains("** Not by ")).collect();
    assert!(commands.len() > 100 && undecided.is_empty(), "{undecided:#?}");
}

/// A server that gives one request this answer, with its first line in place of `REQUEST`.
fn answering(answer: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let answer = answer.replace("REQUEST", &stream.by_ref().lines().next().unwrap().unwrap());
        stream.read_until(b'}', &mut Vec::new()).unwrap();
        stream.get_mut().write_all(answer.as_bytes()).unwrap();
        stream.get_mut().shutdown(std::net::Shutdown::Write).unwrap();
        let _ = stream.read_to_end(&mut Vec::new());
    });
    url
}

#[test]
fn a_wrong_endpoint_is_explained_and_gets_no_token_by_accident() {
    let status = |url: &str| {
        let mut command = keepstone();
        command.args(["status", "--endpoint", url]).env("KEEPSTONE_ADMIN_TOKEN", "token");
        command
    };
    let elsewhere = TcpListener::bind("127.0.0.1:0").unwrap();
    elsewhere.set_nonblocking(true).unwrap();
    let other = elsewhere.local_addr().unwrap();
    for (answer, why) in [
        (format!("307 Moved\r\nlocation: http://{other}/command\r\n\r\n"), "never follows"),
        ("404 Not Found\r\n\r\n{\"code\":\"NotFound\",\"message\":\"no such path\"}".to_owned(), "older release"),
        ("200 OK\r\ncontent-type: text/html\r\n\r\n\"done\"\n".to_owned(), "not as an admin port does"),
        ("200 OK\r\ncontent-type: application/x-ndjson\r\n\r\n\"running\"\n".to_owned(), "may have taken effect"),
    ] {
        fails(&mut status(&answering(format!("HTTP/1.1 {answer}"))), why);
    }
    // This address leads to the same machine, and is not loopback by its name.
    let exposed = |url: String| url.replace("127.0.0.1", "0.0.0.0");
    fails(&mut status(&exposed(format!("http://{other}"))), "--allow-http");
    fails(&mut status(&format!("http://{other}/#token=secret")), "without a path");
    fails(&mut status(&format!("http://{other}/?token=secret")), "have no `?`");
    fails(&mut status(&(answering("HTTP/1.1 404 Not Found\r\n\r\n".to_owned()) + "/wrong")), "under this path");
    for path in ["/a/Store", "/a/Store/"] {
        let echo = answering("HTTP/1.1 400 Bad Request\r\n\r\n{\"message\":\"REQUEST\"}".to_owned());
        fails(&mut status(&(echo + path)), "POST /a/Store/command HTTP");
    }
    assert!(elsewhere.accept().is_err());
    let done = answering("HTTP/1.1 200 OK\r\ncontent-type: application/x-ndjson\r\n\r\n{\"stdout\":\"well\"}\n\"done\"\n".to_owned());
    assert_eq!(printed(status(&exposed(done)).arg("--allow-http")), (Some(0), "well".to_owned(), String::new()));
    fails(&mut status(&format!("http://127.0.0.1:{}", crate::ports::reserve())), "Start the node");
}

mod slow {
    use super::*;
    use runtime::process::block_on;

    #[test]
    fn a_long_command_prints_as_it_goes_and_ends_with_its_client_or_its_token() {
        let store = Store::start();
        let admin = store.admin();
        let trace = |name: &str| {
            let (token, file) = (store.ok(&admin, &format!("token create {name} --scope admin")), store.machines.path("g1", name));
            let output = File::create(&file).unwrap();
            let process = Process::start(store.remote(&token, "trace").stdout(output.try_clone().unwrap()).stderr(output));
            (process, move |wanted: &str| {
                let text = fs::read_to_string(&file).unwrap();
                if text.contains(wanted) { Ok(()) } else { Err(text) }
            })
        };
        let ((first, _), (mut second, has_printed)) = (trace("first"), trace("second"));
        eventually(|| has_printed("tracing node 1"));
        block_on(store.machines.client("a1").create_bucket("seen")).unwrap();
        eventually(|| has_printed("CreateBucket"));
        store.audits("token first", "keepstone trace", "begun");
        drop(first);
        store.audits("token first", "keepstone trace", "interrupted");
        store.ok(&admin, "token remove second");
        eventually(|| has_printed("the token is unknown or has ended"));
        assert_eq!(second.wait().code(), Some(1));
        store.audits("token second", "keepstone trace", "interrupted");
    }

    #[test]
    fn a_token_gets_the_output_and_the_exit_code_that_the_secret_gets() {
        let store = Store::start();
        let admin = store.admin();
        let view = store.ok(&admin, "token create watcher --scope view");
        let account = store.ok(&admin, "account create shop").split('"').nth(1).unwrap().to_owned();
        let trust = json!({ "Statement": { "Effect": "Allow", "Principal": { "AWS": account }, "Action": "sts:AssumeRole" } });
        store.write("trust.json", &trust.to_string());
        store.write("keys.csv", "access_key,secret_key\nIMPORTEDKEY1,a-secret-key-from-another-store\n");
        let hook = TcpListener::bind("127.0.0.1:0").unwrap();
        let keys: Value = serde_json::from_str(&store.ok(&admin, "access-key create --account shop --user ann --json")).unwrap();
        let key = keys["access_key"].as_str().unwrap();
        store.ok(&admin, "bucket create photos --account shop --versioning");
        store.ok(&admin, "access-key import keys.csv --policy read-only");
        store.ok(&admin, "encryption-key create files");

        let repeatable = [
            "policy put reader policy.json",
            "role put reader trust.json --policy reader",
            &format!("webhook add hook http://{}/ --token-file hook --replace", hook.local_addr().unwrap()),
            "access-key import keys.csv --policy read-only",
            "policy attach reader --user ann --account shop",
            "quota set --account shop --bytes 1G",
            "rate-limit set --account shop --requests 500",
            "uploads --abort-after 3d",
            "balance pause --dry-run --json",
            "backup release --all --json",
        ];
        let failing = ["account create shop", "policy put reader hook", "drive drain 7", "bucket remove none", "replication wait photos"];
        for (line, code) in repeatable.iter().map(|line| (line, 0)).chain(failing.iter().map(|line| (line, 1))) {
            let remote = printed(&mut store.remote(&admin, line));
            assert!(remote.0 == Some(code) && remote == store.by_secret(line), "{line}: {remote:?}, not {:?}", store.by_secret(line));
            let (status, body) = store.post(&view, line);
            assert!(status == 403 && body.contains("needs the scope admin"), "{line}: {body}");
        }
        let reading = "settings, usage, uploads --json, class list --json, bucket list, bucket show photos --json, bucket show none, access-key list, \
        account list --json, user list, token list, policy get reader, policy list, role get reader, role list --json, oidc list, quota list, \
        rate-limit list --json, encryption-key list, webhook list, backup list --json, remote list, replication status --json, node ok-to-stop 1 --json";
        let question =
            |action: &str| format!("policy test --as {key} --action {action} --resource arn:aws:s3:::photos/a --with aws:Referer=a");
        for line in reading.split(", ").chain([question("s3:GetObject").as_str(), question("s3:Unheard").as_str()]) {
            // A figure may change between the two.
            eventually(|| {
                let (remote, local) = (printed(&mut store.remote(&view, line)), store.by_secret(line));
                assert!(!remote.2.contains("scope") || remote == local, "{line}: {remote:?}");
                if remote == local { Ok(()) } else { Err(format!("{line}: {remote:?}, not {local:?}")) }
            });
        }
        // Their figures never rest.
        for (token, line) in
            [(&view, "status"), (&view, "drive list"), (&view, "node list"), (&view, "metadata-group status"), (&admin, "scrub")]
        {
            let keys = |(_, stdout, stderr): Printed| {
                Vec::from_iter(serde_json::from_str::<Value>(&stdout).expect(&stderr).as_object().unwrap().keys().cloned())
            };
            let line = format!("{line} --json");
            assert_eq!(keys(printed(&mut store.remote(token, &line))), keys(store.by_secret(&line)), "{line}");
        }

        store.audits("token laptop", "keepstone account create shop", "done");
        store.audits("token laptop", "keepstone account create shop", "failed");
        store.audits("token laptop", &format!("gave {key}"), "done");
        store.audits("token laptop", "s3:GetObject", "begun");
        store.audits("token watcher", "keepstone uploads --abort-after 3d", "failed with 403");
        let (log, secret_key) = (store.log(), keys["secret_key"].as_str().unwrap());
        for hidden in [admin.as_str(), view.as_str(), secret_key, "from-another-store", "Referer", HOOK_SECRET] {
            assert!(!log.contains(hidden), "{hidden}");
        }
    }

    #[test]
    fn a_private_certificate_and_a_token_in_a_file_reach_an_up() {
        let folder = tempfile::tempdir().unwrap();
        let (data, port) = (folder.path().join("data"), crate::ports::reserve());
        let flags = ["--access-key", ACCESS_KEY, "--secret-key", crate::server::SECRET_KEY, "--tls", "--admin", &format!("0.0.0.0:{port}")];
        let up = Up::try_start_with(&data, &flags, &[]).unwrap();
        let token = folder.path().join("token");
        fs::write(&token, up.printed.split("#token=").nth(1).unwrap().split_whitespace().next().unwrap()).unwrap();
        let list = |port: u16, is_trusted: bool| {
            let mut command = keepstone();
            command.args(["--endpoint", &format!("https://localhost:{port}"), "access-key", "list", "--admin-token-file"]).arg(&token);
            command.envs(is_trusted.then(|| ("KEEPSTONE_ADMIN_CA_FILE", data.join("self-signed.crt"))));
            command
        };
        fs::set_permissions(&token, fs::Permissions::from_mode(0o606)).unwrap();
        fails(&mut list(port, true), "chmod 600");
        fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
        fails(&mut list(port, false), "--admin-ca-file");
        fails(&mut list(up.address.port(), true), "is an S3 port");
        let (code, _, stderr) = printed(&mut list(port, true));
        assert!(code == Some(0) && stderr.contains(ACCESS_KEY), "{stderr}");
    }

    #[test]
    fn the_node_itself_refuses_what_would_give_a_token_more_and_all_lesser_callers() {
        let store = Store::start();
        let admin = store.admin();
        let secret_file = store.machines.path("a1", "etc/keepstone/credentials.toml").display().to_string();
        for (line, why) in [
            ("encryption-key export", "a secret of the cluster"),
            ("node invite", "a secret of the cluster"),
            ("backup schedule --to far --store-secret-file hook", "a secret of the cluster"),
            ("oidc put https://localhost:1 --audience a --token-file hook", "read one of their files"),
            ("console", "outlast the token"),
            ("operator create ann --scope admin", "an operator's login"),
            ("operator reset admin", "an operator's login"),
            ("sign-on put a --issuer i --client-id c --console-url http://localhost --admin-claim sub=me", "an operator's login"),
            ("sign-on put a --issuer i --client-id c --console-url http://localhost --view-claim sub=me", "an operator's login"),
            ("drive add folder", "a drive of a node"),
            ("backup create folder", "writes files"),
            ("lost-objects salvage folder", "writes files"),
            ("backup list --credentials-file hook", "a path on the node"),
            ("import http://localhost:1", "copies the objects"),
            ("drive failover", "recover"),
            ("metadata-group restore", "recover"),
            ("metadata-group confirm --apply", "recover"),
            ("metadata-group replace --drive 7", "recover"),
            ("policy confirm", "recover"),
            ("encryption-key adopt --lost 0011223344556677", "recover"),
            ("backup take-over folder --store-secret-file hook", "recover"),
            ("node remove 7 --lost --accept-data-loss", "give up data"),
            ("secret", "only on the machine"),
            ("manual folder", "only on the machine"),
            ("health", "only on the machine"),
            ("backup list folder", "only on the machine"),
            ("metadata-group inspect folder", "only on the machine"),
            ("drive replace folder", "only on the machine"),
        ] {
            fails(store.remote(&admin, line).args(["--endpoint", &store.url]), why);
            let (status, body) = store.post(&admin, line);
            assert!(status == 403 && body.contains(why), "{line}: {body}");
        }
        store.audits("token laptop", "keepstone encryption-key export", "failed with 403");
        // A variable spares the commands that need no store, and yields to a flag. Nothing else turns to a local store.
        assert_eq!(store.ok(&admin, "secret").len(), 64);
        assert_eq!(printed(store.remote("wrong", "encryption-key export").arg("--config").arg(store.config())).0, Some(0));
        fails(store.remote(&admin, "encryption-key export").env("KEEPSTONE_CONFIG", store.config()), "Run it on a node");
        fails(store.remote(&admin, "status --data folder").args(["--endpoint", &store.url]), "only one of them");

        for line in [format!("status --config {}", store.config().display()), "status --data folder".to_owned()] {
            assert_eq!(store.post(&admin, &line).0, 403, "{line}");
        }
        for line in [format!("policy put reader {secret_file}"), format!("access-key import {secret_file}")] {
            assert!(store.post(&admin, &line).1.contains("the client has not sent it"), "{line}");
        }
        assert!(store.post(&admin, "status --unheard-of").1.contains("does not know this command line"));

        let issuer = crate::roles::publish(|own, _, _| {
            Some(json!({ "issuer": own, "authorization_endpoint": own, "token_endpoint": own }).to_string())
        });
        store.write("keys.json", crate::roles::KEYS);
        let provider = format!("oidc put {issuer} --audience console --keys-file keys.json");
        store.ok(&admin, &provider);
        let sign_on =
            format!("keepstone sign-on put staff --issuer {issuer} --client-id console --console-url {} --admin-claim a=b", store.url);
        store.machines.until("a1", &sign_on, "");
        fails(&mut store.remote(&admin, &provider), "takes operators from this provider");

        let keys: Value = serde_json::from_str(&store.ok(&admin, "access-key create --root --json")).unwrap();
        let user = Port { address: store.url.replace("http://", ""), token: String::new() }.obtain("POST session", keys.clone()).token;
        let view = store.ok(&admin, "token create watcher --scope view");
        for (token, status) in [("", 401), ("wrong", 401), (keys["secret_key"].as_str().unwrap(), 401), (user.as_str(), 403)] {
            assert_eq!(store.post(token, "status").0, status, "{token}");
        }
        for line in ["trace", "audit", "lost-objects list", "replication failed photos", "token create more --scope admin"] {
            fails(&mut store.remote(&view, line), "needs the scope admin");
        }
        fails(&mut store.remote("wrong", "status"), "does not know the token");
        fails(&mut store.remote("", "status"), "needs a token");
    }
}
