//! The trial of a long read beside the mover.

use crate::Verdict;
use crate::cluster::{BUCKET, PATIENCE, Store, served};
use jepsen_like::s3::{Content, Verifier};
use node_operator::operator::ClassRequest;
use protocol::Scheme;
use runtime::time::{now, sleep};
use std::time::Duration;

const KEY: &str = "moved";
const PART_BYTES: u64 = 5 << 20;
/// The reader takes this much in each round, and then pauses.
const ROUND_BYTES: usize = 100 << 10;
const PAUSE: Duration = Duration::from_secs(2);
/// Long enough for a collector that does not wait for reads.
const ROUNDS_AFTER: u32 = 4;

impl Store {
    /// The read has references to the old blobs, and ends with all its bytes.
    pub(super) async fn read_outlasts_a_move(&mut self) -> Verdict {
        let (client, operator, content) = (self.client(), self.cluster.operator(), Content::repeating(1, 2 * PART_BYTES));
        let (upload, mut parts) = (served("an upload", || client.create_upload(BUCKET, KEY)).await?, Vec::new());
        for (number, from) in [(1, 0), (2, PART_BYTES)] {
            let part = content.slice(from, PART_BYTES);
            parts.push((number, served("a part", || client.upload_part(BUCKET, KEY, &upload, number, part)).await?));
        }
        served("a completion", || client.complete_upload(BUCKET, KEY, &upload, &parts)).await?;
        let patient = client.with_timeout(Duration::from_mins(10));
        let (mut reply, mut verifier) = (served("a read", || patient.get_stream(BUCKET, KEY)).await?, Verifier::new(content));
        let request = ClassRequest { scheme: Some(Scheme::ReedSolomon { k: 3, m: 3 }), ..ClassRequest::default() };
        operator.set_class(&request, false, now() + PATIENCE).await.map_err(|error| format!("class set fails: {error}"))?;
        // This gives the parts to another row while the mover is at work on them.
        served("a copy onto itself", || client.copy_onto_itself(BUCKET, KEY, "beside the mover")).await?;
        let (mut taken, mut rounds_after) = (0, 0);
        while let Some(piece) = reply.next().await.map_err(|error| format!("a read that began before a move fails: {error}"))? {
            verifier.feed(&piece).map_err(|wrong| format!("a read beside a move: {wrong:?}"))?;
            taken += piece.len();
            while taken >= ROUND_BYTES && rounds_after < ROUNDS_AFTER {
                taken -= ROUND_BYTES;
                sleep(PAUSE).await;
                rounds_after += u32::from(operator.reencoding(now() + PATIENCE).await.is_ok_and(|progress| progress.is_done()));
            }
        }
        verifier.finish().map_err(|wrong| format!("a read beside a move: {wrong:?}"))?;
        crate::demand(rounds_after > 0, || "re-encoding does not end beside a slow read".to_owned())?;
        self.reads_as(KEY, content).await
    }
}
