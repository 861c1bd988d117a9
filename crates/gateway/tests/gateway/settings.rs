//! Changes of the cluster's settings while a gateway runs.

use crate::cluster::{Cluster, behaviour};
use control::settings::{Behaviour, LiveSettings};
use gateway::Gateway;
use jepsen_like::s3::{Auth, Client, Credentials, Request};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::TcpStream;
use runtime::process::block_on;

/// The head of the answer to an anonymous HEAD, in lower case.
async fn head(connection: &mut TcpStream, host: &str, path: &str, headers: &str) -> String {
    connection.write_all(format!("HEAD {path} HTTP/1.1\r\nhost: {host}\r\n{headers}\r\n").as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") {
        answer.push(connection.read_u8().await.unwrap());
    }
    String::from_utf8(answer).unwrap().to_lowercase()
}

#[test]
fn a_change_counts_for_the_next_request_of_an_open_connection() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        cluster.put("bucket", "key", b"bytes").await.unwrap();
        let gateway = Gateway::start(cluster.parts.0.clone(), cluster.parts.1.clone()).await.unwrap();
        let website = gateway.websites().open("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let client = |region| Client::new(gateway.address(), Credentials::new("key", "secret"), region);
        let owner = client("us-east-1");
        let statement = |effect, condition| {
            format!(r#"{{"Effect":"{effect}","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"{condition}}}"#)
        };
        let denial = statement("Deny", r#","Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.1/32"}}"#);
        let policy = format!(r#"{{"Version":"2012-10-17","Statement":[{},{denial}]}}"#, statement("Allow", ""));
        let index = "<WebsiteConfiguration><IndexDocument><Suffix>key</Suffix></IndexDocument></WebsiteConfiguration>";
        owner.call(&Request::bucket("DELETE", "bucket").query("publicAccessBlock", "")).await.unwrap();
        owner.call(&Request::bucket("PUT", "bucket").query("policy", "").source(policy)).await.unwrap();
        owner.call(&Request::bucket("PUT", "bucket").query("website", "").source(index)).await.unwrap();

        let mut s3 = TcpStream::connect(gateway.address()).await.unwrap();
        let mut site = TcpStream::connect(website).await.unwrap();
        let changed = Behaviour {
            domains: vec!["new.test".to_owned()],
            website_domains: vec!["pages.test".to_owned()],
            trusted_proxies: vec![access::Network::parse("127.0.0.1/32").unwrap()],
            cors_origins: vec!["*".to_owned()],
            presigned_v2: false,
            any_region: true,
            metrics_buckets: 1,
            ..behaviour()
        };
        let (elsewhere, get) = (client("eu-west-3"), || Request::object("GET", "bucket", "key"));
        for (behaviour, is_changed) in [(behaviour(), false), (changed, true), (behaviour(), false)] {
            cluster.parts.0.live.publish((*LiveSettings::fixed(behaviour).in_force()).clone());
            let is_served = |answer: String| answer.starts_with("http/1.1 200");
            let seen = [
                is_served(head(&mut s3, "bucket.new.test", "/key", "").await),
                !is_served(head(&mut s3, "bucket.s3.test", "/key", "").await),
                !is_served(head(&mut s3, "here", "/bucket/key", "x-forwarded-for: 192.0.2.1\r\n").await),
                head(&mut s3, "here", "/bucket/key", "origin: https://app.test\r\n").await.contains("access-control-allow-origin"),
                is_served(head(&mut site, "bucket.pages.test", "/", "").await),
                owner.call(&get().auth(Auth::QueryV2 { expires_s: 60 })).await.is_err(),
                elsewhere.call(&get()).await.is_ok(),
                gateway.figures().buckets().is_some(),
            ];
            assert_eq!(seen, [is_changed; 8]);
        }
    });
}
