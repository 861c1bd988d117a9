//! The private port, through which a conversion fills a store that no client may see yet.

use super::*;
use runtime::process::block_on;

#[test]
fn a_private_port_takes_only_the_signed_requests_of_an_import() {
    block_on(async {
        let cluster = Cluster::start().await;
        let mut keys = Vec::new();
        for (key, label) in [("I".repeat(20), gateway::admin::IMPORT_KEY_LABEL), ("C".repeat(20), "a client")] {
            let holder = Holder::Root(AccountId::FIRST);
            let identity = cluster.control.issue_key(&key, label, Default::default(), &holder, later()).await.unwrap();
            keys.push(Credentials::new(key, secret_keys().of(&identity)));
        }
        keys.extend([Credentials::new("key", "secret"), Credentials::new("I".repeat(20), "a wrong secret")]);
        let health = Arc::new(gateway::Health::new(cluster.metadata.clone(), &cluster.parts.1.partitions));
        health.open_privately();
        let identities = Identities::new(Identity::new("key", "secret"), cluster.control.clone(), secret_keys());
        let gate = Gate { identities, region: "us-east-1".into(), hosts: Hosts::default(), presigned_v2: true };
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let client = Client::new(listener.local_addr().unwrap(), Credentials::new("key", "secret"), "us-east-1");
        let _server = runtime::task::spawn(async move {
            let cluster = cluster;
            let _watch = cluster.control.watch();
            Arc::new(Edge::new(gate, cluster.operations, Limits::default()).with_health(health)).serve(listener).await;
        });

        let mut statuses = Vec::new();
        for credentials in keys {
            statuses.push(client.with_credentials(credentials).send(&Request::new("GET", "/")).await.unwrap().status);
        }
        assert_eq!(statuses, [200, 503, 503, 403]);
        assert_eq!(client.send(&Request::new("GET", "/").auth(Auth::Anonymous)).await.unwrap().status, 503);
    });
}
