//! Slow clients beside a normal one, through the edge and a whole cluster.

use crate::cluster::{noise, served};
use bytes::Bytes;
use futures::future::join_all;
use jepsen_like::s3::{Payload, Request, Tamper};
use runtime::process::block_on;
use runtime::task::{self, Task};
use runtime::time::sleep;
use std::time::Duration;

/// Longer than any wait for memory, so a failure is a refusal and not a timeout.
const PATIENCE: Duration = Duration::from_secs(90);

fn object(method: &str, key: &str) -> Request {
    Request::object(method, "bucket", key).timeout(PATIENCE)
}

#[test]
fn slow_uploads_do_not_hold_up_others_and_most_go_on() {
    block_on(async {
        let (client, _server) = served().await;
        // More than there is memory for whole blobs, at 100 bytes a second.
        let slow: Vec<Task<Option<String>>> = (0..60)
            .map(|number| {
                let client = client.clone();
                let pace = Tamper { pace: Some((10, Duration::from_millis(100))), ..Tamper::default() };
                let put = object("PUT", &format!("slow-{number}")).source(vec![7; 8 << 20]).tamper(pace);
                task::spawn(async move { client.call(&put).await.err().map(|error| error.to_string()) })
            })
            .collect();
        sleep(Duration::from_secs(2)).await;
        for bytes in [100, 300 << 10, 4 << 20] {
            let body = Bytes::from(noise(bytes, 3));
            client.call(&object("PUT", "new").source(body.clone())).await.unwrap();
            assert!(client.call_whole(&object("GET", "new")).await.unwrap().1 == body);
        }
        let going_on = slow.iter().filter(|upload| !upload.is_finished()).count();
        assert!(going_on >= 30, "{going_on} of {}", slow.len());
        for ended in slow.into_iter().filter(Task::is_finished) {
            let reason = ended.await.unwrap_or_default();
            assert!(reason.starts_with("503 "), "its client is to repeat it: {reason}");
        }
    });
}

#[test]
fn copies_of_large_objects_do_not_hold_up_others() {
    block_on(async {
        let (client, _server) = served().await;
        let large = Bytes::from(noise(12 << 20, 2));
        client.call(&object("PUT", "large").source(large.clone())).await.unwrap();
        // Of those that held memory to their end, fewer had room.
        let copies: Vec<Task<()>> = (0..12)
            .map(|number| {
                let client = client.clone();
                let copy = object("PUT", &format!("copy-{number}")).header("x-amz-copy-source", "/bucket/large");
                task::spawn(async move { client.call(&copy).await.map(drop).unwrap() })
            })
            .collect();
        sleep(Duration::from_millis(50)).await;
        client.call(&object("PUT", "new").source(noise(2 << 20, 3))).await.unwrap();
        assert!(copies.iter().all(|copy| !copy.is_finished()), "it had to wait for the end of a copy");
        for copy in copies {
            copy.await;
        }
        assert!(client.call_whole(&object("GET", "copy-7")).await.unwrap().1 == large);
    });
}

mod slow {
    use super::*;

    #[test]
    fn an_upload_that_pauses_for_others_is_stored_whole() {
        block_on(async {
            let (client, _server) = served().await;
            let body = Bytes::from(noise(3 << 20, 5));
            // Each sends enough to be given a whole blob, and is slow from there on.
            let uploads: Vec<_> = (0..45)
                .map(|number| {
                    let pace = Tamper { pace: Some((64 << 10, Duration::from_millis(250))), ..Tamper::default() };
                    object("PUT", &format!("slow-{number}")).source(body.clone()).tamper(pace)
                })
                .collect();
            for stored in join_all(uploads.iter().map(|put| client.call(put))).await {
                stored.unwrap();
            }
            for number in [0, 20, 44] {
                assert!(client.call_whole(&object("GET", &format!("slow-{number}"))).await.unwrap().1 == body);
            }
        });
    }

    #[test]
    fn slow_downloads_do_not_hold_up_others_and_get_every_byte() {
        block_on(async {
            let (client, _server) = served().await;
            let large = Bytes::from(noise(24 << 20, 1));
            client.call(&object("PUT", "large").source(large.clone())).await.unwrap();
            // These responses are not read, and together exceed the memory limit.
            let slow = join_all((0..40).map(|_| async { client.send(&object("GET", "large")).await.unwrap() })).await;
            sleep(Duration::from_secs(2)).await;
            for _ in 0..5 {
                let (_, read) = client.call_whole(&object("GET", "large")).await.unwrap();
                assert!(read == large);
            }
            for reply in slow {
                assert!(reply.bytes(1 << 30).await.unwrap() == large, "another order, or other bytes, after they were fetched again");
            }
        });
    }

    #[test]
    fn signed_chunks_that_take_long_are_not_silence() {
        block_on(async {
            let (client, _server) = served().await;
            // Each chunk is on its way for longer than a pace is judged over; together they want more memory than there is.
            let payload = Payload::SignedChunks { chunk_bytes: 128 << 10 };
            let pace = Tamper { pace: Some((16 << 10, Duration::from_millis(160))), ..Tamper::default() };
            let uploads: Vec<_> = (0..60)
                .map(|number| {
                    let put = object("PUT", &format!("chunks-{number}")).payload(payload.clone()).tamper(pace.clone());
                    put.source(noise(700 << 10, number))
                })
                .collect();
            for stored in join_all(uploads.iter().map(|put| client.call(put))).await {
                stored.unwrap();
            }
        });
    }
}
