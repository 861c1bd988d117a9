//! [`RuledBuckets`]: buckets with all kinds of lifecycle rules. Writes are drawn before the run and enter their key's model once the
//! outcome is known. A key with an unknown outcome is ignored from then on. At the end, expired versions must be gone, and all others
//! intact with their tags.

use super::model::{Key, Object, Version, VersionStack, aborts};
use super::rules::{self, DAYS_SOON_MAX, FOLDERS, SIZES, TAGS};
use super::{LAG, insist, versioning};
use crate::judge::Judge;
use crate::violation::Violation;
use jepsen_like::s3::{Client, Content, Error, Request};
use protocol::Versioning;
use protocol::lifecycle::Rule;
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// With the versioning that each begins with; that of the last one is suspended on the way.
const BUCKETS: [(&str, Versioning); 3] =
    [("ruled", Versioning::Unversioned), ("ruled-versions", Versioning::Enabled), ("ruled-suspended", Versioning::Enabled)];
const KEYS_IN_FOLDER: usize = 2;
/// The key of a folder to which an upload is begun, and never ended.
const UPLOADED: &str = "uploaded";
/// Few, as the ways in which a key may stand are many times more.
const STEPS_OF_KEY_MAX: usize = 4;
/// Longest wait for one reply. After it the outcome is unknown.
const PATIENCE: Duration = Duration::from_secs(10);
/// Rules that come soon take a current object, then its version, then its marker, each after its days and up to the end of one.
const DAYS: u32 = 3 * (DAYS_SOON_MAX + 2);
/// By then what a rule takes first would be gone, also if it should not be.
const DAYS_LEAST: u32 = DAYS_SOON_MAX + 1;
/// Ways of a key that a violation names.
const WAYS_TOLD: usize = 4;

type Tags = Vec<(String, String)>;

/// What is done at one time.
#[derive(Clone)]
enum Step {
    /// To a key of a bucket.
    Key(usize, String, Act),
    /// An upload to a key of a bucket is begun.
    Upload(usize, String),
    /// Other rules, or none any more.
    Rules(usize, Vec<Rule>),
    Suspend(usize),
}

#[derive(Clone)]
enum Act {
    Put(u64, Tags),
    Delete,
    Tag(Tags),
}

#[derive(Clone)]
struct Bucket {
    name: &'static str,
    versioning: Versioning,
    rules: Vec<Rule>,
    /// Those of which every outcome is known.
    keys: BTreeMap<String, Key>,
    uploads: Vec<Upload>,
}

#[derive(Clone)]
struct Upload {
    key: String,
    id: String,
    /// Rules that stood at some time take it soon.
    may_be_gone: bool,
}

/// The buckets, and what is done in them.
#[derive(Clone)]
pub(super) struct RuledBuckets {
    steps: Vec<Step>,
    /// Those that were taken, and when.
    taken: Vec<(Range<Instant>, Step)>,
    buckets: Vec<Bucket>,
    /// Writes by the ETags of their contents.
    written: BTreeMap<String, (u64, Content)>,
}

/// What a listing shows of a key, the oldest version first, each with its id.
type ListedVersions = BTreeMap<String, Vec<(Version, String)>>;

impl RuledBuckets {
    pub(super) fn draw(seed: u64) -> RuledBuckets {
        let stream = |purpose| stream_for(seed, purpose, 0, 0);
        let (mut of_rules, mut of_steps) = (stream("lifecycle rules"), stream("lifecycle steps"));
        let keys = || FOLDERS.iter().flat_map(|folder| (0..KEYS_IN_FOLDER).map(move |number| format!("{folder}{number}")));
        let bucket = |(name, versioning)| Bucket {
            name,
            versioning,
            rules: rules::draw(&mut of_rules),
            keys: keys().map(|key| (key.clone(), Key::new(&key))).collect(),
            uploads: Vec::new(),
        };
        let buckets: Vec<Bucket> = BUCKETS.into_iter().map(bucket).collect();
        let mut places: Vec<(usize, String)> = Vec::new();
        for place in (0..buckets.len()).flat_map(|bucket| keys().map(move |key| (bucket, key))) {
            places.extend(std::iter::repeat_n(place, of_steps.random_range(1..=STEPS_OF_KEY_MAX)));
        }
        places.shuffle(&mut of_steps);
        let mut steps: Vec<Step> = places.into_iter().map(|(bucket, key)| Step::Key(bucket, key, act(&mut of_steps))).collect();
        steps.insert(of_steps.random_range(steps.len() / 4..steps.len()), Step::Suspend(buckets.len() - 1));
        for (bucket, folder) in (0..buckets.len()).flat_map(|bucket| FOLDERS.iter().map(move |folder| (bucket, folder))) {
            steps.insert(of_steps.random_range(0..=steps.len()), Step::Upload(bucket, format!("{folder}{UPLOADED}")));
        }
        if of_rules.random() {
            for bucket in 0..buckets.len() {
                let rules = if of_rules.random_bool(0.2) { Vec::new() } else { rules::draw(&mut of_rules) };
                steps.insert(of_rules.random_range(steps.len() / 4..steps.len()), Step::Rules(bucket, rules));
            }
        }
        RuledBuckets { steps, taken: Vec::new(), buckets, written: BTreeMap::new() }
    }

    /// Make the buckets, with their rules.
    pub(super) async fn begin(&self, clients: &[Client], deadline: Instant) -> Result<(), Error> {
        for bucket in &self.buckets {
            insist(clients, &Request::bucket("PUT", bucket.name), deadline).await?;
            if bucket.versioning == Versioning::Enabled {
                insist(clients, &versioning(bucket.name, "Enabled"), deadline).await?;
            }
            insist(clients, &lifecycle(bucket.name, &bucket.rules), deadline).await?;
        }
        Ok(())
    }

    /// All steps, one after another, spread until `until`.
    pub(super) async fn work(&mut self, clients: &[Client], until: Instant) {
        let steps = std::mem::take(&mut self.steps);
        let pause = until.saturating_duration_since(time::now()) / u32::try_from(steps.len()).expect("they are few");
        let clients: Vec<Client> = clients.iter().map(|client| client.with_timeout(PATIENCE)).collect();
        for (number, step) in (0_u64..).zip(steps) {
            time::sleep(pause).await;
            if time::now() >= until {
                return;
            }
            let client = &clients[usize::try_from(number).unwrap_or(0) % clients.len()];
            let begun = time::now();
            match step.clone() {
                Step::Key(bucket, key, act) => self.act(client, number, bucket, &key, act).await,
                Step::Upload(bucket, key) => {
                    let bucket = &mut self.buckets[bucket];
                    let begun = client.create_upload(bucket.name, &key).await;
                    bucket.uploads.extend(begun.map(|id| Upload { key, id, may_be_gone: false }));
                }
                Step::Rules(bucket, rules) => {
                    let bucket = &mut self.buckets[bucket];
                    let set = insist(&clients, &lifecycle(bucket.name, &rules), until + LAG).await;
                    bucket.settle(set.is_ok(), |bucket| bucket.rules = rules);
                }
                Step::Suspend(bucket) => {
                    let bucket = &mut self.buckets[bucket];
                    let set = insist(&clients, &versioning(bucket.name, "Suspended"), until + LAG).await;
                    bucket.settle(set.is_ok(), |bucket| bucket.versioning = Versioning::Suspended);
                }
            }
            self.taken.push((begun..time::now(), step));
        }
    }

    /// The steps that a metadata restore may have undone count as of unknown outcome.
    pub(super) fn forget(&mut self, judge: &Judge) {
        for (when, step) in self.taken.iter().filter(|(when, _)| judge.is_setting_undone(when)) {
            match step {
                Step::Key(..) | Step::Upload(..) if !judge.is_undone(when) => {}
                Step::Key(bucket, key, _) => _ = self.buckets[*bucket].keys.remove(key),
                Step::Upload(bucket, key) => self.buckets[*bucket].uploads.retain(|upload| upload.key != *key),
                Step::Rules(bucket, _) | Step::Suspend(bucket) => self.buckets[*bucket].settle(false, |_| ()),
            }
        }
    }

    async fn act(&mut self, client: &Client, number: u64, bucket: usize, name: &str, act: Act) {
        let RuledBuckets { buckets, written, .. } = self;
        let Bucket { name: bucket, versioning, rules, keys, .. } = &mut buckets[bucket];
        let (bucket, Some(mut key)): (&str, _) = (bucket, keys.remove(name)) else { return };
        let request = |method| Request::object(method, bucket, name);
        let outcome = match act {
            Act::Put(bytes, tags) => {
                let content = Content::repeating(number, bytes);
                let header: Vec<String> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
                let mut put = request("PUT").source(content);
                if !tags.is_empty() {
                    put = put.header("x-amz-tagging", header.join("&"));
                }
                client.put_with(put).await.map(|told| {
                    written.insert(bare(&told.etag), (number, content));
                    key.pass(rules, *versioning);
                    key.put(*versioning, number, Object { bytes, tags });
                })
            }
            Act::Delete => client.delete(bucket, name).await.map(|()| {
                key.pass(rules, *versioning);
                key.delete(*versioning);
            }),
            Act::Tag(tags) => {
                let found = match client.call_whole(&request("PUT").query("tagging", "").source(tagging(&tags))).await {
                    Ok(_) => Ok(true),
                    Err(error) if matches!(error.status(), Some(404 | 405)) => Ok(false),
                    Err(error) => Err(error),
                };
                found.map(|found| {
                    key.pass(rules, *versioning);
                    key.tag(tags, found);
                })
            }
        };
        if outcome.err().is_none_or(|error| error.is_certainly_not_done()) {
            keys.insert(name.to_owned(), key);
        }
    }

    /// No client writes any more: what is wrong with what goes and what stays.
    pub(super) async fn end(&mut self, clients: &[Client], day: Duration) -> Vec<Violation> {
        for bucket in &mut self.buckets {
            bucket.pass();
        }
        let (least, deadline) = (time::now() + day * DAYS_LEAST + LAG, time::now() + day * DAYS + LAG * 3);
        for turn in 0.. {
            let client = &clients[turn % clients.len()];
            let mut late = Vec::new();
            for bucket in &self.buckets {
                match self.look(client, bucket).await {
                    Ok((wrong, _)) if !wrong.is_empty() => return wrong,
                    Ok((_, left)) => late.extend(left),
                    Err(error) => late.push(format!("{} cannot be listed: {error}", bucket.name)),
                }
            }
            if time::now() >= least && (late.is_empty() || time::now() >= deadline) {
                if late.is_empty() {
                    break;
                }
                return late.into_iter().map(|text| Violation::new("expires-in-the-end", text)).collect();
            }
            time::sleep(day / 4).await;
        }
        let mut found = Vec::new();
        for bucket in &self.buckets {
            found.extend(self.read(clients, bucket).await);
        }
        found.into_iter().map(|text| Violation::new("stays-as-written", text)).collect()
    }

    async fn look(&self, client: &Client, bucket: &Bucket) -> Result<(Vec<Violation>, Vec<String>), Error> {
        let listed = self.list(client, bucket.name).await?;
        let rows = client.list_uploads(bucket.name, "").await?;
        let uploads = rows.iter().map(|(_, id)| id.as_str()).collect();
        Ok(bucket.judge(&listed, &uploads))
    }

    async fn list(&self, client: &Client, bucket: &str) -> Result<ListedVersions, Error> {
        let rows = client.list_versions(bucket).await?;
        let mut listed = ListedVersions::new();
        // The newest first.
        for row in rows.iter().rev() {
            let object = match row.name.as_str() {
                // One that no client wrote has a number that no write has.
                "Version" => Some(self.written.get(&bare(row.text_of("ETag"))).map_or(u64::MAX, |(number, _)| *number)),
                "DeleteMarker" => None,
                _ => continue,
            };
            let id = row.text_of("VersionId").to_owned();
            listed.entry(row.text_of("Key").to_owned()).or_default().push((Version { object, null: id == "null" }, id));
        }
        Ok(listed)
    }

    /// Every version that stays, read by its id, and every key: what is wrong with them.
    async fn read(&self, clients: &[Client], bucket: &Bucket) -> Vec<String> {
        let mut found = Vec::new();
        let listed = match self.list(&clients[0], bucket.name).await {
            Ok(listed) => listed,
            Err(error) => return vec![format!("{} cannot be listed: {error}", bucket.name)],
        };
        for (turn, key) in bucket.keys.values().enumerate() {
            let client = &clients[turn % clients.len()];
            let versions = listed.get(key.name()).map_or(&[][..], Vec::as_slice);
            let is_object = versions.last().is_some_and(|(version, _)| version.object.is_some());
            let head = client.head(bucket.name, key.name()).await;
            if head.is_ok() != is_object || head.as_ref().is_err_and(|error| error.status() != Some(404)) {
                let said = head.map_or_else(|error| error.to_string(), |_| "an object".to_owned());
                found.push(format!("HEAD of {} of {} says {said}", key.name(), bucket.name));
            }
            for (number, id) in versions.iter().filter_map(|(version, id)| Some((version.object?, id))) {
                if let Err(reason) = self.read_version(client, bucket.name, key, number, id).await {
                    found.push(format!("object {number} of {} of {}: {reason}", key.name(), bucket.name));
                }
            }
        }
        found
    }

    async fn read_version(&self, client: &Client, bucket: &str, key: &Key, number: u64, id: &str) -> Result<(), String> {
        let say = |error: Error| error.to_string();
        let object = key.object(number).ok_or("it was written to another key")?;
        let (_, content) = self.written.values().find(|(other, _)| *other == number).ok_or("nobody wrote it")?;
        let request = Request::object("GET", bucket, key.name()).uncached().query("versionId", id);
        client.call(&request).await.map_err(say)?.verify(*content).await.map_err(say)?;
        let root = client.call(&request.query("tagging", "")).await.map_err(say)?.xml().await.map_err(say)?;
        let rows = root.all("TagSet").flat_map(|set| set.all("Tag"));
        let mut tags: Tags = rows.map(|tag| (tag.text_of("Key").to_owned(), tag.text_of("Value").to_owned())).collect();
        tags.sort();
        if tags == object.tags { Ok(()) } else { Err(format!("its tags are {}, not {}", listing(&tags), listing(&object.tags))) }
    }

    /// Keys that could be judged, and those that could not.
    pub(super) fn tally(&self) -> [(String, usize); 2] {
        let judged = self.buckets.iter().map(|bucket| bucket.keys.len()).sum();
        let all = self.buckets.len() * FOLDERS.len() * KEYS_IN_FOLDER;
        [("keys under rules".to_owned(), judged), ("keys under rules of unknown outcome".to_owned(), all - judged)]
    }
}

impl Bucket {
    /// Time goes by until something of the bucket is set, and it is known when `change` holds, or not.
    fn settle(&mut self, known: bool, change: impl FnOnce(&mut Bucket)) {
        self.pass();
        change(self);
        if !known {
            self.keys.clear();
            self.uploads.clear();
        }
    }

    /// What is gone that no rule takes, and what is there yet that some rule must take, by the listings of versions and of uploads.
    fn judge(&self, listed: &ListedVersions, uploads: &BTreeSet<&str>) -> (Vec<Violation>, Vec<String>) {
        let (mut wrong, mut late) = (Vec::new(), Vec::new());
        for key in self.keys.values() {
            let standing: VersionStack = listed.get(key.name()).into_iter().flatten().map(|(version, _)| *version).collect();
            let (ways, ends) = key.ends(&self.rules, self.versioning);
            let text = |may: &BTreeSet<VersionStack>| {
                let may: Vec<String> = may.iter().take(WAYS_TOLD).map(|way| words(key, way)).collect();
                format!("{} of {} is {}, and by its rules may be {}", key.name(), self.name, words(key, &standing), may.join(", or "))
            };
            if !ways.contains(&standing) {
                wrong.push(Violation::new("nothing-else-expires", text(ways)));
            } else if !ends.contains(&standing) {
                late.push(text(&ends));
            }
        }
        for Upload { key, id, may_be_gone } in &self.uploads {
            let (stands, goes) = (uploads.contains(id.as_str()), aborts(&self.rules, key));
            if stands && goes {
                late.push(format!("an upload of {key} to {} is there yet", self.name));
            } else if !stands && !goes && !may_be_gone {
                let text = format!("an upload of {key} to {} is gone, and no rule takes it", self.name);
                wrong.push(Violation::new("nothing-else-expires", text));
            }
        }
        (wrong, late)
    }

    fn pass(&mut self) {
        for key in self.keys.values_mut() {
            key.pass(&self.rules, self.versioning);
        }
        for upload in &mut self.uploads {
            upload.may_be_gone |= aborts(&self.rules, &upload.key);
        }
    }
}

fn act(random: &mut ChaCha12Rng) -> Act {
    match random.random_range(0..20) {
        0..12 => {
            let near = SIZES[random.random_range(0..SIZES.len())];
            let bytes = [near - 1, near, near + 1, near / 2, near * 3][random.random_range(0..5)];
            Act::Put(bytes, tags(random))
        }
        12..15 => Act::Delete,
        _ => Act::Tag(tags(random)),
    }
}

/// Each key once, sorted.
fn tags(random: &mut ChaCha12Rng) -> Tags {
    let own = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let class = random.random_bool(0.7).then(|| own(TAGS[random.random_range(0..2)]));
    class.into_iter().chain(random.random_bool(0.4).then(|| own(TAGS[2]))).collect()
}

fn tagging(tags: &[(String, String)]) -> String {
    let tag = |(key, value): &(String, String)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
    format!("<Tagging><TagSet>{}</TagSet></Tagging>", tags.iter().map(tag).collect::<String>())
}

/// The request that gives a bucket these rules.
fn lifecycle(bucket: &str, rules: &[Rule]) -> Request {
    let request = |method| Request::bucket(method, bucket).query("lifecycle", "");
    if rules.is_empty() { request("DELETE") } else { request("PUT").source(rules::document(rules)) }
}

/// An ETag without its quotes.
fn bare(etag: &str) -> String {
    etag.trim_matches('"').to_owned()
}

/// How a key stands, for people: the oldest version first.
fn words(key: &Key, standing: &[Version]) -> String {
    let version = |version: &Version| match version.object.map(|number| (number, key.object(number))) {
        None => "a marker".to_owned(),
        Some((number, None)) => format!("a strange object ({number})"),
        Some((number, Some(object))) => format!("object {number} ({} bytes, {})", object.bytes, listing(&object.tags)),
    };
    if standing.is_empty() { "gone".to_owned() } else { standing.iter().map(version).collect::<Vec<_>>().join(" + ") }
}

fn listing(tags: &[(String, String)]) -> String {
    let tags: Vec<String> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if tags.is_empty() { "no tags".to_owned() } else { tags.join(" ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::lifecycle::{Expiration, Filter};

    #[test]
    fn what_is_gone_without_a_rule_and_what_stays_against_one_is_found() {
        let filter = Filter { prefix: Some("tmp/".to_owned()), ..Filter::default() };
        let expiration = Some(Expiration::Days(1));
        let rules = vec![Rule { enabled: true, filter, expiration, abort_days: Some(1), ..Rule::default() }];
        let (mut keys, mut uploads) = (BTreeMap::new(), Vec::new());
        for (number, name) in (0..).zip(["logs/0", "tmp/0"]) {
            let mut key = Key::new(name);
            key.put(Versioning::Unversioned, number, Object { bytes: 10, tags: Vec::new() });
            keys.insert(name.to_owned(), key);
            uploads.push(Upload { key: name.to_owned(), id: name.to_owned(), may_be_gone: false });
        }
        let mut bucket = Bucket { name: "ruled", versioning: Versioning::Unversioned, rules, keys, uploads };
        bucket.pass();
        let judge = |names: &[&str]| {
            let number = |name: &str| if name == "logs/0" { 0 } else { 1 };
            let version = |name: &str| vec![(Version { object: Some(number(name)), null: true }, "null".to_owned())];
            let listed = names.iter().map(|name| ((*name).to_owned(), version(name))).collect();
            let (wrong, late) = bucket.judge(&listed, &names.iter().copied().collect());
            (wrong.len(), late.len())
        };
        assert_eq!((judge(&["logs/0"]), judge(&["logs/0", "tmp/0"]), judge(&[])), ((0, 0), (0, 2), (2, 0)));
    }

    #[test]
    fn a_seed_draws_the_same_and_few_steps_for_each_key() {
        let places = |seed| -> Vec<(usize, String)> {
            let steps = RuledBuckets::draw(seed).steps.into_iter();
            steps.filter_map(|step| if let Step::Key(bucket, key, _) = step { Some((bucket, key)) } else { None }).collect()
        };
        assert_eq!(places(7), places(7));
        let most = |seed| {
            let mut counts: BTreeMap<(usize, String), usize> = BTreeMap::new();
            places(seed).into_iter().for_each(|place| *counts.entry(place).or_default() += 1);
            counts.into_values().max()
        };
        assert!((0..20).all(|seed| most(seed) <= Some(STEPS_OF_KEY_MAX)));
    }
}
