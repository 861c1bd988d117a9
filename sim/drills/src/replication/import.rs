//! [`ImportSite`]: a cluster that imports the source's bucket. What `import --verify` and `--finish` say must agree with a client.

use super::inventory::{self, Inventory, ServedVersion};
use super::journal::{VALUE, content_of};
use super::oracle::versions;
use super::site::{BUCKET, Finding, JudgedSite, header, require};
use jepsen_like::s3::Request;
use node_operator::import::{AcceptedGaps, FindingKind, Import, ImportEvent, ImportOptions};
use node_operator::operator::Operator;
use protocol::NodeId;
use rand::RngExt;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use sim::cluster::Site;
use std::num::NonZeroU16;
use std::sync::{Arc, Mutex};

const VERIFY: ImportOptions = ImportOptions {
    dry_run: false,
    verify: true,
    delete: false,
    max_delete: None,
    finish: false,
    force: false,
    same_source: false,
    ignore_etags: false,
    parallel: NonZeroU16::new(4).expect("it is not zero"),
};
const WRITTEN_HERE: &str = "999999:100";

pub(super) struct ImportSite(JudgedSite);

impl ImportSite {
    /// `site` has just been started.
    pub(super) async fn open(mut site: JudgedSite) -> Finding<ImportSite> {
        site.stop_judging();
        site.cluster.enable_admin_service();
        site.create_bucket().await?;
        site.enable_versions_and_locks().await?;
        Ok(ImportSite(site))
    }

    /// A client may first write `key` here, or delete a version.
    pub(super) async fn verify(&self, source: &JudgedSite, key: &str, random: &mut ChaCha12Rng) -> Finding {
        let (dry_run, delete) = (random.random_ratio(1, 4), random.random_ratio(2, 3));
        let options = ImportOptions { dry_run, delete, max_delete: delete.then_some(1000), ..VERIFY };
        match random.random_range(0..5) {
            0 => {
                let put = Request::object("PUT", BUCKET, key).header(VALUE, WRITTEN_HERE);
                let (headers, _) = self.0.ask(&put.source(content_of(WRITTEN_HERE).expect("it is a name"))).await?;
                self.judge(source, options).await?;
                self.delete(key, &header(&headers, "x-amz-version-id")).await;
            }
            1 => {
                let all = inventory::fetch(&self.0, false).await?;
                if let Some(version) = versions(&all, key).iter().choose(random) {
                    self.delete(key, &version.id).await;
                }
            }
            _ => {}
        }
        self.judge(source, options).await
    }

    /// Once a pass has finished the import, another only compares.
    pub(super) async fn finish(&self, source: &JudgedSite, verify: bool) -> Finding {
        self.judge(source, ImportOptions { verify, finish: true, delete: true, max_delete: Some(1000), ..VERIFY }).await
    }

    /// A lock may refuse it.
    async fn delete(&self, key: &str, id: &str) {
        let result = self.0.clients[0].call_whole(&Request::object("DELETE", BUCKET, key).query("versionId", id)).await.map(drop);
        tracing::info!(key, id, ?result, "deleted at the importer");
    }

    async fn judge(&self, source: &JudgedSite, options: ImportOptions) -> Finding {
        let findings = self.run_pass(source, options).await?;
        let (theirs, ours) = (inventory::fetch(source, false).await?, inventory::fetch(&self.0, false).await?);
        tracing::info!(?options, ?findings, "imported");
        let text = || format!("an import with {options:?} finds {findings:?}: {theirs:#?} at the source, {ours:#?} here");
        require("verdict-is-true", !findings.is_empty() || serves_all(&ours, &theirs), text)?;
        let is_equal = theirs.keys().chain(ours.keys()).all(|key| seen(&ours, key) == seen(&theirs, key));
        require("verdict-is-fair", findings.is_empty() || !is_equal, text)
    }

    /// Returns the findings that make the command fail, except that it leaves out the source's replication rule.
    async fn run_pass(&self, source: &JudgedSite, options: ImportOptions) -> Finding<Vec<String>> {
        let ((access_key, secret_key), origin) = (Site::Run.keys(), format!("http://{}", source.clients[0].endpoint()));
        let credentials = remote::Credentials { access_key: access_key.into(), secret_key: secret_key.into(), session_token: None };
        let endpoint = remote::Endpoint { url: origin.clone(), region: "us-east-1".into(), credentials, trusted: None };
        let pass = move |operator: Operator| {
            let (endpoint, origin) = (endpoint.clone(), origin.clone());
            let running = async move {
                let findings = Arc::new(Mutex::new(Vec::new()));
                let found = findings.clone();
                let observer = Arc::new(move |event: ImportEvent<'_>| {
                    if let ImportEvent::Finding(finding) = event
                        && finding.kind != FindingKind::Deleted
                        && !finding.reason.starts_with("its `replication` setting")
                    {
                        found.lock().expect("nothing panics under this lock").push(finding.to_string());
                    }
                });
                let (source, buckets) = (remote::Client::new(&endpoint).map_err(|error| error.to_string())?, [BUCKET.to_owned()].into());
                let import = Import { source, origin, buckets, node: NodeId(1), account: None, options, observer };
                let accepted = AcceptedGaps::new(Vec::new(), |_| ());
                Box::pin(import.run(&operator, &accepted, std::future::pending())).await.map_err(|error| error.to_string())?;
                Ok::<Vec<String>, String>(std::mem::take(&mut *findings.lock().expect("nothing panics under this lock")))
            };
            // The command runs on one thread, so its future need not be `Send`.
            let running = madsim::task::spawn_local(running);
            async move { running.await.expect("nothing aborts it") }
        };
        self.0.operate("`import`", pass).await
    }
}

/// Whether `ours` has every version of `theirs` in its order, and a GET serves the same. Versions that the source has deleted may stay.
fn serves_all(ours: &Inventory, theirs: &Inventory) -> bool {
    theirs.keys().chain(ours.keys()).all(|key| {
        let (here, there) = (seen(ours, key), seen(theirs, key));
        let current = |all: &[ServedVersion]| all.first().filter(|version| !version.is_marker()).cloned();
        let mut older = here.iter();
        current(&here) == current(&there) && there.iter().all(|version| older.any(|copy| copy == version))
    })
}

/// What an import keeps of a key's versions.
fn seen(inventory: &Inventory, key: &str) -> Vec<ServedVersion> {
    Vec::from_iter(versions(inventory, key).iter().map(|version| ServedVersion { status: String::new(), ..version.clone() }))
}
