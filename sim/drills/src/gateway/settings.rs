//! What an operator gives a gateway, from both sides of each limit: settings, key sets, providers and targets. None is connected to.

use super::bench::{Bench, certificate, soon};
use super::formats::{base32, mac};
use super::providers::{key, provider};
use crate::{Verdict, demand, same};
use access::AccountId;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway::gate::target::Hosts;
use gateway::{Gateway, Settings};
use jepsen_like::s3::{Auth, Request};
use keys::event_target::{Target, Webhook};
use keys::oidc::{KeySet, Provider};
use keys::secret_keys::{SecretKeys, access_key};
use protocol::{ClusterId, wire};
use rand::RngExt;
use runtime::rpc::Secret;
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::net::SocketAddr;

pub(super) async fn limits(mut bench: Bench) -> Verdict {
    secret_keys(bench.random.random(), bench.random.random(), bench.random.random())?;
    key_sets()?;
    domains()?;
    targets(&bench)?;
    providers(&bench).await?;
    region(&bench).await?;
    // This gateway has such links turned off.
    bench.expect(bench.put("key", 1).auth(Auth::QueryV2 { expires_s: 60 }), "400 InvalidRequest").await?;
    let usual = || Settings { listen: SocketAddr::from(([0, 0, 0, 0], 0)), ..bench.settings.clone() };
    for (what, settings) in [
        ("an empty access key", Settings { access_key: String::new(), ..usual() }),
        ("a slash in the access key", Settings { access_key: "a/b".to_owned(), ..usual() }),
        ("an empty secret key", Settings { secret_key: Secret([].into()), ..usual() }),
        ("a secret key that is no text", Settings { secret_key: Secret([0xff].into()), ..usual() }),
        ("an empty region", Settings { region: String::new(), ..usual() }),
        ("a slash in the region", Settings { region: "a/b".to_owned(), ..usual() }),
    ] {
        // The bench runs with the usual settings. A failure to listen would be of another kind.
        let refusal = Gateway::start(settings, bench.clients.clone()).await.err().map(|error| error.kind());
        same(&format!("the refusal of a start with {what}"), refusal, Some(ErrorKind::InvalidInput))?;
    }
    Ok(())
}

/// Outside of S3's first region, a bucket names its region and cannot be created twice.
async fn region(bench: &Bench) -> Verdict {
    let (bucket, region) = (|method| Request::bucket(method, &bench.bucket), bench.settings.region.as_str());
    bench.expect(bucket("PUT"), "409 BucketAlreadyOwnedByYou").await?;
    same("the region of a bucket", bench.expect(bucket("HEAD"), "200").await?.header("x-amz-bucket-region"), region)?;
    same("its location", bench.expect(bucket("GET").query("location", ""), "200").await?.xml().text.as_str(), region)
}

/// Only a name below a configured domain is a bucket, however the domain is written. The longest domain decides.
fn domains() -> Verdict {
    let hosts = Hosts::new(&["example.com", ".S3.Example.com.", "", "other.test:9000"].map(str::to_owned));
    for (host, bucket) in [
        ("Photos.s3.EXAMPLE.com:443", Some("photos")),
        ("a.b.example.com", Some("a.b")),
        ("photos.other.test:9000", Some("photos")),
        ("photos.other.test:9001", None),
        ("s3.example.com:9000", None),
        ("photosexample.com", None),
        ("photos.example.com.elsewhere", None),
        ("localhost.", None),
    ] {
        same(&format!("the bucket of the host {host}"), hosts.bucket(host).as_deref(), bucket)?;
    }
    Ok(())
}

/// Secret keys are stored nowhere. If their formula changed, all that were issued would stop working. No `Debug` shows one.
fn secret_keys(cluster: u128, generation: u64, salt: [u8; 16]) -> Verdict {
    let (keys, name) = (SecretKeys::new(&Secret(salt.into()), ClusterId(cluster)), access_key(std::array::from_fn(|at| salt[at])));
    same("an access key", name.clone(), format!("KS{}", base32(&salt[..10])))?;
    let labelled = |label: &str| mac(&salt, &[label.as_bytes(), &cluster.to_be_bytes()].concat());
    same("a derived key", keys.derive(b"label").to_vec(), labelled("label"))?;
    let secret = mac(&labelled("keepstone s3 secret keys 1"), &[&generation.to_be_bytes(), &salt[..], name.as_bytes()].concat());
    let identity = control::Identity { access_key: name, name: String::new(), generation, salt, enabled: true, created_ms: 0 };
    same("a secret key", keys.of(&identity), base32(&secret[..25]))?;
    let shown = format!("{:?}", gateway::identity::Identities::from(gateway::identity::Identity::new("name", "hidden")));
    demand(!shown.contains("hidden"), || format!("{shown} shows a secret key"))
}

fn key_sets() -> Verdict {
    let parse = |keys: Vec<Value>| KeySet::parse(json!({ "keys": keys }).to_string().as_bytes()).ok();
    let number = |zeros: usize, bytes: usize| URL_SAFE_NO_PAD.encode([vec![0; zeros], vec![0xc5; bytes]].concat());
    for (id, field, value, is_kept) in [
        ("rsa", "n", number(0, 255), false),
        ("rsa", "n", number(1, 255), false),
        ("rsa", "n", number(0, 256) + "==", true),
        ("rsa", "n", number(1, 1024), true),
        ("rsa", "n", number(0, 1025), false),
        ("rsa", "e", number(1, 0), false),
        ("rsa", "e", number(0, 1), true),
        ("rsa", "e", number(0, 6), false),
        ("rsa", "alg", "RS256".into(), true),
        ("rsa", "alg", "ES256".into(), false),
        ("rsa", "kty", "oct".into(), false),
        ("curve", "alg", "ES256".into(), true),
        ("curve", "crv", "P-384".into(), false),
        ("curve", "x", number(0, 31), false),
        ("curve", "y", number(1, 31), true),
        ("curve", "use", "sig".into(), true),
        ("curve", "use", "enc".into(), false),
        ("curve", "kid", "k".repeat(255), true),
        ("curve", "kid", "k".repeat(256), false),
    ] {
        let mut changed = key(id);
        changed[field] = value.into();
        let counts = [vec![changed.clone()], vec![key("rsa"), changed.clone()]].map(|keys| parse(keys).map(|set| set.count()));
        same(
            &format!("the keys kept of {changed}, alone and beside another"),
            counts,
            if is_kept { [Some(1), Some(2)] } else { [None, Some(1)] },
        )?;
    }
    same("sets of 32 and 33 keys", [32, 33].map(|count| parse(vec![key("curve"); count]).is_some()), [true, false])?;
    demand(parse(vec![key("rsa"), key("curve")]) == parse(vec![key("curve"), key("rsa")]), || "the order of keys counts".to_owned())
}

async fn providers(bench: &Bench) -> Verdict {
    let (first, long) = (AccountId::FIRST, |bytes: usize| "x".repeat(bytes));
    for (issuer, audiences, account, is_taken) in [
        (long(255), vec![long(255); 20], first, true),
        ("http://plain.test/realm".into(), vec![long(1)], first, true),
        (long(256), vec![long(1)], first, false),
        ("https://".into(), vec![long(1)], first, false),
        ("ftp://other.test".into(), vec![long(1)], first, false),
        ("https://*.test".into(), vec![long(1)], first, false),
        ("two words".into(), vec![long(1)], first, false),
        (long(9), Vec::new(), first, false),
        (long(9), vec![long(1); 21], first, false),
        (long(9), vec![long(1), long(256)], first, false),
        (long(9), vec![long(0)], first, false),
        (long(9), vec![long(1)], AccountId::MAX, false),
    ] {
        let provider = Provider { issuer, audiences, ..provider("rsa", None) };
        let put = provider.put(None, bench.operator.control(), account, soon()).await;
        let is_right = if is_taken { put.is_ok() } else { matches!(put, Err(control::Error::Refused(_))) };
        demand(is_right, || format!("{} for {:?} in {account} gives {put:?}", provider.issuer, provider.audiences))?;
    }
    let arn = Provider::arn(&Provider::row_name(first, "http://plain.test/realm"));
    same("the ARN of a provider", arn.as_str(), "arn:aws:iam::000000000001:oidc-provider/plain.test/realm")
}

/// A stored target shows its host, and neither its path nor its token. Each has a nonce of its own.
fn targets(bench: &Bench) -> Verdict {
    let pem = |bytes: usize| Some(format!("{:bytes$}", certificate()));
    for (scheme, token, trusted, is_taken) in [
        ("http", Some(format!("{:x<4096}", "hidden")), None, true),
        ("http", Some("x".repeat(4097)), None, false),
        ("http", Some(String::new()), None, false),
        ("http", Some("Splunk hidden".to_owned()), None, true),
        ("http", Some("more than two".to_owned()), None, false),
        ("http", None, pem(100), false),
        ("https", None, pem(32 << 10), true),
        ("https", None, pem((32 << 10) + 1), false),
        ("https", None, Some("no certificate".to_owned()), false),
        ("ftp", None, None, false),
    ] {
        let what = format!(
            "a target by {scheme} with a token and certificates of {:?} bytes",
            [&token, &trusted].map(|text| text.as_ref().map(String::len))
        );
        let webhook = Webhook { url: format!("{scheme}://hooks.test:8443/hidden?hidden"), token, trusted };
        let [target, again] = [(); 2].map(|()| Target::new(&webhook, bench.operator.secret_keys()).ok());
        same(&what, target.as_ref().map(|target| target.host.clone()), is_taken.then(|| format!("{scheme}://hooks.test:8443")))?;
        let is_hidden = !String::from_utf8_lossy(&wire::encode(&target)).contains("hidden");
        demand(is_hidden && (target != again || !is_taken), || format!("{what} is not stored in secret"))?;
    }
    let arn = Target::arn("sns", "region", &Target::row_name(AccountId::FIRST, "name"));
    same("the ARN of a target", arn.as_str(), "arn:aws:sns:region:000000000001:name")
}
