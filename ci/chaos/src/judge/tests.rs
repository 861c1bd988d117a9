//! Verdicts on written histories, and requests to a stand-in for a store.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use jepsen_like::history::{Action, ObservedObject, Outcome, Part, Recorder, Value};
use jepsen_like::s3::{Client, Error};
use jepsen_like::workload::{Step, Work};
use runtime::io::{AsyncReadExt, AsyncWriteExt, Duplex};
use runtime::net::TcpListener;
use runtime::process::block_on;
use runtime::tls::{Acceptor, Certificate, Pem};

use super::bucket::OwnBucket;
use super::endpoint::Endpoint;
use super::property::Property;
use super::verdict::{Verdict, judge};
use super::{fault_command, probe, steps};

fn value(id: u64) -> Value {
    Value { id, bytes: 100 }
}

fn read(id: u64) -> (Action, Outcome) {
    (Action::Get, Outcome::Read(ObservedObject::Value(value(id))))
}

/// Of a history in which the values 1 to 3 are written and read, and then `more` happens.
fn verdict(property: Property, more: &[(Action, Outcome)]) -> Verdict {
    let recorder = Recorder::new();
    for (action, outcome) in (1..=3).flat_map(|id| [(Action::Put(value(id)), Outcome::Done), read(id)]).chain(more.to_vec()) {
        recorder.end(recorder.begin(0, "bucket", "key", action), outcome);
    }
    judge(property, recorder.history(), Vec::new()).verdict
}

#[test]
fn a_stale_read_is_a_violation_and_an_error_is_none() {
    assert_eq!(verdict(Property::Registers, &[read(2)]), Verdict::Violated);
    assert_eq!(verdict(Property::Registers, &[(Action::Put(value(4)), Outcome::Unknown("500 ".into())), read(3)]), Verdict::Holds);
}

#[test]
fn a_feature_that_never_worked_does_not_hold() {
    let answered = |outcome| verdict(Property::PutIfAbsent, &vec![(Action::PutIfAbsent(value(4)), outcome); 3]);
    assert_eq!(answered(Outcome::Unknown("501 NotImplemented".into())), Verdict::NotSupported);
    assert_eq!(answered(Outcome::NotDone("403 AccessDenied".into())), Verdict::Undecided);
    assert_eq!(answered(Outcome::Done), Verdict::Violated);
}

#[test]
fn a_feature_that_worked_is_not_missing() {
    assert_eq!(verdict(Property::Registers, &[(Action::Get, Outcome::Unknown("501 NotImplemented".into()))]), Verdict::Undecided);
}

#[test]
fn a_store_may_accept_small_parts() {
    let upload = |id: u64| {
        let parts = [1, 2].map(|number| Part { number, value: value(id + u64::from(number)) });
        let [first, second] =
            parts.map(|Part { number, value }| (Action::UploadPart { upload: id.to_string(), number, value }, Outcome::Done));
        let complete = Action::Complete { upload: id.to_string(), parts: parts.to_vec(), if_absent: false };
        [(Action::CreateUpload, Outcome::Begun(id.to_string())), first, second, (complete, Outcome::Done)]
    };
    assert_eq!(verdict(Property::Multipart, &[10, 20, 30].map(upload).concat()), Verdict::Holds);
}

/// Runs `test` against a server that answers everything with 200 and the probe's ETag. Returns the heads of the requests.
fn requests_of(test: impl AsyncFnOnce(Client)) -> Vec<String> {
    requests_with(None, async |endpoint| test(endpoint.client(any_variable, false, None).unwrap()).await)
}

/// The same, over HTTPS if there is a `certificate`.
fn requests_with(certificate: Option<&Pem>, test: impl AsyncFnOnce(Endpoint)) -> Vec<String> {
    const REPLY: &str = "HTTP/1.1 200 OK\r\netag: \"900150983cd24fb0d6963f7d28e17f72\"\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    let heads = Arc::new(Mutex::new(Vec::new()));
    let seen = heads.clone();
    let acceptor = certificate.map(|pem| Acceptor::new(Certificate::parse(pem).unwrap()));
    let scheme = if acceptor.is_some() { "https" } else { "http" };
    block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let endpoint: Endpoint = format!("{scheme}://{}", listener.local_addr().unwrap()).parse().unwrap();
        let _server = runtime::task::spawn(async move {
            loop {
                let mut stream: Box<dyn Duplex> = Box::new(listener.accept().await.unwrap().0);
                if let Some(acceptor) = &acceptor {
                    let Ok((secured, _)) = acceptor.accept(stream).await else { continue };
                    stream = secured;
                }
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(char::from(stream.read_u8().await.unwrap()));
                }
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(0, |text| text.parse().unwrap());
                stream.read_exact(&mut vec![0; length]).await.unwrap();
                seen.lock().unwrap().push(head);
                stream.write_all(REPLY.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
            }
        });
        test(endpoint).await;
    });
    heads.lock().unwrap().clone()
}

/// All environment variables seem to be set.
fn any_variable(_: &str) -> Option<String> {
    Some("value".to_owned())
}

#[test]
fn over_https_only_a_trusted_certificate_with_the_right_name_gets_a_request() {
    let now_ms = runtime::time::wall_ms();
    let made_for = |name: &str| Pem::self_signed(&[name.to_owned()], now_ms - 3_600_000..now_ms + 3_600_000).unwrap();
    let (right, stranger, misnamed) = (made_for("127.0.0.1"), made_for("127.0.0.1"), made_for("store.example"));
    for (shown, trusted, is_good) in [(&right, &right, true), (&right, &stranger, false), (&misnamed, &misnamed, false)] {
        let ca_file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&ca_file, &trusted.chain).unwrap();
        let heads = requests_with(Some(shown), async |endpoint| {
            match endpoint.client(any_variable, false, Some(ca_file.path())).unwrap().create_bucket("bucket").await {
                Ok(()) => assert!(is_good),
                Err(error) => assert!(!is_good && matches!(&error, Error::Unsent(reason) if reason.contains("certificate")), "{error}"),
            }
        });
        assert_eq!(heads.len(), usize::from(is_good));
    }
}

#[test]
fn the_session_token_is_sent_only_on_request() {
    for asked in [false, true] {
        let heads = requests_with(None, async |endpoint| {
            endpoint.client(any_variable, asked, None).unwrap().create_bucket("bucket").await.unwrap()
        });
        assert_eq!(heads[0].contains("x-amz-security-token: value"), asked);
    }
}

#[test]
fn a_bucket_that_exists_is_never_used() {
    let heads = requests_of(async |client| assert!(OwnBucket::create(&client, "us-east-1").await.is_err()));
    assert!(!heads.is_empty() && heads.iter().all(|head| head.starts_with("HEAD ")), "{heads:?}");
}

#[test]
fn an_ignored_condition_is_a_missing_feature() {
    requests_of(async |client| {
        assert!(probe::missing_feature(&client, "bucket", Property::PutIfMatch).await.unwrap().unwrap().contains("ignores If-Match"));
        assert_eq!(probe::missing_feature(&client, "bucket", Property::Registers).await, Ok(None));
    });
}

#[test]
fn steps_send_plain_bodies_to_their_own_bucket() {
    let drawn = steps::draw(Property::Registers, 1, Duration::from_secs(1), 3_999_999);
    let planned = drawn.into_iter().take(60).map(|step| Step { at_us: 0, ..step }).collect();
    let heads = requests_of(async |client| Work::new(&[client], Arc::new(Recorder::new())).run(planned, &[]).await);
    assert!(heads.iter().any(|head| head.starts_with("PUT ")));
    for head in heads {
        assert!(head.contains(" /work-3999999-0/") && !head.contains("aws-chunked") && !head.contains("content-type"), "{head}");
    }
}

#[test]
fn a_fault_command_must_succeed() {
    assert_eq!(block_on(fault_command::run("true")), Ok(()));
    assert!(block_on(fault_command::run("exit 3")).unwrap_err().contains("exit status: 3"));
}
