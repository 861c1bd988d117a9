//! The trial of gateways that serve TLS. The cipher is a stand-in; the code around it is the product's.

use crate::cluster::{BUCKET, Store, answered, served};
use crate::{Verdict, demand, same};
use jepsen_like::s3::{Content, Request};
use node_local::settings::Settings;
use protocol::NodeId;
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::TcpStream;
use runtime::time;
use runtime::tls::{Acceptor, Certificate, Pem};
use std::time::Duration;

const NAME: &str = "s3.test";
/// What a handshake may take.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(10);
const SLACK: Duration = Duration::from_secs(1);

/// In the form of the simulator's stand-in.
fn pem() -> Pem {
    Pem { chain: format!("7 0 {} {NAME}", u64::MAX), key: "7".to_owned() }
}

/// The first node serves TLS, and the others plain HTTP.
fn edit(settings: &mut Settings) {
    if settings.node == NodeId(1) {
        settings.gateway.tls = Some(Acceptor::new(Certificate::parse(&pem()).expect("it is well formed")));
    }
}

impl Store {
    /// Objects pass through TLS, and policies see it. Plain HTTP is told what is wrong. A handshake that stalls is ended.
    pub(super) async fn gateway_serves_tls(&mut self) -> Verdict {
        self.await_level().await?;
        self.cluster.retune(edit);
        self.cluster.machines[0].kill();
        self.cluster.machines[0].restart();
        let (mistaken, plain) = (self.cluster.client(0), self.cluster.client(1));
        let (secure, content) = (mistaken.with_tls(NAME, pem().chain), Content::repeating(1, 300_000));
        served("a write over TLS", || secure.put(BUCKET, "key", content)).await?;
        let reply = served("a read over TLS", || secure.get_stream(BUCKET, "key")).await?;
        reply.verify(content).await.map_err(|error| format!("a read over TLS: {error}"))?;
        let refusal = mistaken.get(BUCKET, "key").await.err();
        same("plain HTTP at a port with TLS", refusal.as_ref().and_then(|error| error.code()), Some("InvalidRequest"))?;

        for (condition, statuses) in [
            (r#"{"Bool":{"aws:SecureTransport":"false"}}"#, [None, Some(403)]),
            (r#"{"NumericLessThan":{"s3:TlsVersion":"1.3"}}"#, [None, None]),
            (r#"{"NumericGreaterThan":{"s3:TlsVersion":"1.2"}}"#, [Some(403), None]),
        ] {
            let deny = format!(r#""Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::{BUCKET}/*""#);
            let policy = format!(r#"{{"Version":"2012-10-17","Statement":[{{{deny},"Condition":{condition}}}]}}"#);
            let request = Request::bucket("PUT", BUCKET).query("policy", "").source(policy);
            for (client, status) in [&secure, &plain].into_iter().zip(statuses) {
                served("a policy", || client.call_whole(&request)).await?;
                let outcome = answered(|| client.head(BUCKET, "key")).await;
                same(
                    &format!("a read at {} under {condition}", client.endpoint()),
                    outcome.err().and_then(|error| error.status()),
                    status,
                )?;
            }
        }

        let mut stalled = TcpStream::connect(secure.endpoint()).await.map_err(|error| error.to_string())?;
        let begun = time::now();
        stalled.write_all(&[0x16]).await.map_err(|error| error.to_string())?;
        let _ = time::timeout(HANDSHAKE_WAIT + 2 * SLACK, stalled.read_to_end(&mut Vec::new())).await;
        let stayed = time::since(begun);
        demand(stayed.abs_diff(HANDSHAKE_WAIT) < SLACK, || format!("a handshake that stalled was open for {stayed:?}"))
    }
}
