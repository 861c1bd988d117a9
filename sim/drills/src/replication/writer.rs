//! [`Writer`]: a client of one side. It never repeats a write, so no two versions have the same name.

use super::inventory::{ENCRYPTION, HOLD, RETAINED_UNTIL, STATUS, tag_in};
use super::journal::{AcknowledgedWrite, SENT, VALUE, content_of};
use super::site::{BUCKET, Finding, header, require, unserved, with_body};
use super::stage::Stage;
use crate::cluster::PATIENCE;
use jepsen_like::s3::{Checksum, Client, Content, Error, Request, WriteReply, iso_date, part_bytes_min};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::time::{Instant, now, sleep, wall_ms};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);
/// No retention ends during a drill.
const RETENTION_S: u64 = 86_400;

pub(super) struct Writer<'a> {
    stage: &'a Stage,
    side: usize,
    random: ChaCha12Rng,
}

impl<'a> Writer<'a> {
    pub(super) fn new(stage: &'a Stage, side: usize, random: &mut ChaCha12Rng) -> Writer<'a> {
        Writer { stage, side, random: ChaCha12Rng::from_rng(random) }
    }

    /// Send drawn requests until `until`. Faults, locks and the other clients make many of them fail.
    pub(super) async fn work(mut self, until: Instant) -> Finding {
        while now() < until {
            let key = self.stage.key(self.random.random_range(0..self.stage.workload.keys));
            let result = match self.random.random_range(0..20) {
                0..7 => self.write(&key, true).await,
                7 => self.write("unselected", true).await,
                8..10 => self.write_marker(&key).await,
                10..12 => self.erase(|_| true).await,
                12..17 => self.retag().await,
                _ => self.tighten_lock().await,
            };
            if let Err(error @ Error::Refused { status: 400 | 409 | 501, .. }) = result
                && error.code() != Some("RequestTimeout")
            {
                return Err(unserved("a client's request", error));
            }
            self.check_a_status().await?;
            sleep(self.stage.workload.pause.mul_f64(self.random.random())).await;
        }
        Ok(())
    }

    /// Write objects to `key` until one is acknowledged.
    pub(super) async fn insist(&mut self, key: &str, may_lock: bool) -> Finding {
        let deadline = now() + PATIENCE;
        loop {
            match self.write(key, may_lock).await {
                Err(_) if now() < deadline => sleep(PAUSE).await,
                result => return result.map_err(|error| unserved(key, error)),
            }
        }
    }

    /// Delete the last write to `key` by its id, unless it is locked. The remote goes on serving it.
    pub(super) async fn roll_back(&mut self, key: &str) {
        let last = self.stage.journal().writes.iter().rfind(|write| write.key == key).map(|write| write.name.clone());
        _ = self.erase(|write| Some(&write.name) == last.as_ref()).await;
    }

    /// If a recent object of this side shows COMPLETED, the remote has had it.
    pub(super) async fn check_a_status(&mut self) -> Finding {
        let side = self.side;
        let Some((index, write)) = self.pick(|write| write.side == side && !write.is_marker() && !write.was_completed) else {
            return Ok(());
        };
        let answer = self.client().call_whole(&request("HEAD", &write)).await;
        if answer.is_ok_and(|(headers, _)| header(&headers, STATUS) == "COMPLETED") {
            self.stage.journal().writes[index].was_completed = true;
            require("completed-is-at-remote", self.stage.remote_has_had(&write), || format!("I13: the remote never had {write:?}"))?;
        }
        Ok(())
    }

    /// Without TLS, an encrypted object must fail and stay here.
    pub(super) async fn write_unsendable(self) -> Finding {
        let (site, key, before) = (&self.stage.sites[self.side], format!("{SENT}secret"), self.stage.copies_received());
        site.ask(&Request::object("PUT", BUCKET, &key).header(ENCRYPTION, "AES256").source(Content::repeating(0, 100))).await?;
        let deadline = now() + PATIENCE;
        loop {
            let status = header(&site.ask(&Request::object("HEAD", BUCKET, &key)).await?.0, STATUS);
            if status != "PENDING" || now() >= deadline {
                let sent = self.stage.copies_received() - before;
                let text = || format!("without TLS, an encrypted object shows {status:?}, and {sent} writes reached the remote");
                return require("no-weaker-replica", status == "FAILED" && sent == 0, text);
            }
            sleep(PAUSE).await;
        }
    }

    async fn write(&mut self, key: &str, may_lock: bool) -> Result<(), Error> {
        let (client, number, has_parts) = (self.client(), self.stage.journal().next_number(), self.random.random_ratio(1, 6));
        let last_bytes = self.random.random_range(self.stage.workload.object_bytes.clone()) >> (8 * self.random.random_range(0..2));
        let name = format!("{number}:{}", last_bytes + if has_parts { part_bytes_min() } else { 0 });
        let (content, mut write) = (content_of(&name).expect("it was just formed"), self.begin(&client, key).await);
        let mut request = Request::object(if has_parts { "POST" } else { "PUT" }, BUCKET, key)
            .header(VALUE, &name)
            .header("content-type", format!("image/{number}"))
            .header("x-amz-tagging", format!("tag={number}"));
        if self.stage.has_tls && self.random.random_ratio(1, 3) {
            request = request.header(ENCRYPTION, if self.random.random() { "AES256" } else { "aws:kms" });
        }
        let reply = if has_parts {
            upload(&client, key, request, content).await?
        } else if may_lock && self.random.random_ratio(1, 6) {
            write.is_held = true;
            let request = request.header(HOLD, "ON").header("x-amz-object-lock-mode", "COMPLIANCE").header(RETAINED_UNTIL, retention_end());
            client.put_with(with_body(request, content.bytes())).await?
        } else {
            if let Some(checksum) = Checksum::ALL.get(self.random.random_range(0..2 * Checksum::ALL.len())) {
                request = request.header(checksum.header(), checksum.of(&content.bytes()));
            }
            client.put_with(request.source(content)).await?
        };
        let (id, etag) = (reply.version_id.unwrap_or_else(|| "null".to_owned()), reply.etag.replace('"', ""));
        self.record(AcknowledgedWrite { id, name, etag, ..write });
        Ok(())
    }

    async fn write_marker(&mut self, key: &str) -> Result<(), Error> {
        let client = self.client();
        let write = self.begin(&client, key).await;
        let id = header(&client.call_whole(&Request::object("DELETE", BUCKET, key)).await?.0, "x-amz-version-id");
        self.record(AcknowledgedWrite { name: id.clone(), id, ..write });
        Ok(())
    }

    async fn begin(&self, client: &Client, key: &str) -> AcknowledgedWrite {
        let follows = client.head(BUCKET, key).await.ok().and_then(|mut head| head.headers.remove(VALUE));
        AcknowledgedWrite { side: self.side, key: key.to_owned(), follows, ..AcknowledgedWrite::default() }
    }

    fn record(&self, write: AcknowledgedWrite) {
        tracing::info!(write.side, write.key, write.id, write.name, "written");
        self.stage.journal().writes.push(write);
    }

    /// Delete a version of either side by its id.
    async fn erase(&mut self, fits: impl Fn(&AcknowledgedWrite) -> bool) -> Result<(), Error> {
        let Some((index, write)) = self.pick(fits) else { return Ok(()) };
        let result = self.client().call_whole(&request("DELETE", &write)).await.map(drop);
        tracing::info!(self.side, write.name, ?result, "erased");
        let noted = &mut self.stage.journal().writes[index];
        noted.may_be_erased[self.side] |= !result.as_ref().is_err_and(Error::is_certainly_not_done);
        noted.is_erased |= result.is_ok() && write.side == self.side;
        result
    }

    async fn retag(&mut self) -> Result<(), Error> {
        let Some((_, write)) = self.pick_to_change() else { return Ok(()) };
        let (client, tag) = (self.client(), self.stage.journal().next_number());
        let former = tag_in(&client.call_whole(&request("GET", &write).query("tagging", "")).await?.1);
        let document = format!("<Tagging><TagSet><Tag><Key>tag</Key><Value>{tag}</Value></Tag></TagSet></Tagging>");
        client.call_whole(&with_body(request("PUT", &write).query("tagging", ""), document)).await?;
        tracing::info!(self.side, write.name, former, tag, "tagged");
        self.stage.journal().replaced_tags.insert(former);
        Ok(())
    }

    async fn tighten_lock(&mut self) -> Result<(), Error> {
        let Some((index, write)) = self.pick_to_change() else { return Ok(()) };
        let holds: bool = self.random.random();
        let (setting, document) = match holds {
            true => ("legal-hold", "<LegalHold><Status>ON</Status></LegalHold>".to_owned()),
            false => (
                "retention",
                format!("<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>{}</RetainUntilDate></Retention>", retention_end()),
            ),
        };
        self.client().call_whole(&with_body(request("PUT", &write).query(setting, ""), document)).await?;
        tracing::info!(self.side, write.name, setting, "locked");
        self.stage.journal().writes[index].is_held |= holds;
        Ok(())
    }

    /// An object whose change must reach both sides. A change to a replica does so only on a two-way link.
    fn pick_to_change(&mut self) -> Option<(usize, AcknowledgedWrite)> {
        let (side, is_two_way) = (self.side, self.stage.is_two_way);
        self.pick(|write| !write.is_marker() && (is_two_way || write.side == side))
    }

    /// A write and its index. Most are recent, and so may be on their way.
    fn pick(&mut self, fits: impl Fn(&AcknowledgedWrite) -> bool) -> Option<(usize, AcknowledgedWrite)> {
        let (journal, latest) = (self.stage.journal(), *[1, 3, 8, usize::MAX].choose(&mut self.random)?);
        let fitting: Vec<_> = journal.writes.iter().enumerate().rev().filter(|(_, write)| fits(write)).take(latest).collect();
        fitting.choose(&mut self.random).map(|(index, write)| (*index, (*write).clone()))
    }

    fn client(&mut self) -> Client {
        self.stage.sites[self.side].clients.choose(&mut self.random).expect("a cluster has gateways").with_timeout(TIMEOUT)
    }
}

/// In two parts, whose numbers leave a gap.
async fn upload(client: &Client, key: &str, creation: Request, content: Content) -> Result<WriteReply, Error> {
    let (upload, border, mut parts) = (client.create_upload_with(creation).await?, part_bytes_min(), Vec::new());
    for (number, part) in [(1, content.slice(0, border)), (3, content.slice(border, content.length - border))] {
        parts.push((number, client.upload_part(BUCKET, key, &upload, number, part).await?));
    }
    client.complete_upload(BUCKET, key, &upload, &parts).await
}

fn request(method: &str, write: &AcknowledgedWrite) -> Request {
    Request::object(method, BUCKET, &write.key).query("versionId", &write.id)
}

/// It rises with time, so a later request extends a retention.
fn retention_end() -> String {
    iso_date((wall_ms() / 1000 + RETENTION_S) * 1000)
}
