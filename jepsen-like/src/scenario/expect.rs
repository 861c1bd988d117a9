//! [`Expect`]: what must hold. That nothing panics, that no wrong byte is returned and that replicas agree is expected of
//! every run, and not written.

use std::time::Duration;

use serde::Deserialize;
use toml::Spanned;

use super::text::{FromText, Time, from_text};

/// What must hold at the end.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Expect {
    /// `reads = "linearizable"`.
    pub linearizable: bool,
    /// `listings = "complete"`.
    pub listings_complete: bool,
    /// `acknowledged = "..."`.
    pub acknowledged: Option<Acknowledged>,
    /// `redundancy = "..."`.
    pub redundancy: Redundancy,
    /// `service = "back within 10s of the last fault"`.
    pub service_within: Option<Duration>,
    /// `outages = "at most 10s"`: no key may be refused, or not answered, for longer, also while faults last.
    pub outages_max: Option<Duration>,
    /// `unreadable = "at most 60s"`: no version may lack shards in its volumes' layouts for longer so that it cannot be read, also while faults last.
    pub unreadable_max: Option<Duration>,
    /// `voters = "full"`: each group has as many voters as it was founded with, and all run.
    pub voters_full: bool,
    /// `strays = "gone within 120s of the last fault"`: no drive has a slot that its volume has elsewhere.
    pub strays_within: Option<Duration>,
    /// `lost = "told within 120s of the last fault"`: nodes name just those objects that are lost.
    pub lost_told_within: Option<Duration>,
    /// `orphans = "none"`: no drive keeps what no record names.
    pub no_orphans: bool,
    /// `queues = "empty"`.
    pub queues_empty: bool,
    /// `memory = "bounded"`.
    pub memory_bounded: bool,
    /// `slots = "at most 32 on a drive"`.
    pub slots_max: Option<usize>,
    /// `sealed = "none"`: no volume was, ever.
    pub none_sealed: bool,
    /// `growth = "none"`: what nodes and drives keep does not grow with what befalls them.
    pub nothing_grows: bool,
    /// `mended = "within 90s"`: a drive that was replaced has nothing to give any more, whatever else fails. So the budget forgets it then.
    pub mended_within: Option<Duration>,
    /// `margin = "as status says"`: see [`crate::margin`].
    pub margin_as_said: bool,
    /// `spread = "as promised within 120s of the last fault"`: all volumes and groups survive the loss that the class promises.
    pub spread_within: Option<Duration>,
    /// `balance = "even within 300s of the last fault"`: no move of a slot or voter would make the drives much more even.
    pub balance_within: Option<Duration>,
}

/// What must be left of acknowledged versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Acknowledged {
    /// All of them.
    #[serde(rename = "never lost")]
    NeverLost,
    /// Beyond the fault budget: what the system says is lost is what the ledger says, and never a wrong byte.
    #[serde(rename = "lost as the ledger says")]
    LostAsTheLedgerSays,
}

/// When every shard and every replica is back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Redundancy {
    /// Soon after the last fault, where its drives and settings allow it.
    #[default]
    AsTheyAllow,
    /// `full within 120s of the last fault`.
    Within(Duration),
    /// `not judged: REASON`.
    NotJudged,
}

struct BackWithin(Duration);
struct GoneWithin(Duration);
struct ToldWithin(Duration);
struct SpreadWithin(Duration);
struct EvenWithin(Duration);
struct AtMost(usize);
pub(super) struct AtMostFor(pub Duration);
struct Within(Duration);
from_text!(Redundancy, BackWithin, GoneWithin, ToldWithin, SpreadWithin, EvenWithin, AtMost, AtMostFor, Within);

/// `WHAT within 10s of the last fault`.
fn within(text: &str, what: &str) -> Option<Duration> {
    let time = text.strip_prefix(what)?.strip_circumfix(" within ", " of the last fault")?;
    Time::from_text(time).map(|time| time.0)
}

impl FromText for Redundancy {
    const FORM: &'static str = "\"full within 120s of the last fault\", or \"not judged: \" and the reason";
    fn from_text(text: &str) -> Option<Redundancy> {
        match text.strip_prefix("not judged: ") {
            Some(reason) => (!reason.trim().is_empty()).then_some(Redundancy::NotJudged),
            None => within(text, "full").map(Redundancy::Within),
        }
    }
}

impl FromText for BackWithin {
    const FORM: &'static str = "\"back within 10s of the last fault\"";
    fn from_text(text: &str) -> Option<BackWithin> {
        within(text, "back").map(BackWithin)
    }
}

impl FromText for GoneWithin {
    const FORM: &'static str = "\"gone within 120s of the last fault\"";
    fn from_text(text: &str) -> Option<GoneWithin> {
        within(text, "gone").map(GoneWithin)
    }
}

impl FromText for ToldWithin {
    const FORM: &'static str = "\"told within 120s of the last fault\"";
    fn from_text(text: &str) -> Option<ToldWithin> {
        within(text, "told").map(ToldWithin)
    }
}

impl FromText for SpreadWithin {
    const FORM: &'static str = "\"as promised within 120s of the last fault\"";
    fn from_text(text: &str) -> Option<SpreadWithin> {
        within(text, "as promised").map(SpreadWithin)
    }
}

impl FromText for EvenWithin {
    const FORM: &'static str = "\"even within 120s of the last fault\"";
    fn from_text(text: &str) -> Option<EvenWithin> {
        within(text, "even").map(EvenWithin)
    }
}

impl FromText for AtMost {
    const FORM: &'static str = "\"at most 32 on a drive\"";
    fn from_text(text: &str) -> Option<AtMost> {
        text.strip_circumfix("at most ", " on a drive")?.parse().ok().map(AtMost)
    }
}

impl FromText for AtMostFor {
    const FORM: &'static str = "\"at most 10s\"";
    fn from_text(text: &str) -> Option<AtMostFor> {
        Time::from_text(text.strip_prefix("at most ")?).map(|time| AtMostFor(time.0))
    }
}

impl FromText for Within {
    const FORM: &'static str = "\"within 90s\"";
    fn from_text(text: &str) -> Option<Within> {
        Time::from_text(text.strip_prefix("within ")?).map(|time| Within(time.0))
    }
}

/// The only word that an expectation knows.
macro_rules! word {
    ($name:ident = $word:literal) => {
        #[derive(Deserialize)]
        enum $name {
            #[serde(rename = $word)]
            Said,
        }
    };
}
word!(Linearizable = "linearizable");
word!(Complete = "complete");
word!(Full = "full");
word!(Nothing = "none");
word!(AsSaid = "as status says");
word!(Empty = "empty");
word!(Bounded = "bounded");

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct ExpectTable {
    reads: Option<Linearizable>,
    listings: Option<Complete>,
    acknowledged: Option<Spanned<Acknowledged>>,
    redundancy: Option<Redundancy>,
    strays: Option<GoneWithin>,
    lost: Option<ToldWithin>,
    service: Option<BackWithin>,
    outages: Option<AtMostFor>,
    pub latency: Option<AtMostFor>,
    unreadable: Option<AtMostFor>,
    voters: Option<Full>,
    orphans: Option<Nothing>,
    queues: Option<Empty>,
    memory: Option<Bounded>,
    slots: Option<AtMost>,
    sealed: Option<Nothing>,
    growth: Option<Nothing>,
    mended: Option<Within>,
    margin: Option<AsSaid>,
    spread: Option<SpreadWithin>,
    balance: Option<EvenWithin>,
}

impl ExpectTable {
    /// Where and why it makes no sense. `beyond`: some fault is beyond the budget.
    pub(super) fn unsound(&self, beyond: bool) -> Option<(usize, String)> {
        let acknowledged = self.acknowledged.as_ref()?;
        let reason = match (acknowledged.get_ref(), beyond) {
            (Acknowledged::NeverLost, true) => "faults beyond the budget may lose what was acknowledged: \"lost as the ledger says\"",
            (Acknowledged::LostAsTheLedgerSays, false) => "nothing is lost unless a fault has budget = \"beyond\": \"never lost\"",
            _ => return None,
        };
        Some((acknowledged.span().start, format!("acknowledged: {reason}")))
    }
}

impl From<ExpectTable> for Expect {
    fn from(table: ExpectTable) -> Expect {
        Expect {
            linearizable: table.reads.is_some(),
            listings_complete: table.listings.is_some(),
            acknowledged: table.acknowledged.map(Spanned::into_inner),
            redundancy: table.redundancy.unwrap_or_default(),
            strays_within: table.strays.map(|GoneWithin(time)| time),
            lost_told_within: table.lost.map(|ToldWithin(time)| time),
            service_within: table.service.map(|BackWithin(time)| time),
            outages_max: table.outages.map(|AtMostFor(time)| time),
            unreadable_max: table.unreadable.map(|AtMostFor(time)| time),
            voters_full: table.voters.is_some(),
            no_orphans: table.orphans.is_some(),
            queues_empty: table.queues.is_some(),
            memory_bounded: table.memory.is_some(),
            slots_max: table.slots.map(|AtMost(count)| count),
            none_sealed: table.sealed.is_some(),
            margin_as_said: table.margin.is_some(),
            spread_within: table.spread.map(|SpreadWithin(time)| time),
            balance_within: table.balance.map(|EvenWithin(time)| time),
            nothing_grows: table.growth.is_some(),
            mended_within: table.mended.map(|Within(time)| time),
        }
    }
}
