//! Drawn requests of drawn callers, under drawn policies, ACLs, ownership and public access blocks. [`model`] predicts each verdict.
//! The permissions change once, so that objects meet other settings than those under which they were written.

mod model;
mod world;

pub use model::matches;

use super::asker::{Answer, Asker, DENIED, DONE, OK, Outcome, Signer};
use super::tenant::tagging;
use jepsen_like::s3::{Checksum, Request, complete_upload};
use model::{Caller, EXISTING_TAG, HOME, Object, Question, REQUEST_TAG, Values};
use world::{KEYS, REFERER, StatedAcl, TEAMS, World, document, draw_acl};

const ROUNDS: usize = 2;
const REQUESTS: usize = 45;
/// Reads at the end, whose answers must last.
const LASTING: usize = 8;

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let mut world = World::create(asker).await?;
    for _ in 0..ROUNDS {
        world.change(asker).await?;
        for _ in 0..REQUESTS {
            let kind = asker.draws.one_of(20);
            let mut turn = Turn::draw(asker, &mut world, false);
            match kind {
                0..=4 => turn.read().await,
                5..=7 => turn.read_bucket().await,
                8..=12 => turn.put().await,
                13 | 14 => turn.change().await,
                15 | 16 => turn.copy().await,
                17 => turn.delete().await,
                _ => turn.upload().await,
            }
        }
    }
    for number in 0..LASTING {
        let mut turn = Turn::draw(asker, &mut world, true);
        if number % 3 == 0 { turn.read_bucket().await } else { turn.read().await }
    }
    Some(())
}

/// One caller's request for one key.
struct Turn<'a> {
    asker: &'a mut Asker,
    world: &'a mut World,
    signer: Signer,
    caller: Caller,
    key: &'static str,
    /// Whether it names the null version, where it can.
    is_named: bool,
    values: Values,
    lasts: bool,
}

impl<'a> Turn<'a> {
    fn draw(asker: &'a mut Asker, world: &'a mut World, lasts: bool) -> Turn<'a> {
        let ((signer, caller), key, is_named) = (asker.one(&world.callers), asker.one(&KEYS), asker.draws.once_in(4));
        let values = asker.draws.once_in(2).then(|| ("aws:Referer", REFERER.to_owned())).into_iter().collect();
        Turn { asker, world, signer, caller, key, is_named, values, lasts }
    }

    async fn read(&mut self) {
        let (request, object) = (self.of_version("GET"), self.world.objects.get(self.key).cloned());
        match self.asker.draws.one_of(6) {
            0 => {
                let refusals = self.refusals(self.key, &["GetObjectAcl"]);
                let answer = self.send(request.query("acl", ""), refusals, OK).await;
                if let Some(object) = object.filter(|_| answer.is(OK)) {
                    self.world.shows_acl(self.asker, &answer, object.owner, &object.grants);
                }
            }
            1 => {
                let answer = self.send(request.query("tagging", ""), self.refusals(self.key, &["GetObjectTagging"]), OK).await;
                if let Some(object) = object.filter(|_| answer.is(OK)) {
                    self.asker.same(&answer, "the tag", answer.text(&["TagSet", "Tag", "Value"]), object.team.unwrap_or_default());
                }
            }
            2 => {
                let request = request.query("attributes", "").header("x-amz-object-attributes", "ETag");
                self.send(request, self.refusals(self.key, &["GetObject", "GetObjectAttributes"]), OK).await;
            }
            3 => {
                let refusals = self.refusals(self.key, &["GetObject"]);
                self.send(request.header("if-match", "\"other\""), refusals, (412, "PreconditionFailed")).await;
            }
            kind => {
                let request = if kind == 4 { request } else { self.of_version("HEAD") };
                let answer = self.send(request, self.refusals(self.key, &["GetObject"]), OK).await;
                let may_count = self.refusals(self.key, &["GetObjectTagging"]).is_empty();
                let is_counted = answer.is(OK) && may_count && object.is_some_and(|object| object.team.is_some());
                self.asker.same(&answer, "the count of tags", answer.header("x-amz-tagging-count"), if is_counted { "1" } else { "" });
            }
        }
    }

    async fn read_bucket(&mut self) {
        let (setting, action) = self.asker.one(&[
            ("list-type", "ListBucket"),
            ("list-type", "ListBucket"),
            ("versions", "ListBucketVersions"),
            ("uploads", "ListBucketMultipartUploads"),
            ("acl", "GetBucketAcl"),
            ("policy", "GetBucketPolicy"),
            ("policyStatus", "GetBucketPolicyStatus"),
            ("location", "GetBucketLocation"),
        ]);
        let mut request = match setting {
            "list-type" => self.world.home().bucket("GET").query(setting, "2").query("fetch-owner", "true"),
            _ => self.world.home().setting("GET", setting),
        };
        let prefix = if action.starts_with("List") { self.asker.one(&["", "a/"]) } else { "" };
        if !prefix.is_empty() {
            request = request.query("prefix", prefix);
            self.values.insert("s3:prefix", prefix.to_owned());
        }
        let outcome = match setting {
            "policy" if self.caller.account != Some(HOME) => (405, "MethodNotAllowed"),
            "policy" | "policyStatus" if self.world.bucket.policy.is_empty() => (404, "NoSuchBucketPolicy"),
            _ => OK,
        };
        let allowed = self.world.bucket.allows(Question { key: None, ..self.question(action) });
        let answer = self.send(request, denied_unless(allowed), outcome).await;
        let (world, bucket) = (&*self.world, &self.world.bucket);
        match setting {
            _ if !answer.is(OK) => {}
            "acl" => world.shows_acl(self.asker, &answer, HOME, &bucket.grants),
            "policy" => self.asker.same(&answer, "the policy", &answer.body, &document(&bucket.policy)),
            "policyStatus" => self.asker.same(&answer, "IsPublic", answer.text(&["IsPublic"]) == "true", model::is_public(&bucket.policy)),
            "list-type" | "versions" => {
                let rows = answer.xml.all("Contents").chain(answer.xml.all("Version"));
                let shown = rows.map(|row| (row.text_of("Key"), row.child("Owner").map_or("", |owner| owner.text_of("ID"))));
                let is_anonymous = self.caller.account.is_none();
                let owner = |object: &Object| {
                    if is_anonymous { "" } else { world.owners[if bucket.acls_count() { object.owner } else { HOME }].0.as_str() }
                };
                let listed = world.objects.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(key, object)| (*key, owner(object)));
                self.asker.same(&answer, "the list of keys and owners", shown.collect::<Vec<_>>(), listed.collect());
            }
            _ => {}
        }
    }

    async fn put(&mut self) {
        let team = self.draw_team();
        let (request, made) = self.furnish(self.world.home().object("PUT", self.key).source("content"), team, true);
        if self.send(request, made.as_ref().err().copied().into_iter().collect(), OK).await.is(OK) {
            self.world.objects.extend(made.map(|object| (self.key, object)));
        }
    }

    async fn copy(&mut self) {
        let source = self.asker.one(&KEYS.into_iter().filter(|key| *key != self.key).collect::<Vec<_>>());
        let named = format!("{}/{source}{}", self.world.home().name, if self.is_named { "?versionId=null" } else { "" });
        let mut request = self.world.home().object("PUT", self.key).header("x-amz-copy-source", named);
        let (replaces, mut team) = (self.asker.draws.once_in(3), self.world.objects.get(source).and_then(|object| object.team));
        let needed: &[&str] = if team.is_some() && !replaces { &["GetObject", "GetObjectTagging"] } else { &["GetObject"] };
        if replaces {
            (request, team) = (request.header("x-amz-tagging-directive", "REPLACE"), self.draw_team());
        }
        let (request, made) = self.furnish(request, team, replaces);
        // The source is read before the tags of the copy are known.
        self.values.remove(REQUEST_TAG);
        let mut refusals = self.refusals(source, needed);
        refusals.extend(made.as_ref().err());
        // Without a source the tags stay unknown, and with them a verdict that depends on them.
        refusals.extend((!self.world.objects.contains_key(source) && replaces).then_some(DENIED));
        // Whether a writer by the bucket's ACL may give an ACL or tags is first judged before the tags are known.
        if refusals.is_empty() && team.is_some() && self.world.bucket.acls_count() && self.has_condition_on(REQUEST_TAG) {
            refusals = vec![OK, DENIED];
        }
        // Tags may be judged after the ACL.
        refusals.extend((made.is_err() && !self.world.bucket.acls_count()).then_some((400, "AccessControlListNotSupported")));
        if self.send(request, refusals, OK).await.is(OK) {
            self.world.objects.extend(made.map(|object| (self.key, object)));
        }
    }

    /// Replace the ACL or the tags.
    async fn change(&mut self) {
        let (request, before) = (self.of_version("PUT"), self.world.objects.get(self.key).cloned());
        let mut after = before.clone().unwrap_or(Object { owner: HOME, grants: Vec::new(), team: None });
        let answer = if self.asker.draws.once_in(2) {
            let stated = self.draw_acl();
            after.owner = if self.world.bucket.acls_count() { after.owner } else { HOME };
            let request = self.world.state(self.asker, request.query("acl", ""), &stated, Some(after.owner));
            let mut refusals = self.refusals(self.key, &["PutObjectAcl"]);
            match self.world.accept(&stated, after.owner, self.is_guest()) {
                Ok(grants) => after.grants = grants,
                Err(refusal) if refusals.is_empty() => refusals.push(refusal),
                Err(_) => {}
            }
            self.send(request, refusals, OK).await
        } else if let Some(team) = self.draw_team() {
            after.team = Some(team);
            self.values.insert(REQUEST_TAG, team.to_owned());
            self.send(request.query("tagging", "").source(tagging("team", team)), self.refusals(self.key, &["PutObjectTagging"]), OK).await
        } else {
            after.team = None;
            self.send(self.of_version("DELETE").query("tagging", ""), self.refusals(self.key, &["DeleteObjectTagging"]), DONE).await
        };
        if answer.status < 300 {
            self.world.objects.insert(self.key, after);
        }
    }

    async fn delete(&mut self) {
        let action = self.action("DeleteObject");
        let may_go = |turn: &Turn<'_>, key: &str| {
            let (bucket, question) = (&turn.world.bucket, Question { key: Some(key), ..turn.question(&action) });
            // All objects here are unversioned.
            bucket.allows(question) && !bucket.keeps_unversioned(question)
        };
        if self.asker.draws.once_in(2) {
            if self.send(self.of_version("DELETE"), denied_unless(may_go(self, self.key)), DONE).await.is(DONE) {
                self.world.objects.remove(self.key);
            }
            return;
        }
        let (keys, version) = (self.asker.some(2, KEYS), if self.is_named { "<VersionId>null</VersionId>" } else { "" });
        let listed: Vec<String> = keys.iter().map(|key| format!("<Object><Key>{key}</Key>{version}</Object>")).collect();
        let body = format!("<Delete>{}</Delete>", listed.concat());
        let request = self.world.home().setting("POST", "delete").header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes()));
        let (gone, kept): (Vec<&str>, Vec<&str>) = keys.into_iter().partition(|key| may_go(self, key));
        let answer = self.send(request.source(body), denied_unless(self.caller.account.is_some() || !gone.is_empty()), OK).await;
        if answer.is(OK) {
            let refused = answer.xml.all("Error").filter(|error| error.text_of("Code") == "AccessDenied").map(|error| error.text_of("Key"));
            self.asker.same(&answer, "the list of refused keys", refused.collect(), kept);
            self.world.objects.retain(|key, _| !gone.contains(key));
        }
    }

    /// One caller begins an upload, and the same or another one goes on with it.
    async fn upload(&mut self) {
        let team = self.draw_team();
        let (request, made) = self.furnish(self.world.home().object("POST", self.key).query("uploads", ""), team, true);
        let begun = self.send(request, made.as_ref().err().copied().into_iter().collect(), OK).await;
        let (Ok(made), initiator) = (made, self.caller.names.first().cloned()) else { return };
        if self.asker.draws.once_in(2) {
            (self.signer, self.caller) = self.asker.one(&self.world.callers);
        }
        let (home, key) = (self.world.home().clone(), self.key);
        let of_upload = |method| home.object(method, key).query("uploadId", begun.text(&["UploadId"]));
        if self.asker.draws.once_in(2) {
            let refusals = denied_unless(self.world.bucket.allows(self.question("PutObject")));
            let part = self.send(of_upload("PUT").query("partNumber", "1").source("part"), refusals.clone(), OK).await;
            let etag = if part.is(OK) { part.header("etag").to_owned() } else { "0".repeat(32) };
            let complete = of_upload("POST").source(complete_upload(&[(1, etag)]));
            if self.send(complete, refusals, OK).await.is(OK) {
                self.world.objects.insert(key, made);
            }
            return;
        }
        self.values.retain(|key, _| *key == "aws:Referer");
        let is_initiator = initiator.is_some() && self.caller.names.first() == initiator.as_ref() && !self.caller.is_session;
        for (method, action, outcome) in [("GET", "ListMultipartUploadParts", OK), ("DELETE", "AbortMultipartUpload", DONE)] {
            let (bucket, question) = (&self.world.bucket, self.question(action));
            let allowed = bucket.allows(question) || (is_initiator && !bucket.denies(question));
            self.send(of_upload(method), denied_unless(allowed), outcome).await;
        }
    }

    /// Give a write a drawn ACL and the tag `team`, which it `states` or copies. Returns the object that it makes, or its refusal.
    fn furnish(&mut self, mut request: Request, team: Option<&'static str>, states: bool) -> (Request, Result<Object, Outcome>) {
        let stated = self.asker.draws.once_in(2).then(|| self.draw_acl());
        if let Some(stated) = &stated {
            request = self.world.state(self.asker, request, stated, None);
        }
        if let Some(team) = team {
            self.values.insert(REQUEST_TAG, team.to_owned());
            request.headers.extend(states.then(|| ("x-amz-tagging".to_owned(), format!("team={team}"))));
        }
        let by_guest = stated.is_some() && self.is_guest();
        let (bucket, stated) = (&self.world.bucket, stated.unwrap_or(StatedAcl::Canned("private")));
        let hands_over = matches!(stated, StatedAcl::Canned("bucket-owner-full-control"));
        let grants_to_home = matches!(&stated, StatedAcl::Listed(grants) if grants.iter().all(|grant| model::private(HOME).contains(grant)))
            && !bucket.denies(self.question("PutObjectAcl"));
        let allowed = bucket.allows(self.question("PutObject"))
            && (hands_over
                || grants_to_home
                || matches!(stated, StatedAcl::Canned("private"))
                || bucket.allows_on_new(self.question("PutObjectAcl")))
            && (team.is_none() || bucket.allows_on_new(self.question("PutObjectTagging")));
        let is_the_buckets = !bucket.acls_count() || (hands_over && bucket.ownership == Some("BucketOwnerPreferred"));
        let owner = self.caller.account.filter(|_| !is_the_buckets).unwrap_or(HOME);
        (
            request,
            if allowed { self.world.accept(&stated, owner, by_guest).map(|grants| Object { owner, grants, team }) } else { Err(DENIED) },
        )
    }

    fn is_guest(&self) -> bool {
        self.caller.account.is_some_and(|account| account != HOME)
    }

    fn draw_acl(&mut self) -> StatedAcl {
        let stated = draw_acl(self.asker);
        if let StatedAcl::Canned(name) = stated {
            self.values.insert("s3:x-amz-acl", name.to_owned());
        }
        stated
    }

    fn draw_team(&mut self) -> Option<&'static str> {
        self.asker.draws.once_in(2).then(|| self.asker.one(&TEAMS))
    }

    /// The refusals that a request with these actions on the version of `key` may get. None: it succeeds.
    fn refusals(&self, key: &str, actions: &[&str]) -> Vec<Outcome> {
        let (bucket, object) = (&self.world.bucket, self.world.objects.get(key));
        let allowed =
            actions.iter().all(|action| bucket.allows(Question { key: Some(key), object, ..self.question(&self.action(action)) }));
        if object.is_some() {
            return denied_unless(allowed);
        }
        let mut values = self.values.clone();
        values.insert("s3:prefix", key.to_owned());
        let missing = (404, if self.is_named { "NoSuchVersion" } else { "NoSuchKey" });
        match bucket.allows(Question { key: None, values: &values, ..self.question("ListBucket") }) {
            true if allowed => vec![missing],
            // The verdict may depend on the object that is not there.
            true if bucket.acls_count() || self.has_condition_on(EXISTING_TAG) => vec![missing, DENIED],
            _ => vec![DENIED],
        }
    }

    fn has_condition_on(&self, key: &str) -> bool {
        let statements = self.world.bucket.policy.iter().chain(&self.caller.policies).chain(self.caller.session_policy.iter().flatten());
        statements.flat_map(|statement| &statement.conditions).any(|(_, own, _)| *own == key)
    }

    fn question<'q>(&'q self, action: &'q str) -> Question<'q> {
        Question { caller: &self.caller, action, key: Some(self.key), object: None, values: &self.values }
    }

    fn action(&self, plain: &str) -> String {
        if self.is_named { plain.replace("Object", "ObjectVersion") } else { plain.to_owned() }
    }

    fn of_version(&self, method: &str) -> Request {
        let request = self.world.home().object(method, self.key);
        if self.is_named { request.query("versionId", "null") } else { request }
    }

    async fn send(&mut self, mut request: Request, refusals: Vec<Outcome>, success: Outcome) -> Answer {
        request.headers.extend(self.values.get("aws:Referer").map(|page| ("referer".to_owned(), page.clone())));
        let outcomes = if refusals.is_empty() { vec![success] } else { refusals };
        let answer = self.asker.ask(&self.signer, &request).await;
        if !outcomes.iter().any(|outcome| answer.is(*outcome)) {
            let (caller, bucket, objects) = (&self.caller, &self.world.bucket, &self.world.objects);
            self.asker.wrong(&answer, &format!("expected {outcomes:?} for {caller:?} in {bucket:?} with {objects:?}"));
        }
        if self.lasts {
            self.asker.lasts(&self.signer, request, &answer);
        }
        answer
    }
}

fn denied_unless(allowed: bool) -> Vec<Outcome> {
    if allowed { Vec::new() } else { vec![DENIED] }
}
