//! The operations of S3 against a whole cluster in this process, on real folders.

use crate::cluster::{BLOB_BYTES, Cluster, broken, noise, received, request, sent, with_headers};
use runtime::process::block_on;
use runtime::rpc::{Reply, Rpc, Secret, Settings};
use s3s::dto::*;
use s3s::{S3, S3Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

fn code<T>(result: S3Result<T>) -> String {
    match result {
        Ok(_) => "no error".into(),
        Err(error) => error.code().as_str().to_string(),
    }
}

#[test]
fn large_deletions_at_once_each_answer_for_all_their_keys_in_order() {
    // More keys than the widest request deletes at a time, and one request more than may be that wide.
    const KEYS: usize = 140;
    const REQUESTS: usize = 3;
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let key = |batch: usize, index: usize| format!("{batch}-{index}");
        let stored = Vec::from_iter((0..REQUESTS).flat_map(|batch| [0, 50, KEYS - 1].map(|index| key(batch, index))));
        futures::future::try_join_all(stored.iter().map(|key| cluster.put("bucket", key, b"x"))).await.unwrap();
        let deletions = (0..REQUESTS).map(|batch| {
            let mut objects = Vec::from_iter((0..KEYS).map(|index| ObjectIdentifier { key: key(batch, index), ..Default::default() }));
            objects[50].e_tag = Some(ETag::Strong("another".into()));
            cluster.operations.delete_objects(request(DeleteObjectsInput {
                bucket: "bucket".into(),
                delete: Delete { objects, quiet: None },
                bypass_governance_retention: None,
                checksum_algorithm: None,
                expected_bucket_owner: None,
                mfa: None,
                request_payer: None,
            }))
        });
        for (batch, answer) in futures::future::try_join_all(deletions).await.unwrap().into_iter().enumerate() {
            let deleted = Vec::from_iter(answer.output.deleted.unwrap().into_iter().map(|one| one.key.unwrap()));
            assert_eq!(deleted, Vec::from_iter((0..KEYS).filter(|index| *index != 50).map(|index| key(batch, index))));
            let errors = Vec::from_iter(answer.output.errors.unwrap().into_iter().map(|one| (one.key.unwrap(), one.code.unwrap())));
            assert_eq!(errors, [(key(batch, 50), "PreconditionFailed".to_owned())]);
        }
        for key in &stored {
            assert_eq!(code(cluster.get("bucket", key).await), if key.ends_with("-50") { "no error" } else { "NoSuchKey" }, "{key}");
        }
    });
}

#[test]
fn a_body_that_breaks_off_or_lies_leaves_nothing() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let body = noise(2 * BLOB_BYTES + 10, 3);
        let input = |body: StreamingBlob, length: usize| PutObjectInput {
            bucket: "bucket".into(),
            key: "key".into(),
            content_length: Some(length as i64),
            body: Some(body),
            ..PutObjectInput::default()
        };
        for cut in [0, 100, BLOB_BYTES + 5] {
            assert_eq!(code(cluster.operations.put_object(request(input(broken(&body, cut), body.len()))).await), "IncompleteBody");
        }
        assert_eq!(code(cluster.operations.put_object(request(input(sent(&body), body.len() + 1))).await), "IncompleteBody");
        assert_eq!(code(cluster.operations.put_object(request(input(sent(&body), body.len() - 1))).await), "IncompleteBody");
        let zeros = [("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==")];
        assert_eq!(code(cluster.put_with("bucket", "key", &body, &zeros).await), "BadDigest");
        let wrong = [("x-amz-checksum-crc32", "AAAAAA==")];
        assert_eq!(code(cluster.put_with("bucket", "key", &body, &wrong).await), "BadDigest");
        assert_eq!(code(cluster.put_with("bucket", "key", b"small", &wrong).await), "BadDigest");
        assert_eq!(code(cluster.get("bucket", "key").await), "NoSuchKey");
        // And the memory came back.
        for _ in 0..20 {
            assert_eq!(code(cluster.operations.put_object(request(input(broken(&body, 1000), 40 << 20))).await), "IncompleteBody");
        }
        cluster.put("bucket", "key", &body).await.unwrap();
    });
}

#[test]
fn replies_name_the_revision_that_they_made_or_saw() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let of = |headers: &http::HeaderMap| headers["x-keepstone-revision"].to_str().unwrap().parse::<u64>().unwrap();
        let of_error = |error: s3s::S3Error| of(error.headers().unwrap());
        let put = |condition: &'static [(&'static str, &'static str)]| {
            let body = Some(sent(b"revised"));
            let input = PutObjectInput { bucket: "bucket".into(), key: "k".into(), body, content_length: Some(7), ..Default::default() };
            cluster.operations.put_object(with_headers(input, condition))
        };
        let get = GetObjectInput { bucket: "bucket".into(), key: "k".into(), ..Default::default() };
        let delete = DeleteObjectInput { bucket: "bucket".into(), key: "k".into(), ..Default::default() };

        let absent = of_error(cluster.operations.get_object(request(get.clone())).await.err().unwrap());
        let first = put(&[]).await.unwrap();
        let (made, tag) = (of(&first.headers), first.output.e_tag.unwrap());
        assert!(made > absent);
        assert!(of_error(put(&[("if-none-match", "*")]).await.err().unwrap()) >= made);
        let seen = of(&cluster.operations.get_object(request(get.clone())).await.unwrap().headers);
        let head = HeadObjectInput { bucket: "bucket".into(), key: "k".into(), ..Default::default() };
        assert!(seen >= made && of(&cluster.operations.head_object(request(head)).await.unwrap().headers) >= seen);
        let tag = format!("\"{}\"", tag.value());
        assert!(
            of_error(cluster.operations.get_object(with_headers(get.clone(), &[("if-none-match", &tag)])).await.err().unwrap()) >= made
        );
        of(&cluster.operations.copy_object(request(copy("bucket/k", "bucket", "other"))).await.unwrap().headers);
        let deleted = of(&cluster.operations.delete_object(request(delete)).await.unwrap().headers);
        assert!(deleted > made);
        assert!(of_error(cluster.operations.get_object(request(get)).await.err().unwrap()) >= deleted);
    });
}

#[test]
fn headers_metadata_and_checksums_are_kept() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let input = PutObjectInput {
            bucket: "bucket".into(),
            key: "key".into(),
            content_length: Some(9),
            body: Some(sent(b"123456789")),
            content_type: Some("text/plain".into()),
            content_encoding: Some("aws-chunked,gzip".into()),
            cache_control: Some("no-cache".into()),
            metadata: Some([("color".to_string(), "blue".to_string())].into_iter().collect()),
            ..PutObjectInput::default()
        };
        let headers = [("x-amz-checksum-crc32", "y/Q5Jg=="), ("expires", "never")];
        let put = cluster.operations.put_object(with_headers(input, &headers)).await.unwrap().output;
        assert_eq!(put.checksum_crc32.as_deref(), Some("y/Q5Jg=="));
        let head = HeadObjectInput {
            bucket: "bucket".into(),
            key: "key".into(),
            checksum_mode: Some(ChecksumMode::from_static(ChecksumMode::ENABLED)),
            ..HeadObjectInput::default()
        };
        let head = cluster.operations.head_object(request(head)).await.unwrap();
        assert_eq!(head.output.expires.as_deref(), Some("never"));
        let head = head.output;
        assert_eq!(head.content_type.as_deref(), Some("text/plain"));
        assert_eq!(head.content_encoding.as_deref(), Some("gzip"));
        assert_eq!(head.cache_control.as_deref(), Some("no-cache"));
        assert_eq!(head.metadata.unwrap()["color"], "blue");
        assert_eq!(head.checksum_crc32.as_deref(), Some("y/Q5Jg=="));
        assert_eq!(head.checksum_type.unwrap().as_str(), "FULL_OBJECT");
        assert_eq!(head.content_length, Some(9));
    });
}

fn copy(source: &str, bucket: &str, key: &str) -> CopyObjectInput {
    CopyObjectInput::builder()
        .bucket(bucket.to_string())
        .key(key.to_string())
        .copy_source(CopySource::parse(source).unwrap())
        .build()
        .unwrap()
}

#[test]
fn a_copy_outlives_its_source() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let body = noise(2 * BLOB_BYTES + 77, 5);
        cluster.put("bucket", "source", &body).await.unwrap();
        cluster.operations.copy_object(request(copy("bucket/source", "bucket", "copy"))).await.unwrap();
        assert_eq!(code(cluster.operations.copy_object(request(copy("bucket/source", "bucket", "source"))).await), "InvalidRequest");
        let none = [("if-none-match", "*")];
        let again = with_headers(copy("/bucket/source", "bucket", "copy"), &none);
        assert_eq!(code(cluster.operations.copy_object(again).await), "PreconditionFailed");
        let unless = with_headers(copy("bucket/source", "bucket", "other"), &[("x-amz-copy-source-if-match", "\"x\"")]);
        assert_eq!(code(cluster.operations.copy_object(unless).await), "PreconditionFailed");
        let delete = DeleteObjectInput { bucket: "bucket".into(), key: "source".into(), ..DeleteObjectInput::default() };
        cluster.operations.delete_object(request(delete)).await.unwrap();
        assert!(cluster.get("bucket", "copy").await.unwrap() == body);
        assert_eq!(code(cluster.operations.copy_object(request(copy("bucket/source", "bucket", "x"))).await), "NoSuchKey");
    });
}

#[test]
fn concurrent_long_bodies_get_their_own_etags_and_one_with_a_wrong_digest_leaves_no_shard() {
    use md5::Digest;
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let wrong = [("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==")];
        assert_eq!(code(cluster.put_with("bucket", "bad", &noise(2 * BLOB_BYTES, 9), &wrong).await), "BadDigest");
        assert_eq!(code(cluster.get("bucket", "bad").await), "NoSuchKey");
        let cleaning = async {
            while cluster.server.status().iter().any(|drive| drive.shards > 0) {
                runtime::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        };
        runtime::time::timeout(std::time::Duration::from_secs(60), cleaning).await.unwrap();
        let put = async |number: usize| {
            let (key, body) = (number.to_string(), noise(BLOB_BYTES + number * 100_001, number as u64));
            let etag = cluster.put("bucket", &key, &body).await.unwrap().e_tag.unwrap();
            assert_eq!(etag.value(), hex::encode(md5::Md5::digest(&body)));
            assert!(cluster.get("bucket", &key).await.unwrap() == body);
        };
        futures::future::join_all((0..10).map(put)).await;
    });
}

#[test]
fn uploads_in_parts_become_objects() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let create = CreateMultipartUploadInput {
            bucket: "bucket".into(),
            key: "big".into(),
            checksum_algorithm: Some(ChecksumAlgorithm::from_static(ChecksumAlgorithm::CRC32)),
            checksum_type: Some(ChecksumType::from_static(ChecksumType::FULL_OBJECT)),
            ..CreateMultipartUploadInput::default()
        };
        let id = cluster.operations.create_multipart_upload(request(create)).await.unwrap().output.upload_id.unwrap();
        let parts = [noise(5 << 20, 1), noise((5 << 20) + 1, 2), noise(99, 3)];
        let mut completed = Vec::new();
        for (number, body) in (1..).zip(&parts) {
            let input = UploadPartInput {
                bucket: "bucket".into(),
                key: "big".into(),
                upload_id: id.clone(),
                part_number: number,
                content_length: Some(body.len() as i64),
                body: Some(sent(body)),
                ..UploadPartInput::default()
            };
            let output = cluster.operations.upload_part(request(input)).await.unwrap().output;
            assert!(output.checksum_crc32.is_some());
            completed.push(CompletedPart { e_tag: output.e_tag, part_number: Some(number), ..CompletedPart::default() });
        }
        // The last part again, as a copy of a range of another object.
        let source = noise(BLOB_BYTES + 200, 4);
        cluster.put("bucket", "source", &source).await.unwrap();
        let input = UploadPartCopyInput::builder()
            .bucket("bucket".to_string())
            .key("big".to_string())
            .upload_id(id.clone())
            .part_number(3)
            .copy_source(CopySource::parse("bucket/source").unwrap())
            .copy_source_range(Some(format!("bytes=100-{}", BLOB_BYTES + 150)))
            .build()
            .unwrap();
        let output = cluster.operations.upload_part_copy(request(input)).await.unwrap().output;
        completed[2].e_tag = output.copy_part_result.unwrap().e_tag;
        let whole = [parts[0].as_slice(), &parts[1], &source[100..=BLOB_BYTES + 150]].concat();
        let listed = ListPartsInput {
            bucket: "bucket".into(),
            key: "big".into(),
            upload_id: id.clone(),
            max_parts: Some(2),
            ..ListPartsInput::default()
        };
        let listed = cluster.operations.list_parts(request(listed)).await.unwrap().output;
        assert_eq!((listed.parts.unwrap().len(), listed.is_truncated, listed.next_part_number_marker), (2, Some(true), Some(2)));
        let uploads = ListMultipartUploadsInput { bucket: "bucket".into(), ..ListMultipartUploadsInput::default() };
        let uploads = cluster.operations.list_multipart_uploads(request(uploads)).await.unwrap().output;
        assert_eq!(uploads.uploads.unwrap()[0].upload_id.as_ref(), Some(&id));
        assert_eq!(code(cluster.delete_bucket("bucket").await), "BucketNotEmpty");
        let complete = |id: &str, parts: Vec<CompletedPart>| CompleteMultipartUploadInput {
            bucket: "bucket".into(),
            key: "big".into(),
            upload_id: id.into(),
            multipart_upload: Some(CompletedMultipartUpload { parts: Some(parts) }),
            ..CompleteMultipartUploadInput::default()
        };
        let mut missing = completed.clone();
        missing[1].e_tag = Some(ETag::Strong("0".repeat(32)));
        assert_eq!(code(cluster.operations.complete_multipart_upload(request(complete(&id, missing))).await), "InvalidPart");
        let output = cluster.operations.complete_multipart_upload(request(complete(&id, completed.clone()))).await.unwrap().output;
        assert!(output.e_tag.as_ref().unwrap().value().ends_with("-3"));
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &whole) as u32;
        use base64::Engine;
        assert_eq!(output.checksum_crc32, Some(base64::engine::general_purpose::STANDARD.encode(crc.to_be_bytes())));
        assert!(cluster.get("bucket", "big").await.unwrap() == whole);
        let across = Range::Int { first: (5 << 20) - 10, last: Some((10 << 20) + 20) };
        assert!(cluster.get_range("bucket", "big", Some(across)).await.unwrap() == whole[(5 << 20) - 10..=(10 << 20) + 20]);
        let part = GetObjectInput { bucket: "bucket".into(), key: "big".into(), part_number: Some(2), ..GetObjectInput::default() };
        let part = cluster.operations.get_object(request(part)).await.unwrap().output;
        assert_eq!(part.parts_count, Some(3));
        assert!(received(part.body.unwrap()).await.unwrap() == parts[1]);
        // A Complete whose answer was lost is answered again.
        let again = cluster.operations.complete_multipart_upload(request(complete(&id, completed))).await.unwrap().output;
        assert_eq!(again.e_tag, output.e_tag);
        let abort = AbortMultipartUploadInput { bucket: "bucket".into(), key: "big".into(), upload_id: id, ..Default::default() };
        assert_eq!(code(cluster.operations.abort_multipart_upload(request(abort)).await), "NoSuchUpload");
    });
}

#[test]
fn with_two_of_six_folders_lost_reads_and_writes_go_on() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let body = noise(3 * BLOB_BYTES + 1, 9);
        cluster.put("bucket", "big", &body).await.unwrap();
        cluster.put("bucket", "small", b"small").await.unwrap();
        cluster.lose_folder(1).await;
        assert!(cluster.get("bucket", "big").await.unwrap() == body);
        cluster.lose_folder(4).await;
        assert!(cluster.get("bucket", "big").await.unwrap() == body);
        assert_eq!(cluster.get("bucket", "small").await.unwrap(), b"small");
        for body in [noise(10, 1), noise(2 * BLOB_BYTES, 1)] {
            cluster.put("bucket", "more", &body).await.unwrap();
            assert!(cluster.get("bucket", "more").await.unwrap() == body);
        }
    });
}

#[test]
fn a_write_that_meets_a_lost_folder_first_goes_to_a_stand_in() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        cluster.put("bucket", "big", &noise(BLOB_BYTES, 1)).await.unwrap();
        cluster.lose_folder(2).await;
        cluster.put("bucket", "more", &noise(BLOB_BYTES, 2)).await.unwrap();
        cluster.lose_folder(0).await;
        assert!(cluster.get("bucket", "more").await.unwrap() == noise(BLOB_BYTES, 2));
    });
}

#[test]
fn rot_in_two_slots_is_reconstructed_and_in_three_refused() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let body = noise(BLOB_BYTES, 21);
        cluster.put("bucket", "key", &body).await.unwrap();
        for (rotten, ordinal) in [0, 3, 5].into_iter().enumerate() {
            for file in cluster.slot_files(ordinal) {
                let mut bytes = std::fs::read(&file).unwrap();
                // Headers of slots and records may stay: what is asked is that bytes are never believed.
                let from = bytes.len().min(8192);
                bytes[from..].iter_mut().for_each(|byte| *byte ^= 0x5a);
                std::fs::write(&file, bytes).unwrap();
            }
            let result = cluster.get("bucket", "key").await;
            if rotten < 2 {
                assert!(result.unwrap() == body, "{} slots rotten", rotten + 1);
            } else {
                assert_eq!(code(result), "InternalError");
            }
        }
        // Rotten shards do not affect the next append, so the volume must not be sealed. Reports take a moment.
        runtime::time::sleep(Duration::from_secs(1)).await;
        let health = cluster.control.health(runtime::time::now() + Duration::from_secs(20)).await.unwrap();
        assert!(health.volumes_sealed == 0 && health.volumes_open > 0, "{health:?}");
    });
}

#[test]
fn a_writer_id_that_is_given_out_again_repeats_no_command_and_no_blob() {
    block_on(async {
        let mut cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        for life in 1..=3 {
            let body = noise(100_000, life);
            cluster.put("bucket", "key", &body).await.unwrap();
            assert!(cluster.get("bucket", "key").await.unwrap() == body);
            cluster.restart_as_the_same_writer().await;
        }
    });
}

#[test]
fn a_new_bucket_skips_the_ids_of_forgotten_ones_and_leaves_their_rows() {
    use protocol::{BucketId, GroupId};
    block_on(async {
        let cluster = Cluster::start().await;
        let (walks, soon) = (cluster.metadata.walks(), || runtime::time::now() + Duration::from_secs(20));
        let forgotten = |id| metadata::BucketRef { id: BucketId(id), partitions: [1, 2, 3].map(GroupId).into() };
        // They are known by a later attempt, another name, another owner, and an upload.
        let attempts = [(1, 1000), (2, 1), (3, 1), (4, 1)];
        for (id, attempt) in attempts {
            cluster.metadata.open_bucket(&forgotten(id), attempt, soon()).await.unwrap();
        }
        for (id, name, owner) in [(2, "other", "keepstone"), (3, "bucket", "123456789012")] {
            let name = metadata::BucketName { name: name.into(), owner: owner.into(), created_ms: 1 };
            walks.name_bucket(GroupId(2), BucketId(id), name, soon()).await.unwrap();
        }
        cluster.metadata.create_upload(&forgotten(4), "key", Default::default(), Vec::new(), None, 1, soon()).await.unwrap();
        cluster.create_bucket("bucket").await.unwrap();
        assert_eq!(cluster.control.bucket_now("bucket", soon()).await.unwrap().id, BucketId(5));
        for (id, attempt) in attempts {
            let row = walks.usage(GroupId(1), BucketId(id), soon()).await.unwrap().unwrap();
            assert_eq!((row.open, row.attempt), (true, attempt));
        }
    });
}

#[test]
fn versioning_and_the_lifecycle_can_be_set_at_once() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        for status in ["Enabled", "Suspended", "Enabled"] {
            let configuration = VersioningConfiguration { status: Some(status.to_owned().into()), ..Default::default() };
            let set = PutBucketVersioningInput::builder().bucket("bucket".into()).versioning_configuration(configuration).build().unwrap();
            let delete = DeleteBucketLifecycleInput::builder().bucket("bucket".into()).build().unwrap();
            let s3 = &cluster.operations;
            let both = futures::future::join(s3.put_bucket_versioning(request(set)), s3.delete_bucket_lifecycle(request(delete))).await;
            assert_eq!([code(both.0), code(both.1)], ["no error"; 2]);
        }
    });
}

#[test]
fn a_put_goes_on_after_eight_sealed_volumes() {
    assert!(put_succeeds_after(8, |epoch| storage::Error::Sealed { slot: protocol::Epoch(epoch.0 + 1) }));
}

#[test]
fn a_put_goes_on_after_eight_full_volumes_but_not_without_end() {
    assert_eq!([8, 10].map(|volumes| put_succeeds_after(volumes, |_| storage::Error::Full)), [true, false]);
}

/// Whether a PUT succeeds if its first `volumes` answer with the `refusal` for their epoch.
fn put_succeeds_after(volumes: usize, refusal: fn(protocol::Epoch) -> storage::Error) -> bool {
    block_on(async move {
        let mut cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        // A mock of the node's slots. It refuses the six shards of each of those volumes, and accepts all else.
        let slots = Rpc::new(Settings {
            node: cluster.parts.1.storage.rpc().node(),
            cluster: protocol::ClusterId(1),
            secret: Secret(b"secret".as_slice().into()),
            listen: "127.0.0.1:0".parse().unwrap(),
            peers: Default::default(),
        });
        let appends = AtomicUsize::new(0);
        let serve: runtime::rpc::Service = Arc::new(move |call| {
            let is_refused = call.method == storage::messages::APPEND && appends.fetch_add(1, Ordering::Relaxed) < volumes * 6;
            let result = if is_refused { Err(refusal(protocol::Epoch(call.epoch))) } else { Ok(()) };
            Box::pin(async move {
                if is_refused {
                    // Otherwise the waits for new volumes could add up to an outage on a busy machine.
                    runtime::time::sleep(runtime::rpc::flow::TICK).await;
                }
                Reply { meta: protocol::wire::encode(&result).into(), body: Vec::new() }
            })
        });
        slots.register(storage::messages::SERVICE, serve);
        cluster.parts.1.storage = storage::Client::new(slots);
        cluster.restart_as_the_same_writer().await;
        // The map tells the gateway that its six drives are worth two open volumes.
        cluster.parts.1.control.live_map(runtime::time::now() + runtime::rpc::flow::WORK_MAX).await.unwrap();
        cluster.put("bucket", "key", &noise(20_000, 1)).await.is_ok()
    })
}

mod slow {
    use super::*;

    #[test]
    fn many_writers_and_readers_at_once_stay_within_the_bound() {
        block_on(async {
            let cluster = Cluster::start().await;
            cluster.create_bucket("bucket").await.unwrap();
            let bodies: Vec<Vec<u8>> = (0..24).map(|seed| noise(4 * BLOB_BYTES + seed as usize, seed)).collect();
            let keys: Vec<String> = (0..bodies.len()).map(|i| format!("key-{i}")).collect();
            let puts = keys.iter().zip(&bodies).map(|(key, body)| cluster.put("bucket", key, body));
            for result in futures::future::join_all(puts).await {
                result.unwrap();
            }
            let gets = keys.iter().map(|key| cluster.get("bucket", key));
            for (result, body) in futures::future::join_all(gets).await.into_iter().zip(&bodies) {
                assert!(result.unwrap() == *body);
            }
        });
    }
}
