//! Many concurrent requests through one gateway, some read slowly. The gateway may drop unread data and fetch it again. Every reply must
//! still be correct.

use std::time::Duration;

use futures::future::join_all;
use runtime::time;

use super::ask::Calm;
use super::object::Object;
use crate::s3::{Client, Error, Verifier};

/// Longer than sockets hold, so that a slow reader holds up its gateway.
const BYTES_MIN: u64 = 2 << 20;
const READERS: u32 = 8;
const WRITERS: u64 = 4;

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("crowd").await;
    let bytes = BYTES_MIN.max(3 * calm.borders.blob_bytes) + 77;
    let mut object = calm.object(&bucket, "read by many", bytes);
    calm.put(&mut object).await;
    let client = calm.client();
    let written: Vec<Object> =
        (0..WRITERS).map(|number| calm.object(&bucket, &format!("written with others {number}"), bytes / (1 + number))).collect();
    let reads = join_all((0..READERS).map(|number| read(client.clone(), &object, Duration::from_millis(u64::from(number % 3) * 150))));
    let writes = join_all(written.iter().map(|object| client.put(&object.bucket, &object.key, object.contents[0])));
    let (reads, writes) = futures::future::join(reads, writes).await;
    for error in reads.into_iter().filter_map(Result::err) {
        // A client that holds up others may be cut, or told to come back.
        if matches!(error, Error::WrongBytes(_) | Error::BadReply(_)) {
            calm.find("right-answer", format!("a GET of {bucket}/{} among others: {error}", object.key));
        }
    }
    for (object, outcome) in written.iter().zip(writes) {
        if outcome.is_ok() {
            calm.shows(object).await;
        }
    }
}

/// GET `object`, with a pause before each piece.
async fn read(client: Client, object: &Object, pause: Duration) -> Result<(), Error> {
    let mut reply = client.call(&object.request("GET")).await?;
    let mut verifier = Verifier::of(object.contents.clone());
    while let Some(piece) = reply.next().await? {
        verifier.feed(&piece)?;
        if !pause.is_zero() {
            time::sleep(pause).await;
        }
    }
    Ok(verifier.finish()?)
}
