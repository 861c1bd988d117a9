//! The steps of a property: a workload of `jepsen-like`, without the requests whose answers S3 leaves open.

use std::collections::BTreeSet;
use std::time::Duration;

use jepsen_like::scenario::Scenario;
use jepsen_like::workload::{self, KeyAddress, Naming, PlannedAction, PlannedList, RangeStart, Step, UploadName, VersionAction, key_name};

use super::property::Property;

/// A step's number chooses how its body is signed, and its content type. Multiples of this have a plain signed body and no type.
const PLAIN: u32 = 20;
/// Key names repeat their folders with this period. The first is at the top level, and the next two are in `a/` and `a/b/`.
const FOLDERS: u32 = 8;
const VERSIONED_KEYS: u32 = 3;

/// Draws the steps of all clients, for the bucket of workload number `workload`. No request is retried.
pub(super) fn draw(property: Property, seed: u64, length: Duration, workload: u32) -> Vec<Step> {
    let mut ended = BTreeSet::new();
    let portable = |(step, index): (Step, u32)| {
        let action = match property {
            Property::Durability => Some(PlannedAction::Put { at: KeyAddress(0, index * FOLDERS), bytes: 100 << (index % 12) }),
            Property::Listings | Property::Prefixes | Property::UnusualKeys => listing(property, step.action),
            Property::Multipart => multipart(step.client, step.action, &mut ended),
            Property::Versions | Property::DeleteMarkers => version(property, step.action),
            _ => object(property, step.action),
        }?;
        let number = if matches!(action, PlannedAction::CreateUpload(_)) { upload_number(step.number) } else { step.number * PLAIN };
        Some(Step { workload, number, tries: 1, action, ..step })
    };
    workload::draw(&scenario(property, length), seed).into_iter().zip(0..).filter_map(portable).collect()
}

/// The step that enables versioning.
pub(super) fn enable_versioning(workload: u32) -> Vec<Step> {
    vec![alone(workload, VersionAction::Set(true))]
}

/// Reads a versioned bucket at rest. Only buckets without delete markers are listed: a store may list markers apart from versions.
pub(super) fn read_versions(property: Property, workload: u32) -> Vec<Step> {
    let reads = (0..VERSIONED_KEYS).map(|key| VersionAction::Plain(Box::new(PlannedAction::Get(KeyAddress(0, key)))));
    let lists = (0..VERSIONED_KEYS).map(|key| VersionAction::List { prefix: key_name(key), keys_max: 1000 });
    reads.chain(lists.filter(|_| property == Property::Versions)).map(|action| alone(workload, action)).collect()
}

fn alone(workload: u32, action: VersionAction) -> Step {
    Step { workload, client: 0, number: 1, at_us: 0, endpoint: 0, tries: 1, action: PlannedAction::Version(action) }
}

fn scenario(property: Property, length: Duration) -> Scenario {
    let (kind, clients, keys, bytes, pause_ms) = match property {
        Property::Registers | Property::PutIfAbsent | Property::PutIfMatch => ("put-get-delete", 6, 2, "100..16KiB", 30),
        // About 200 objects at any length: all are read at the end.
        Property::Durability => ("put-get-delete", 3, 1, "100..200KiB", length.as_millis() / 25),
        // One size, so that no range lies behind the end: S3 does not promise a Content-Range with its 416.
        Property::Ranges => ("put-get-delete", 6, 2, "32KiB..32KiB", 30),
        Property::Listings | Property::Prefixes | Property::UnusualKeys => ("list", 4, 12, "100..1KiB", 60),
        Property::Copies => ("copy", 4, 3, "100..16KiB", 30),
        Property::Multipart => ("multipart", 3, 3, "100..16KiB", 150),
        Property::Versions | Property::DeleteMarkers => ("versions", 3, VERSIONED_KEYS, "100..4KiB", 80),
    };
    // Of the cluster only the number of nodes counts: steps are spread over that many endpoints.
    let text = format!(
        "# Claim: the store keeps the promises of S3.\ninvariants = [\"I1\", \"I3\"]\nruns_on = [\"processes\"]\n\
         [cluster]\nzones = 3\nnodes_per_zone = 4\ndrives_per_node = 1\nscheme = \"rs(4,2)\"\n\
         [[workload]]\nkind = \"{kind}\"\nclients = {clients}\nkeys = {keys}\nobject_bytes = \"{bytes}\"\n\
         pause = \"{pause_ms}ms\"\nuntil = \"{}ms\"\n",
        length.as_millis()
    );
    Scenario::parse("judge", &text).expect("valid for every length that --seconds allows")
}

fn object(property: Property, action: PlannedAction) -> Option<PlannedAction> {
    match action {
        PlannedAction::Put { .. } | PlannedAction::Get(_) | PlannedAction::Head(_) | PlannedAction::Delete(_) => Some(action),
        PlannedAction::DeleteIfMatches(at) => Some(PlannedAction::Delete(at)),
        PlannedAction::PutIfAbsent { at, bytes } | PlannedAction::PutIfMatches { at, bytes } => Some(match property {
            Property::PutIfAbsent => PlannedAction::PutIfAbsent { at, bytes },
            Property::PutIfMatch => PlannedAction::PutIfMatches { at, bytes },
            _ => PlannedAction::Get(at),
        }),
        PlannedAction::GetClosed { first: RangeStart::End, .. } => None,
        PlannedAction::GetClosed { .. } | PlannedAction::GetRange { .. } if property == Property::Ranges => Some(action),
        PlannedAction::Copy { from, to } if from != to => Some(action),
        _ => None,
    }
}

/// Only ListObjectsV2: the checker expects a V1 marker to be the last key, and a store may choose another.
fn listing(property: Property, action: PlannedAction) -> Option<PlannedAction> {
    let place = |KeyAddress(bucket, key)| match property {
        Property::Listings => KeyAddress(bucket, key * FOLDERS),
        Property::Prefixes => KeyAddress(bucket, key * FOLDERS + key % 3),
        _ => KeyAddress(bucket, key),
    };
    let is_usual = |text: &String| !text.contains("//") && text.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '/');
    Some(match action {
        PlannedAction::Put { at, bytes } => PlannedAction::Put { at: place(at), bytes },
        PlannedAction::Delete(at) => PlannedAction::Delete(place(at)),
        PlannedAction::List(list) => {
            let (prefix, delimiter, after) = match property {
                Property::Listings => (None, None, None),
                Property::Prefixes => {
                    (Some(list.prefix).filter(is_usual), Some(list.delimiter).filter(|text| text == "/"), list.after.filter(is_usual))
                }
                _ => (Some(list.prefix), Some(list.delimiter), list.after),
            };
            let (prefix, delimiter) = (prefix.unwrap_or_default(), delimiter.unwrap_or_default());
            PlannedAction::List(PlannedList { first_version: false, prefix, delimiter, after, ..list })
        }
        _ => return None,
    })
}

/// Each key has one writer, because S3 may order an upload by its start. Each upload ends once; `ended` has those that did.
fn multipart(client: u32, mut action: PlannedAction, ended: &mut BTreeSet<(u32, u32)>) -> Option<PlannedAction> {
    match &mut action {
        PlannedAction::Get(_) | PlannedAction::Head(_) => {}
        PlannedAction::CreateUpload(at) | PlannedAction::Put { at, .. } | PlannedAction::Delete(at) => at.1 = client,
        PlannedAction::UploadPart { upload: UploadName::Own(number), .. }
        | PlannedAction::ListParts { upload: UploadName::Own(number), .. } => {
            *number = upload_number(*number);
        }
        PlannedAction::Complete { upload: UploadName::Own(number), naming: Naming::All }
        | PlannedAction::Abort { upload: UploadName::Own(number) } => {
            if !ended.insert((client, *number)) {
                return None;
            }
            *number = upload_number(*number);
        }
        _ => return None,
    }
    Some(action)
}

/// An upload with an odd number is completed without a condition.
fn upload_number(drawn: u32) -> u32 {
    drawn * PLAIN + 1
}

/// Versioning is never switched during the workload, because S3 takes its time to apply that.
fn version(property: Property, action: PlannedAction) -> Option<PlannedAction> {
    let is_kept = match &action {
        PlannedAction::Version(VersionAction::Get(..) | VersionAction::Delete(..)) => true,
        PlannedAction::Version(VersionAction::Plain(plain)) => match **plain {
            PlannedAction::Put { .. } | PlannedAction::Get(_) | PlannedAction::Head(_) => true,
            PlannedAction::Delete(_) => property == Property::DeleteMarkers,
            _ => false,
        },
        _ => false,
    };
    is_kept.then_some(action)
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn every_property_draws_its_own_requests_at_every_length() {
        let own = [
            (Property::PutIfAbsent, "PutIfAbsent"),
            (Property::PutIfMatch, "IfMatches"),
            (Property::Copies, "Copy"),
            (Property::Multipart, "Upload"),
        ];
        for &property in Property::value_variants() {
            scenario(property, Duration::from_secs(120));
            let steps = format!("{:?}", draw(property, 1, Duration::from_secs(1), 7));
            for (owner, request) in own {
                assert_eq!(steps.contains(request), property == owner, "{request} in {property}");
            }
        }
    }

    #[test]
    fn only_one_property_lists_unusual_keys() {
        for (property, letters) in [(Property::Listings, "0123456789"), (Property::Prefixes, "0123456789ab/")] {
            for step in draw(property, 1, Duration::from_secs(2), 7) {
                let PlannedAction::Put { at, .. } = step.action else { continue };
                let key = key_name(at.1);
                assert!(key.chars().all(|letter| letters.contains(letter)) && !key.contains("//"), "{key} in {property}");
            }
        }
    }
}
