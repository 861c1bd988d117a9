//! Command version 3: extra facts stay with their rows, every reader gets past them, and guards hold.

use super::*;
use crate::format::answers::{self, WithExtra};
use crate::format::commands::{self, Page, UploadLine};
use crate::format::{keys, prefixed};
use crate::{
    AppliedWrite, BucketLock, DefaultRetention, Extra, Guard, Initiator, ListEntry, ListQuery, ListedVersion, Lock, LockMode, Period,
    Protection, Retention, StoredPage, TaggedVersion, Terms, Time, Upload, UploadQuery, VersionQuery,
};
use access::{AccountId, Acl, Grant, Grantee, Permission};
use protocol::encryption::{Envelope, Form, WrappedKey};

const UPLOAD: UploadId = UploadId(1);

impl Machine {
    pub(crate) fn read<T: DeserializeOwned + WithExtra>(&self, query: &Query) -> T {
        answers::decode(&Partition.query(&self.rows.rows(), &wire::encode(query))).unwrap().result.unwrap()
    }

    pub(crate) fn found(&self, version: Option<VersionId>) -> FoundVersion {
        self.read(&Query::Get { bucket: BUCKET, key: "k".into(), version })
    }

    pub(crate) fn put_with(&mut self, terms: &Terms, record: Record) -> Result<AppliedWrite, Error> {
        self.apply_with(terms, &Command::Put { bucket: BUCKET, key: "k".into(), record, conditions: Preconditions::default() })
    }

    pub(crate) fn protect(&mut self, attempt: u64, protection: Protection) -> Result<(), Error> {
        self.apply(&Command::SetProtection { bucket: BUCKET, attempt, protection })
    }

    fn set_acl(&mut self, terms: &Terms, acl: Acl) -> Result<TaggedVersion, Error> {
        self.apply_with(terms, &Command::SetAcl { bucket: BUCKET, key: "k".into(), version: None, acl })
    }

    pub(crate) fn stored_blobs(&self) -> Vec<u64> {
        let page: StoredPage = self.ask(&Query::Stored { from: Default::default(), blobs_max: 100 }).unwrap();
        page.entries.iter().flat_map(|entry| &entry.blobs).map(|blob| blob.blob.counter).collect()
    }

    pub(crate) fn garbage_blobs(&self) -> Vec<u64> {
        self.garbage().iter().flat_map(|entry| &entry.blobs).map(|blob| blob.blob.counter).collect()
    }
}

fn public() -> Acl {
    Acl { owner: Some(AccountId(2)), grants: Some(vec![Grant { grantee: Grantee::AllUsers, permission: Permission::Read }]) }
}

fn facts() -> Extra {
    let envelope = Envelope { form: Form::Customer, object_key: WrappedKey::default() };
    Extra { acl: public(), encryption: Some(Box::new(envelope)), ..Extra::default() }
}

fn initiator() -> Option<Box<Initiator>> {
    Some(Box::new(Initiator { account: AccountId(3), arn: "a".into(), headers: tags(&[("h", "v")]) }))
}

fn bringing(extra: Extra) -> Terms {
    Terms { extra, ..Terms::default() }
}

/// Ten plain bytes and their tag.
fn encrypted(counter: u64) -> Record {
    Record { bytes: 10, ..record("e", Body::Blobs(vec![blob(counter, 26)])) }
}

#[test]
fn facts_stay_with_their_version_and_an_older_release_cannot_read_past_them() {
    let mut machine = Machine::open_at(3);
    machine.put("a/b", record("e", inline("x"))).unwrap();
    machine.put("b", record("e", inline("x"))).unwrap();
    machine.put_with(&bringing(facts()), encrypted(1)).unwrap();
    machine.set_tags("k", None, tags(&[("a", "1")])).unwrap();
    assert_eq!(machine.found(Some(VersionId::Null)).extra, facts());
    assert_eq!(machine.stored_blobs(), [1]);
    let get = wire::encode(&Query::Get { bucket: BUCKET, key: "k".into(), version: None });
    assert!(wire::decode::<Reply<FoundVersion>>(&Partition.query(&machine.rows.rows(), &get)).is_err());
    assert!(machine.get("b").is_some(), "without facts, the reply is that of the first release");

    let query = ListQuery { delimiter: Some("/".into()), max: 9, ..ListQuery::default() };
    let mut listed: Page<ListEntry> = machine.read(&Query::List { bucket: BUCKET, query });
    assert!(listed.extras().map(|extra| extra.acl.owner).eq([None, Some(AccountId(2))]));
    let query = VersionQuery { max: 9, ..VersionQuery::default() };
    let mut listed: Page<ListedVersion> = machine.read(&Query::ListVersions { bucket: BUCKET, query });
    assert!(listed.extras().map(|extra| extra.acl.owner).eq([None, None, Some(AccountId(2))]));

    machine.set_acl(&Terms::default(), Acl::default()).unwrap();
    assert_eq!(machine.found(None).extra, Extra { acl: Acl::default(), ..facts() });
    machine.put("k", record("e", inline("x"))).unwrap();
    assert_eq!((machine.found(None).extra, machine.garbage_blobs()), (Extra::default(), vec![1]));
}

#[test]
fn an_upload_hands_its_facts_on_and_its_parts_keep_their_salts_until_collected() {
    let mut machine = Machine::open_at(3);
    let (bucket, key, upload, headers) = (BUCKET, || "k".to_string(), UPLOAD, Headers::default());
    let begun = Extra { initiator: initiator(), ..facts() };
    let create = Command::CreateUpload { bucket, key: key(), upload, headers, tags: Vec::new(), checksum: None, created_ms: 1 };
    machine.apply_with::<()>(&bringing(begun.clone()), &create).unwrap();
    assert!(matches!(machine.put_part("k", 1, part(1, 1, &[])), Err(Error::Malformed(_))), "a plain part");
    let salted = |salt| Extra { salt: Some([salt; 16]), ..Extra::default() };
    for (number, salt) in [(1, 1), (1, 2), (2, 3)] {
        let part = Part { bytes: 10, ..part(number, 1, &[blob(u64::from(salt), 26)]) };
        machine.apply_with::<()>(&bringing(salted(salt)), &Command::PutPart { bucket, key: key(), upload, part }).unwrap();
    }
    let mut parts: (Upload, Page<Part>) = machine.read(&Query::ListParts { bucket, key: key(), upload, after: 0, max: 9 });
    assert!(parts.extras().map(std::mem::take).eq([begun.clone(), salted(2), salted(3)]));
    let mut listed: Page<UploadLine> = machine.read(&Query::ListUploads { bucket, query: UploadQuery { max: 9, ..Default::default() } });
    assert!(listed.extras().map(std::mem::take).eq([begun.listed()]));
    assert_eq!(machine.stored_blobs(), [2, 3]);

    let made = machine.complete("k", 1, vec![named(1, 1)]).unwrap();
    assert_eq!(machine.complete("k", 1, vec![named(1, 1)]), Ok(made));
    assert_eq!(machine.found(None).extra, facts());
    assert_eq!((machine.stored_blobs(), machine.garbage_blobs()), (vec![2], vec![1, 3]));
    for step in machine.garbage() {
        machine.apply::<bool>(&Command::Collect { entry: step.id, through: step.through }).unwrap();
    }
    let mut parts: Page<Part> = machine.read(&Query::CompletedParts { upload, first_number: 1, max: 9 });
    assert!(parts.extras().map(std::mem::take).eq([salted(2)]));
    machine.delete("k").unwrap();
    assert_eq!(machine.garbage_blobs(), [2]);
}

#[test]
fn plain_bodies_pass_neither_as_encrypted_nor_into_a_bucket_that_must_encrypt() {
    let mut machine = Machine::open_at(3);
    assert!(matches!(machine.put_with(&bringing(facts()), record("e", inline("x"))), Err(Error::Malformed(_))));
    assert!(matches!(machine.put("k", encrypted(1)), Err(Error::Malformed(_))));
    machine.protect(3, Protection { lock: None, must_encrypt: true }).unwrap();
    assert_eq!(machine.protect(2, Protection::default()), Err(Error::StaleAttempt));
    assert_eq!(machine.put("k", record("e", inline("x"))), Err(Error::MustEncrypt));
    assert_eq!(machine.create_upload("k", 1), Err(Error::MustEncrypt));
    machine.put_with(&bringing(facts()), encrypted(1)).unwrap();
    machine.delete("k").unwrap();
    machine.apply::<bool>(&Command::CloseBucket { bucket: BUCKET, attempt: 4, share: WHOLE }).unwrap();
    machine.apply::<()>(&Command::RemoveBucket { bucket: BUCKET, attempt: 4 }).unwrap();
    assert!(machine.family(keys::PROTECTIONS).is_empty());
}

#[test]
fn a_guard_fails_once_version_tags_or_acl_have_changed() {
    let changes: [fn(&mut Machine) -> bool; 4] = [
        |machine| machine.put("k", record("e", inline("x"))).is_ok(),
        |machine| machine.set_tags("k", None, tags(&[("a", "1")])).is_ok(),
        |machine| machine.set_acl(&Terms::default(), public()).is_ok(),
        |machine| machine.delete("k").is_ok(),
    ];
    let guarded = |guard| Terms { guard: Some(guard), ..Terms::default() };
    for change in changes {
        let mut machine = Machine::open_at(3);
        machine.put_with(&guarded(Guard::absent()), record("e", inline("x"))).unwrap();
        assert_eq!(machine.put_with(&guarded(Guard::absent()), record("e", inline("x"))), Err(Error::Changed));
        let seen = guarded(Guard::of(&machine.get("k").unwrap(), &Extra::default()));
        machine.set_acl(&seen, Acl::default()).unwrap();
        assert!(change(&mut machine));
        assert_eq!(machine.set_acl(&seen, public()), Err(Error::Changed));
    }
}

#[test]
fn terms_that_cannot_be_obeyed_are_refused() {
    let mut machine = Machine::open_at(2);
    let unknown = Error::Malformed("the command does not decode".into());
    assert_eq!(machine.put_with(&bringing(facts()), encrypted(1)), Err(unknown.clone()));
    assert_eq!(machine.protect(2, Protection::default()), Err(unknown));
    machine.rows.set_version(3);
    machine.create_upload("k", 1).unwrap();
    let abort = Command::AbortUpload { bucket: BUCKET, key: "k".into(), upload: UPLOAD };
    for terms in [bringing(facts()), Terms { guard: Some(Guard::absent()), ..Terms::default() }] {
        assert!(matches!(machine.apply_with::<()>(&terms, &abort), Err(Error::Malformed(_))));
    }
    assert_eq!(commands::encode(&Terms::default(), &abort), wire::encode(&abort));
}

#[test]
fn the_bytes_of_facts_terms_and_protection_never_change() {
    use super::golden::hex;
    let lock = Lock { retention: Some(Retention { mode: LockMode::Compliance, until_ms: 300 }), hold: Some(false) };
    let extra = Extra { lock, initiator: initiator(), salt: Some([7; 16]), ..facts() };
    let expected = format!("02 0102 01010100 0102{} 0101ac02 0100 010301610101680176 01{} 09", "00".repeat(64), "07".repeat(16));
    assert_eq!(hex(&prefixed::encode(&extra, &Revision(9))), expected.replace(' ', ""));
    let guard = Some(Guard::of(&Record { revision: Revision(9), ..encrypted(1) }, &Extra::default()));
    let terms = Terms { guard, time: Some(Time { cluster_ms: 5, clock_ms: 6 }), bypass: true, ..Terms::default() };
    assert_eq!(hex(&prefixed::encode(&terms, &())), "02 00000000000000 010109000000 010506 01 00".replace(' ', ""));
    let default = Some(DefaultRetention { mode: LockMode::Governance, period: Period::Years(7) });
    assert_eq!(hex(&wire::encode(&Protection { lock: Some(BucketLock { default }), must_encrypt: true })), "01010100010701");
    assert_eq!(hex(&keys::protection(BUCKET)), "6b0000000000000007");
}
