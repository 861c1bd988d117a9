//! Plain remotes that answer in their own ways: no version is sent without end, and options adapt what is sent.

use super::*;
use keys::remotes::RemoteOptions;
use md5::{Digest, Md5};

const PART: &str = "PUT /b/k?partNumber=3&uploadId=u";
const COMPLETE: &str = "POST /b/k?uploadId=u";
const WITHOUT_ETAG: &str = "<CompleteMultipartUploadResult><ETag></ETag></CompleteMultipartUploadResult>";

impl Link {
    /// Take the upload of [`Link::put_in_parts`] up to its Complete. Also returns the headers with which a HEAD would show the result.
    async fn take_parts(&mut self) -> (RemoteCall, String) {
        let creation = self.next("POST /b/k?uploads=").await.answer(200, "", OPENED);
        self.next(PART).await.answer(200, &format!("etag: \"{}\"\r\n", hex::encode(Md5::digest("part"))), "");
        let content_type: String = creation.split_inclusive('\n').filter(|line| line.starts_with("content-type")).collect();
        let etag = hex::encode(Md5::digest(Md5::digest("part")));
        (self.next(COMPLETE).await, format!("etag: \"{etag}-1\"\r\nx-amz-version-id: theirs\r\n{content_type}"))
    }

    /// Say that the upload is gone.
    async fn deny_upload(&mut self) {
        self.next("GET /b/k?part-number-marker=0&uploadId=u").await.refuse(404, "NoSuchUpload");
        self.next("DELETE /b/k?uploadId=u").await.refuse(404, "NoSuchUpload");
    }

    /// Ends the pause after a fault, and retries failed tasks.
    async fn resume(&mut self) {
        let (partition, status) = self.until(|status| status.pending.versions + status.failed.versions > 0).await;
        let bucket = metadata::BucketRef { id: status.bucket, partitions: [partition].into() };
        self.walks.set_link_paused(&bucket, &status.remote, false, soon()).await.unwrap();
    }

    /// The version has failed, and its hourly retry sends nothing.
    async fn is_given_up(&mut self) {
        let (partition, status) = self.until(|status| status.failed.versions == 1).await;
        let queued = self.walks.queued_tasks(partition, status.link(), Queue::Failed, 0, soon()).await.unwrap();
        let failed = self.walks.assignment(partition, status.link(), &queued[0], soon()).await.unwrap().unwrap();
        let reason = failed.task.failure.unwrap().1;
        assert!(reason.contains("has confirmed none") && reason.contains("replication resume"), "{reason}");
        let report = TaskReport { place: failed.place, change: failed.task.change, result: TaskResult::Failed { at_ms: 0, reason } };
        self.walks.report_tasks(partition, status.link(), vec![report], soon()).await.unwrap();
        self.until(|status| status.first_failed.is_some_and(|(_, failed_ms)| failed_ms > 0)).await;
    }

    async fn set_options(&self, options: RemoteOptions) {
        let set = |_: &control::Directory, edit: &mut control::Edit| {
            edit.put(&Remote::row_name(access::AccountId::FIRST, "dr"), &options);
            Ok(())
        };
        self.control.edit(soon(), set).await.unwrap();
        self.control.directory_now(soon()).await.unwrap();
    }
}

#[test]
fn a_completion_without_an_etag_is_a_success() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        link.put_in_parts().await;
        link.take_parts().await.0.answer(200, "x-amz-version-id: theirs\r\n", WITHOUT_ETAG);
        link.until_status("COMPLETED").await;
    });
}

#[test]
fn tags_are_set_again_if_a_completion_has_lost_them() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        for count in ["", "x-amz-tagging-count: 0\r\n"] {
            link.put_in_parts().await;
            let creation = link.next("POST /b/k?uploads=").await;
            link.tag().await;
            creation.refuse(503, "SlowDown");
            link.take_parts().await.0.answer(200, WRITTEN, WITHOUT_ETAG);
            link.next("HEAD /b/k?versionId=theirs").await.answer(200, count, "");
            if !count.is_empty() {
                assert!(link.next("PUT /b/k?tagging=&versionId=theirs").await.answer(200, "", "").contains("<Key>a</Key>"));
            }
            link.until_status("COMPLETED").await;
        }
    });
}

#[test]
fn a_completion_whose_answer_was_lost_is_found_but_no_other_object_passes_for_it() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        link.put_in_parts().await;
        let (complete, served) = link.take_parts().await;
        drop(complete);
        link.deny_upload().await;
        link.next("HEAD /b/k").await.answer(200, &format!("{served}x-amz-meta-of: another version\r\n"), "part");
        let (complete, served) = link.take_parts().await;
        link.tag().await;
        complete.answer(504, "", "");
        link.deny_upload().await;
        link.next("HEAD /b/k").await.answer(200, &served, "part");
        assert!(link.next("PUT /b/k?tagging=&versionId=theirs").await.answer(200, "", "").contains("<Key>a</Key>"));
        link.until_status("COMPLETED").await;
    });
}

#[test]
fn a_completion_with_an_unknown_error_is_not_repeated_hourly() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        link.put_in_parts().await;
        link.take_parts().await.0.refuse(200, "OfThisVendor");
        link.next("DELETE /b/k?uploadId=u").await.refuse(404, "NoSuchUpload");
        link.is_given_up().await;
    });
}

#[test]
fn options_leave_out_tags_and_name_the_remotes_key() {
    with_link(RemoteKind::Plain, "https", async |mut link| {
        let mut options = RemoteOptions::default();
        (options.no_tags, options.kms_keys) = (true, [(String::new(), "alias/theirs".to_owned())].into());
        link.set_options(options).await;
        link.put(object("PUT").header(ENCRYPTION, "aws:kms").header("x-amz-tagging", "a=b"), "secret").await;
        let sent = link.next("PUT /b/k").await.answer(200, &format!("{WRITTEN}{ENCRYPTION}: aws:kms\r\n"), "");
        assert!(sent.contains("aws-kms-key-id: alias/theirs\r\n") && !sent.contains("tagging"), "{sent}");
        link.until_status("COMPLETED").await;
        link.tag().await;
        link.until_status("COMPLETED").await;
        link.put(object("PUT").query("legal-hold", ""), "<LegalHold><Status>ON</Status></LegalHold>").await;
        link.next("GET /b?object-lock=").await.answer(200, "", HAS_LOCK);
        link.next("GET /b/k?legal-hold=&versionId=theirs").await.refuse(404, "NoSuchObjectLockConfiguration");
        link.next("PUT /b/k?legal-hold=&versionId=theirs").await.answer(200, "", "");
        link.until_status("COMPLETED").await;
    });
}

#[test]
fn uneven_parts_reach_a_plain_remote_as_even_ones() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        let (upload, mut parts) = (link.client.create_upload("bucket", "k").await.unwrap(), Vec::new());
        let bodies = ["a".repeat(5 << 20), "b".repeat((5 << 20) + 3)];
        for (number, body) in (1..).zip(&bodies) {
            let part = with_body(object("PUT").query("uploadId", &upload).query("partNumber", number.to_string()), body);
            parts.push((number, link.client.call_whole(&part).await.unwrap().0["etag"].to_str().unwrap().to_owned()));
        }
        link.client.complete_upload("bucket", "k", &upload, &parts).await.unwrap();
        link.next("POST /b/k?uploads=").await.answer(200, "", OPENED);
        let mut sent = Vec::new();
        for _ in 0..2 {
            sent.push(link.calls.recv().await.unwrap().answer(200, WRITTEN, ""));
        }
        sent.sort();
        let [first, second] = [&sent[0], &sent[1]].map(|text| text.split_once("\r\n\r\n").unwrap().1);
        assert!(first.len() == second.len() + 1 && [first, second].concat() == bodies.concat());
        link.next(COMPLETE).await.answer(200, WRITTEN, WITHOUT_ETAG);
        link.until_status("COMPLETED").await;
    });
}

mod slow {
    use super::*;

    #[test]
    fn an_upload_that_keeps_vanishing_fails_until_a_resume() {
        with_link(RemoteKind::Plain, "http", async |mut link| {
            link.put_in_parts().await;
            for _ in 0..5 {
                drop(link.take_parts().await);
                link.deny_upload().await;
                link.next("HEAD /b/k").await.answer(404, "", "");
            }
            link.is_given_up().await;
            link.resume().await;
            link.deny_upload().await;
            link.take_parts().await.0.answer(200, WRITTEN, WITHOUT_ETAG);
            link.until_status("COMPLETED").await;
        });
    }

    #[test]
    fn a_write_that_is_answered_with_503_fails_only_if_copies_pile_up() {
        for (element, is_stored) in [("Version", false), ("Version", true), ("DeleteMarker", true)] {
            with_link(RemoteKind::Plain, "http", async |mut link| {
                let line = if element == "Version" { "PUT /b/k" } else { "DELETE /b/k" };
                match element {
                    "Version" => link.put(object("PUT"), "bytes").await,
                    _ => drop(link.client.call_whole(&object("DELETE")).await.unwrap()),
                }
                for tries in 0..if is_stored { 5 } else { 6 } {
                    link.next(line).await.refuse(503, "SlowDown");
                    link.resume().await;
                    link.list(Some((element, &if is_stored { format!("copy{tries}") } else { "older".to_owned() }))).await;
                }
                if is_stored {
                    return link.is_given_up().await;
                }
                link.next(line).await.answer(200, WRITTEN, "");
                link.until_status("COMPLETED").await;
            });
        }
    }

    #[test]
    fn a_put_that_is_never_confirmed_fails_unless_the_remote_lacks_it() {
        with_link(RemoteKind::Plain, "http", async |mut link| {
            for is_stored in [false, true] {
                link.put(object("PUT"), "bytes").await;
                for status in [200, 500, 502, 504, 200] {
                    link.next("PUT /b/k").await.answer(status, "", "");
                }
                link.next("HEAD /b/k").await.answer(if is_stored { 200 } else { 404 }, "", if is_stored { "bytes" } else { "" });
                if !is_stored {
                    link.next("PUT /b/k").await.answer(200, WRITTEN, "");
                    link.until(|status| status.sent.versions == 1 && status.failed.versions == 0).await;
                }
            }
            link.is_given_up().await;
        });
    }
}
