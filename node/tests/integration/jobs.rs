//! Background jobs that panic or keep failing are seen from outside.

use crate::slow_slots::settings;
use node_health::overview::Overview;
use node_local::config::MetricsAddress;
use node_operator::operator::Operator;
use protocol::lifecycle::DAY_MS;
use runtime::jobs::JobPace;
use runtime::process::block_on;
use runtime::task::spawn;
use runtime::time::{now, sleep};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

pub(crate) async fn until_overview(operator: &Operator, is_so: impl Fn(&Overview) -> bool) -> Overview {
    let end = now() + Duration::from_secs(180);
    loop {
        let overview = operator.overview(now() + Duration::from_secs(5)).await;
        if is_so(&overview) {
            return overview;
        }
        assert!(now() < end, "{overview}");
        sleep(Duration::from_millis(500)).await;
    }
}

#[test]
fn status_and_metrics_show_a_job_that_keeps_failing_and_one_that_panics() {
    let folder = tempfile::tempdir().unwrap();
    let mut settings = settings();
    settings.configured.map.nodes[0].address.set_port(crate::ports::reserve());
    settings.listens = node_local::settings::ListenPolicy::Always;
    settings.metrics = MetricsAddress::Address(([127, 0, 0, 1], 0).into());
    let open = |ordinal: u32| {
        let path = folder.path().join(ordinal.to_string());
        std::fs::create_dir(&path).unwrap();
        Ok(runtime::disk::open_folder(&path).unwrap())
    };
    let drives: Vec<_> = (0..6).map(open).collect();
    node_local::drives::bootstrap(settings.configured.map.cluster, settings.node, &drives).unwrap();
    block_on(async {
        let operator = Operator::new(&settings.configured, settings.secrets.clone());
        let node = node::Node::start(settings, drives).await.unwrap();
        node.ready().await.unwrap();
        let metrics = async || {
            let url = format!("http://{}/metrics", node.metrics_address().unwrap());
            let mut page = runtime::fetch::Client::new(runtime::fetch::Url::parse(&url).unwrap(), None);
            String::from_utf8(page.get(1 << 20, Duration::from_secs(30)).await.unwrap()).unwrap()
        };
        until_overview(&operator, Overview::is_well).await;

        let is_broken = Arc::new(AtomicBool::new(true));
        let (seen, pace) = (is_broken.clone(), JobPace::every(Duration::from_millis(10)).tolerating(Duration::ZERO));
        let failing = async move |(): &mut ()| if seen.load(SeqCst) { Err("no <luck>".into()) } else { Ok(()) };
        let _failing = spawn(node.jobs().job("unlucky").repeat(pace, failing));
        let status = until_overview(&operator, |overview| !overview.is_well()).await.to_string();
        assert!(status.contains("the job unlucky of node 1 has been failing") && status.contains("no <luck>"), "{status}");
        assert!(metrics().await.contains("keepstone_job_failing{name=\"unlucky\"} 1"));
        is_broken.store(false, SeqCst);
        until_overview(&operator, Overview::is_well).await;

        // A real job, whose first round panics in the closure that it was given.
        let rounds = Arc::new(AtomicU32::new(0));
        let counted = rounds.clone();
        let led = move || {
            assert!(counted.fetch_add(1, SeqCst) > 0, "provoked");
            Vec::new()
        };
        let groups = node.host().client();
        let control = node.control().clone();
        let _walker =
            repair::walk_for_expiry(control, metadata::Walks::new(groups), Duration::from_millis(10), DAY_MS, led, Vec::new, drop).0;
        let overview = until_overview(&operator, |overview| !overview.is_well() && rounds.load(SeqCst) > 1).await;
        // The console shows these lines.
        let status: serde_json::Value = serde_json::from_str(&overview.json()).unwrap();
        assert!(status["troubles"][0].as_str().unwrap().starts_with("the job lifecycles of node 1 panicked (provoked)"), "{status}");
        let scrub = status["nodes"][0]["jobs"].as_array().unwrap().iter().find(|job| job["name"] == "scrub").unwrap();
        assert!(scrub["success_age_s"].is_u64() && scrub["panics"] == 0, "{scrub}");
        assert!(metrics().await.contains("keepstone_job_panics_total{name=\"lifecycles\"} 1"));

        node.shut_down().await;
    });
}
