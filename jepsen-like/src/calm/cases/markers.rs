//! A bucket with more delete markers than a page holds, and more hidden keys than a partition skips for one query.

use std::time::Duration;

use super::super::ask::Calm;
use super::case::{KEY, Place, good};
use super::pages::{FOLDER, Kind, Line, Listing, version};

/// Each has two markers. A partition gives up after 256 such keys.
const HIDDEN: usize = 560;
/// With more, no partition would hold enough of them.
const PARTITIONS_MAX: u16 = 2;
/// For one DeleteObjects of all hidden keys.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn work(calm: &mut Calm) {
    if calm.site.partitions.is_none_or(|partitions| partitions > PARTITIONS_MAX) {
        return;
    }
    let place = Place::new(calm, "markers").await;
    calm.set_versioning(&place.name, "Enabled").await;
    let hidden: Vec<String> = (0..HIDDEN).map(|number| format!("h/{number:03}/x")).collect();
    let entries: String = hidden.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
    let mut versions: Vec<Line> = Vec::new();
    for is_latest in [false, true] {
        let root = calm.case(good(place.delete(&entries).timeout(TIMEOUT)).text("Error/Code", "")).await.xml();
        let rows =
            root.all("Deleted").map(|row| (row.text_of("Key").to_owned(), version(row.text_of("DeleteMarkerVersionId"), true, is_latest)));
        versions.splice(0..0, rows);
    }
    versions.sort_by(|(one, _), (other, _)| one.cmp(other));
    let listing = |kind: Kind, prefix: &str, delimiter: &str, max: usize| Listing {
        kind,
        prefix: prefix.to_owned(),
        delimiter: delimiter.to_owned(),
        after: String::new(),
        max,
    };
    listing(Kind::Versions, "h/", "", 1001).follow(calm, &place, versions).await;
    let folders = hidden.iter().map(|key| (key.replace('x', ""), FOLDER.to_owned())).collect();
    listing(Kind::Versions, "h/", "/", 1000).follow(calm, &place, folders).await;
    listing(Kind::Second, "", "/", 1000).follow(calm, &place, vec![(KEY.to_owned(), String::new())]).await;
    // Objects among the last hidden keys, where each partition has given up once.
    let mut shown: Vec<Line> = (HIDDEN - 60..HIDDEN).step_by(4).map(|number| (format!("h/{number:03}/y"), String::new())).collect();
    for (key, _) in &shown {
        calm.case(good(place.put(key, ""))).await;
    }
    shown.push((KEY.to_owned(), String::new()));
    listing(Kind::First, "", "", 1000).follow(calm, &place, shown.clone()).await;
    listing(Kind::Second, "", "", 3).follow(calm, &place, shown).await;
    listing(Kind::First, "", "/", 1)
        .follow(calm, &place, vec![("h/".to_owned(), FOLDER.to_owned()), (KEY.to_owned(), String::new())])
        .await;
}
