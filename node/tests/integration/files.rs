//! Files and settings as editors, people and container platforms make them.

use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use crate::three_zones::said;
use crate::webhook::Webhook;
use jepsen_like::s3::{Content, Request};
use runtime::process::block_on;
use runtime::tls::{Certificate, Pem};
use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const KEYS: [(&str, &str); 2] = [("KEEPSTONE_ACCESS_KEY", ACCESS_KEY), ("KEEPSTONE_SECRET_KEY", SECRET_KEY)];

/// Returns the path.
fn write(folder: &Path, name: &str, content: impl AsRef<[u8]>, mode: u32) -> String {
    let path = folder.join(name);
    let _ = fs::remove_file(&path);
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    path.to_str().unwrap().to_owned()
}

fn credentials() -> String {
    format!("access_key = '{ACCESS_KEY}' # Jo's\nsecret_key = \"{SECRET_KEY}\"\n")
}

#[test]
fn unusable_keys_are_refused_by_their_place_and_never_shown() {
    let folder = tempfile::tempdir().unwrap();
    let refusal = |variables: &[(&str, &str)]| Up::try_start_with(folder.path(), &[], variables).err().unwrap();
    for (line, expected) in [
        (&b"secret_key = 471147114711"[..], "line 3: write"),
        (b"secret_key = \"471147114711", "line 3: write"),
        (b"471147114711 = 'x'", "line 3: unknown key, expected `access_key` or `secret_key`"),
        (b"access_key = '471147114711'", "line 3: this key is set twice"),
        (b"secret_key = '471147114711 '", "line 3: the secret key must"),
        (b"secret_key = '471147114711\xe9'", "line 3 is not UTF-8"),
        (b"", "missing key `secret_key`"),
    ] {
        write(folder.path(), "credentials.toml", [b"# caf\xe9\naccess_key = 'key'\n", line, b"\n"].concat(), 0o600);
        let printed = refusal(&[]);
        assert!(printed.contains(&format!("credentials.toml: {expected}")) && !printed.contains("47114711"), "{printed}");
    }
    for mode in [0o444, 0o660, 0o602] {
        write(folder.path(), "credentials.toml", credentials(), mode);
        assert!(refusal(&[]).contains("chmod 600"), "{mode:o}");
    }
    assert!(refusal(&KEYS[1..]).contains("set both"));
    assert!(refusal(&[KEYS[0], (KEYS[1].0, "")]).contains("KEEPSTONE_SECRET_KEY: the secret key must"));
}

#[test]
fn up_serves_a_domain_behind_a_proxy_with_keys_from_the_environment() {
    let folder = tempfile::tempdir().unwrap();
    let up = Up::try_start_with(folder.path(), &["--trusted-proxies", "::1, 127.0.0.1", "--domains", "https://*.s3.test/"], &KEYS).unwrap();
    assert!(!up.printed.contains(SECRET_KEY) && !folder.path().join("credentials.toml").exists());
    let policy = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::files/*",
        "Condition": {"Bool": {"aws:SecureTransport": "true"}, "IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}}}"#;
    block_on(async {
        let client = up.client();
        client.create_bucket("files").await.unwrap();
        client.put("files", "key", Content::new(1, 0)).await.unwrap();
        client.call_whole(&Request::bucket("PUT", "files").query("policy", "").source(policy)).await.unwrap();
    });
    for (client, scheme, status) in [("192.0.2.7", "https", 200), ("192.0.2.7", "http", 403), ("198.51.100.7", "https", 403)] {
        let (mut stream, mut answer) = (std::net::TcpStream::connect(up.address).unwrap(), String::new());
        let forwarded = format!("x-forwarded-for: {client}\r\nx-forwarded-proto: {scheme}");
        write!(stream, "GET /key HTTP/1.1\r\nhost: files.s3.test\r\n{forwarded}\r\nconnection: close\r\n\r\n").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{answer}");
    }
    up.kill();
    let _up = Up::try_start_with(folder.path(), &["--tls", "--domains", "s3.test:9000"], &KEYS).unwrap();
    let [chain, key] = ["self-signed.crt", "self-signed.key"].map(|name| fs::read_to_string(folder.path().join(name)).unwrap());
    assert!(Certificate::parse(&Pem { chain, key }).unwrap().covers("files.s3.test"));
}

mod slow {
    use super::*;

    #[test]
    fn what_an_editor_adds_changes_no_file_and_its_group_may_read_a_secret() {
        let editors: [fn(&str) -> Vec<u8>; 3] = [
            |text| format!("\u{feff}{}\u{1a}", text.replace('\n', &format!(" \r\n\r\n{}", "\t".repeat(5000)))).into(),
            |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            |text| text.replace('\n', "\u{200b}\r\u{a0}").into(),
        ];
        let pem = Pem::self_signed(&["localhost".to_owned()], 0..4_000_000_000_000).unwrap();
        let (id, secret) = ("0a".repeat(16), said(&["secret"]).stdout);
        for editor in editors {
            let folder = tempfile::tempdir().unwrap();
            let save = |name: &str, text: &str| write(folder.path(), name, editor(text), 0o440);
            save("cluster.toml", &format!("id = '{id}'\nsecret = '{}'\nregion = 'us-east-1'\n", secret.trim()));
            let (keys, chain, key) = (save("keys", &credentials()), save("chain", &pem.chain), save("key", &pem.key));
            let flags = ["--credentials-file", &keys, "--tls-certificate", &chain, "--tls-key", &key];
            let up = Up::try_start_with(folder.path(), &flags, &KEYS[..1]).unwrap();
            assert!(up.printed.contains(ACCESS_KEY) && !up.printed.contains(SECRET_KEY), "{}", up.printed);

            let left = fs::read_to_string(folder.path().join("rpc-address")).unwrap();
            let node = format!("[[node]]\nid = 1\nzone = 'here'\naddress = '{}'\ndrives = 6\n", left.split(' ').next().unwrap());
            save("secret", &secret);
            save("cluster", &format!("id = '{id}'\nsecret_file = 'secret'\nscheme = 'rs(4,2)'\n{node}"));
            let config = save("node", "cluster_file = 'cluster'\nnode = 1\ndrives = []\n[s3]\nlisten = '0'\ncredentials_file = 'keys'\n");
            let done = |arguments: &[&str]| {
                let output = said(&[arguments, &["--config", &config]].concat());
                assert!(output.success, "{output:?}");
                output.stdout
            };
            assert_eq!(done(&["encryption-key", "export"]), secret);
            let url = Webhook::start(200).url.replace("http", "https");
            done(&["webhook", "add", "hook", &url, "--token-file", &save("token", "token\n"), "--ca-file", &chain]);
            let resource = "arn:aws:s3:::b/\\\"#\u{a0}";
            let statement = format!(r#"{{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "{resource}"}}"#);
            done(&["policy", "put", "edited", &save("policy", &format!("{{\n\"Statement\":\n{statement}}}\n"))]);
            assert!(done(&["policy", "get", "edited"]).contains(resource));
        }
    }
}
