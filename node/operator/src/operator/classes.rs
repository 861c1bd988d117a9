//! Lists and defines storage classes.
//!
//! Always holds: a class becomes weaker only on request, judged against the version of the map that is changed.

use super::reshaping::{planned, refused};
use super::{Error, MapChange, Operator};
use control::live_map::survives_word;
use control::messages::relocation::Reencoding;
use control::policy::durability::{Domain, ToleratedLosses, durability, nines};
use control::{ClassDefinition, LiveMap, MapEdit};
use node_health::survival::traced_shared_disks;
use node_local::report;
use protocol::{ClassName, NodeId, Scheme};
use runtime::time::Instant;
use serde::Serialize;
use std::collections::BTreeMap;

type StoredBytes = BTreeMap<(ClassName, Scheme), u64>;

/// A class, and what its volumes survive once they are spread.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ListedClass {
    pub class: &'static str,
    /// The class whose volumes it shares, if it has none of its own.
    pub like: Option<&'static str>,
    pub scheme: String,
    /// `None` if it uses all drives.
    pub media: Option<String>,
    /// The promise: `zone`, `rack`, `node`, `drive` or `nothing`.
    pub survives: String,
    /// Bytes on the drives for each byte of a large object.
    pub cost: f64,
    /// Those that its shards survive. The metadata may survive fewer: see [`Survival`](node_health::survival::Survival).
    pub losses: ToleratedLosses,
    /// See [`nines`].
    pub nines: u32,
    /// Object bytes in its own volumes, including those that are deleted and not reclaimed yet.
    pub stored_bytes: u64,
}

/// What to change about a class. `None` keeps a value, which a class without volumes of its own has from STANDARD.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClassRequest {
    pub class: ClassName,
    pub scheme: Option<Scheme>,
    /// `Some(None)` promises nothing.
    pub survives: Option<Option<Domain>>,
    /// Empty for all drives.
    pub media: Option<String>,
    /// Share the volumes of STANDARD again. Excludes the three values above.
    pub like_standard: bool,
    /// Accept that objects become less safe.
    pub weaken: bool,
    /// Take waiting drives in, even if the loss of one machine or zone would then lose data. Only for STANDARD.
    pub best_effort: bool,
}

/// The result of [`Operator::set_class`].
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ClassChange {
    #[serde(flatten)]
    pub class: ListedClass,
    /// False if it was defined like this before.
    pub changed: bool,
    /// Of each metadata group.
    pub voters: u8,
    /// About so many object bytes are re-encoded. `None` if the class leaves the volumes of STANDARD, where its share is not counted.
    pub moving_bytes: Option<u64>,
    /// What they then take on the drives, less what they take now.
    pub added_bytes: Option<i64>,
}

impl Operator {
    /// All classes, STANDARD first. It reads all volumes.
    #[runtime::boxed]
    pub async fn classes(&self, deadline: Instant) -> Result<Vec<ListedClass>, Error> {
        let map = self.control.seeded_map(deadline).await?;
        let stored = self.control.stored_bytes(deadline).await?;
        Ok(ClassName::ALL.map(|name| listed(&map, name, &stored)).into())
    }

    /// Defines a class, unless this is a `dry_run`. New objects get the definition when it returns. Stored ones follow, as
    /// [`Operator::reencoding`] shows. Repeating it changes nothing. [`Error::Invalid`] says why it is refused.
    /// It also returns the map before and after.
    #[runtime::boxed]
    pub async fn set_class(&self, request: &ClassRequest, dry_run: bool, deadline: Instant) -> Result<(ClassChange, MapChange), Error> {
        self.control.seeded_map(deadline).await?;
        let (name, stored) = (request.class, self.control.stored_bytes(deadline).await?);
        let was_done = self.reencoding(deadline).await?.is_done();
        let change = self.change_map_by(|map| request.edit(map), dry_run, deadline).await?;
        let (before, after) = (change.before.clone(), change.after.clone());
        let target = (after.stored_as(name), after.class(name).scheme);
        // After an earlier change, the old copies wait to be reclaimed.
        let is_living = |kind| !was_done || kind == (before.stored_as(name), before.class(name).scheme);
        let moving = stored.iter().filter(|(kind, _)| kind.0 == name && **kind != target && is_living(**kind));
        let added: f64 = moving.clone().map(|((_, scheme), bytes)| *bytes as f64 * (cost(target.1) - cost(*scheme))).sum();
        let is_counted = before.stored_as(name) == name || target.0 != name;
        let class = ClassChange {
            class: listed(&after, name, &stored),
            changed: before != after,
            voters: after.head.voters,
            moving_bytes: is_counted.then(|| moving.map(|(_, bytes)| bytes).sum()),
            added_bytes: is_counted.then_some(added as i64),
        };
        Ok((class, change))
    }

    /// A line for people if drives share a disk, on the nodes that answer by `deadline`.
    #[runtime::boxed]
    pub async fn shared_disks(&self, deadline: Instant) -> Option<String> {
        let nodes: Vec<NodeId> = self.control.live_map(deadline).await.ok()?.members().map(|node| node.id).collect();
        let survey = report::survey(&self.view.rpc, &nodes, deadline).await;
        traced_shared_disks(&survey.answers)
    }

    /// What is left to re-encode, in all classes.
    #[runtime::boxed]
    pub async fn reencoding(&self, deadline: Instant) -> Result<Reencoding, Error> {
        Ok(self.control.reencoding(deadline).await?)
    }
}

impl ClassRequest {
    fn edit(&self, map: &LiveMap) -> Result<MapEdit, Error> {
        let ClassRequest { class: name, scheme, survives, media, like_standard, weaken, best_effort } = self.clone();
        if like_standard == (scheme.is_some() || survives.is_some() || media.is_some()) {
            return Err(refused("give a scheme, `--survives` or `--media`, or else `--like STANDARD`".into()));
        }
        if best_effort && name != ClassName::Standard {
            return Err(refused("`--best-effort` takes waiting drives in, which only a change of STANDARD does".into()));
        }
        let old = map.class(name);
        let new = ClassDefinition {
            scheme: scheme.unwrap_or(old.scheme),
            survives: survives.unwrap_or(old.survives),
            media: media.unwrap_or(old.media),
        };
        let edit_with = |best_effort| MapEdit::DefineClass { name, definition: (!like_standard).then(|| new.clone()), best_effort };
        // The root group's wording, which cannot change, speaks of lost data even for a mirror.
        let of_a_mirror = || {
            let (accepted, _) = planned(map, &edit_with(true)).ok().filter(|(accepted, _)| accepted.needs_witness())?;
            let (risk, word) = (accepted.risk_warning(map)?, survives_word(new.survives));
            Some(refused(format!("{risk}. To go on without a witness, use `--survives {word} --best-effort`")))
        };
        let edit = edit_with(best_effort);
        match planned(map, &edit).map_err(|error| of_a_mirror().unwrap_or(error))?.0.weakening(map, name) {
            Some(how) if !weaken => {
                Err(refused(format!("{how}. This applies to stored objects too, also locked ones. To accept it, add `--weaken`")))
            }
            _ => Ok(edit),
        }
    }
}

fn cost(scheme: Scheme) -> f64 {
    scheme.total() as f64 / scheme.data() as f64
}

fn listed(map: &LiveMap, name: ClassName, stored: &StoredBytes) -> ListedClass {
    let ClassDefinition { scheme, survives, media } = map.class(name);
    ListedClass {
        class: name.as_str(),
        like: Some(map.stored_as(name)).filter(|other| *other != name).map(ClassName::as_str),
        scheme: scheme.to_string(),
        media: Some(media).filter(|media| !media.is_empty()),
        survives: survives_word(survives),
        cost: cost(scheme),
        losses: durability(&map.for_class(name), scheme).losses,
        nines: nines(scheme),
        stored_bytes: stored.iter().filter(|((class, _), _)| *class == name).map(|(_, bytes)| bytes).sum(),
    }
}
