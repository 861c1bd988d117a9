//! Fixed histories in which a restored source must not undo what its plain remote has got since the backup. Only a resync may.

use super::History;
use crate::replication::inventory;
use crate::replication::journal::{PEER, SOURCE};
use crate::replication::link::{self, FULL_RULE};
use crate::replication::oracle::{DrawnRule, versions};
use crate::replication::site::{BUCKET, Finding, require, with_body};
use jepsen_like::s3::Request;
use runtime::side::Clock;

const TAGGED: &str = "sent/a-tagged";
const DELETED: &str = "sent/c-deleted";

impl History {
    /// The backup has a queued change of an older version's tags, and the plain remote gets newer ones. A change of the lock does not
    /// take those back, before or after a resync. Tags that a client sets are sent.
    pub(super) async fn restore_queued_tags(&mut self) -> Finding {
        self.set_clocks(0);
        self.put(SOURCE, TAGGED).await?;
        self.put(SOURCE, TAGGED).await?;
        let id = versions(&inventory::fetch(&self.stage.sites[SOURCE], false).await?, TAGGED)[1].id.clone();
        let version = Request::object("PUT", BUCKET, TAGGED).query("versionId", &id);
        self.settle().await?;
        self.set_paused(true).await?;
        // Their date is later than the restore, and must not make them pass for new.
        self.set_clocks(100_000);
        self.set_tag(&version, "older").await?;
        self.set_clocks(0);
        self.back_up().await?;
        self.set_tag(&version, "newer").await?;
        self.settle().await?;
        self.restore(None).await?;
        self.demand_copy("a restore", "newer", false).await?;
        self.set_hold(&version, "ON").await?;
        self.demand_copy("a change of the lock", "newer", true).await?;
        self.resync(SOURCE).await?;
        self.demand_copy("a resync", "older", true).await?;

        if let Some(plain) = &self.stage.plain {
            let mut bucket = plain.bucket();
            bucket.versions.get_mut(TAGGED).and_then(|copies| copies.last_mut()).expect("it was just seen").tag = "theirs".to_owned();
        }
        self.set_hold(&version, "OFF").await?;
        self.demand_copy("a change of the lock that follows a resync", "theirs", true).await?;
        self.set_tag(&version, "newest").await?;
        self.demand_copy("a change of the tags", "newest", true).await
    }

    /// A key is deleted after the backup, which leaves no trace at a remote without versioning. Then the link is made anew.
    pub(super) async fn link_anew_after_a_restore(&mut self) -> Finding {
        let rule = Some(DrawnRule { prefix: DELETED, ..FULL_RULE });
        self.set_rule(None).await?;
        link::exchange_for_unversioned(&self.stage).await?;
        self.set_rule(rule).await?;
        self.put(SOURCE, DELETED).await?;
        self.demand_key("a write", true).await?;
        self.back_up().await?;
        self.stage.sites[SOURCE].ask(&Request::object("DELETE", BUCKET, DELETED)).await?;
        self.demand_key("a deletion", false).await?;
        self.restore(None).await?;
        self.set_rule(None).await?;
        self.set_rule(rule).await?;
        self.demand_key("the backfill of a new link", false).await?;
        let current = Request::object("PUT", BUCKET, DELETED);
        self.set_hold(&current, "ON").await?;
        self.set_tag(&current, "any").await?;
        self.demand_key("changes of lock and tags", false).await?;
        self.resync(SOURCE).await?;
        self.demand_key("a resync", true).await
    }

    fn set_clocks(&self, offset_ms: i64) {
        self.stage.sites[SOURCE].cluster.machines.iter().for_each(|machine| machine.set_clock(Clock { offset_ms, ..Clock::default() }));
    }

    async fn set_tag(&self, version: &Request, tag: &str) -> Finding {
        let body = format!("<Tagging><TagSet><Tag><Key>tag</Key><Value>{tag}</Value></Tag></TagSet></Tagging>");
        self.stage.sites[SOURCE].ask(&with_body(version.clone().query("tagging", ""), body)).await.map(drop)
    }

    async fn set_hold(&self, version: &Request, status: &str) -> Finding {
        let body = format!("<LegalHold><Status>{status}</Status></LegalHold>");
        self.stage.sites[SOURCE].ask(&with_body(version.clone().query("legal-hold", ""), body)).await.map(drop)
    }

    /// Judges the oldest copy of [`TAGGED`], once the link has settled.
    async fn demand_copy(&mut self, after: &str, tag: &str, is_held: bool) -> Finding {
        self.settle().await?;
        let sides = self.fetch_sides().await?;
        let found = versions(&sides[PEER], TAGGED).last().map(|copy| (copy.tag.as_str(), copy.is_held));
        let text = || format!("after {after}, the copy has the tag and hold {found:?}, not {tag} and {is_held}");
        require("later-write-wins", found == Some((tag, is_held)), text)
    }

    /// Judges whether the remote serves [`DELETED`], once the link has settled.
    async fn demand_key(&mut self, after: &str, is_served: bool) -> Finding {
        self.settle().await?;
        let found = self.fetch_sides().await?[PEER].contains_key(DELETED);
        let text = || format!("after {after}, the remote {} {DELETED}", if found { "serves" } else { "lacks" });
        require("later-write-wins", found == is_served, text)
    }
}
