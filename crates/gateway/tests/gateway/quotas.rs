//! Quotas while partitions do not tell their usage.

use crate::cluster::Cluster;
use access::AccountId;
use consensus::{Rows, RowsMut, StateMachine};
use control::directory::tenants::Quota;
use control::{Directory, Edit};
use metadata::Partition;
use metadata::commands::Query;
use runtime::process::block_on;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[derive(Default)]
struct SilentPartition {
    is_silent: AtomicBool,
}

impl StateMachine for SilentPartition {
    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Partition.after_recovery(rows);
    }

    fn version(&self) -> u32 {
        Partition.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        Partition.apply(rows, command)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        match protocol::wire::decode(query) {
            // The client reports this as it does a timeout.
            Ok(Query::UsageCounts { .. }) if self.is_silent.load(Ordering::Relaxed) => Vec::new(),
            _ => Partition.query(rows, query),
        }
    }
}

#[test]
fn without_a_new_sum_only_what_fits_the_last_one_is_stored() {
    block_on(async {
        let machine = Arc::new(SilentPartition::default());
        let cluster = Cluster::start_with(machine.clone()).await;
        cluster.create_bucket("bucket").await.unwrap();
        let set = |_: &Directory, edit: &mut Edit| {
            edit.put(&AccountId::FIRST.to_string(), &Quota { bytes: Some(100), ..Quota::default() });
            Ok(())
        };
        let deadline = runtime::time::now() + Duration::from_secs(20);
        cluster.control.edit(deadline, set).await.unwrap();
        cluster.control.directory_now(deadline).await.unwrap();
        for (key, is_silent, bytes, refusal) in [
            ("no sum yet", true, 1, Some("ServiceUnavailable")),
            ("first sum", false, 60, None),
            ("fits the last sum", true, 40, None),
            ("exceeds the last sum", true, 1, Some("ServiceUnavailable")),
            ("exceeds a new sum", false, 1, Some("QuotaExceeded")),
        ] {
            machine.is_silent.store(is_silent, Ordering::Relaxed);
            let error = cluster.put("bucket", key, &vec![0; bytes]).await.err();
            assert_eq!(error.as_ref().map(|error| error.code().as_str()), refusal, "{key}");
            assert_eq!(cluster.get("bucket", key).await.is_ok(), refusal.is_none(), "{key}");
        }
    });
}
