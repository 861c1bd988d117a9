//! `keepstone class`: lists the storage classes, and defines one. The cluster re-encodes, so `set` can be interrupted and repeated.

use crate::cli::commands::cluster::drain::{ChangeFlags, step_end, tell};
use crate::cli::flags::duration;
use crate::cli::flags::list::{ListFlags, print_table};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::{ArgGroup, Args, Subcommand};
use control::LiveMap;
use control::policy::durability::Domain;
use node_health::overview::reencoding_line;
use node_health::survival::Survival;
use node_local::units::size;
use node_operator::operator::{ClassChange, ClassRequest, Error, ListedClass, Operator};
use protocol::{ClassName, Scheme};
use runtime::time::{now, since, sleep};
use serde::Serialize;
use std::time::Duration;

/// The pause between two looks grows from the first to the second.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The longest wait for the nodes to say which disks they have.
const DISKS_WAIT: Duration = Duration::from_secs(2);
const HEADER: [&str; 8] = ["CLASS", "SCHEME", "DRIVES", "COST", "STORED", "PROMISE", "NINES", "PROTECTION"];
const DOMAINS: [Domain; 4] = [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive];

#[derive(Subcommand)]
pub(crate) enum ClassCommand {
    /// List each class's scheme, its cost in space, and the losses that it survives
    List(ListFlags),
    /// Change how a class is stored, and wait until its objects are re-encoded. Setting STANDARD also puts waiting drives to use
    Set(SetFlags),
}

#[derive(Args)]
#[command(group(ArgGroup::new("values").multiple(true)))]
pub(crate) struct SetFlags {
    /// One of S3's names, such as STANDARD, STANDARD_IA or GLACIER
    class: ClassName,
    /// Erasure coding with data and parity shards, such as 'rs(8,4)', or whole copies, such as 'replicas(3)'
    #[arg(group = "values")]
    scheme: Option<Scheme>,
    /// The same as SCHEME
    #[arg(long = "scheme", value_name = "SCHEME", group = "values", conflicts_with = "scheme")]
    scheme_flag: Option<Scheme>,
    /// The class's promise: data and metadata must survive the loss of any one of these
    #[arg(long, group = "values", value_parser = ["zone", "rack", "node", "drive", "nothing"])]
    survives: Option<String>,
    /// Use only the drives with this label (see `drive set`), or all drives if it is ''
    #[arg(long, group = "values")]
    media: Option<String>,
    /// Store the class like STANDARD again. For INTELLIGENT_TIERING, this switches tiering on
    #[arg(long, value_name = "CLASS", value_parser = ["STANDARD"], conflicts_with = "values")]
    like: Option<String>,
    /// Allow a change that makes objects less safe
    #[arg(long)]
    weaken: bool,
    /// Use new machines or zones even if the loss of one of them would lose data
    #[arg(long)]
    best_effort: bool,
    /// Return once new objects are stored this way
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Stop waiting after this time; re-encoding continues
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = duration::or_seconds)]
    wait: Duration,
    #[command(flatten)]
    change: ChangeFlags,
}

#[derive(Serialize)]
struct ClassList<'a> {
    classes: Vec<ListedClass>,
    cold_tiers: Vec<&'a str>,
    survival: Survival,
}

#[derive(Serialize)]
struct ClassAnswer {
    #[serde(flatten)]
    change: ClassChange,
    survival: Survival,
    reencoded: bool,
}

impl ClassCommand {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            ClassCommand::Set(flags) => flags.run().await,
            ClassCommand::List(ListFlags { store, json: is_json }) => {
                let operator = connect(&store).await?;
                let (classes, map) = (operator.classes(step_end()).await?, operator.control().seeded_map(now() + ANSWER_WAIT).await?);
                let cold: Vec<&str> = map.cold_tiers().into_iter().map(ClassName::as_str).collect();
                if is_json {
                    outln!("{}", json(&ClassList { classes, cold_tiers: cold, survival: Survival::of_store(&map) }));
                } else {
                    let own = classes.iter().filter(|class| class.like.is_none());
                    print_table(&HEADER, own.map(|class| cells(class, &map)).collect(), "There are no classes.");
                    outln!("{}", remarks(&classes, &map, &cold, operator.shared_disks(now() + DISKS_WAIT).await));
                }
                Ok(())
            }
        }
    }
}

/// A cluster that does not answer at all is not waited for.
async fn connect(store: &StoreFlags) -> Result<Operator, Failure> {
    let operator = store.connect()?;
    operator.control().seeded_map(now() + ANSWER_WAIT).await?;
    Ok(operator)
}

impl SetFlags {
    async fn run(self) -> Result<(), Failure> {
        let SetFlags { class, scheme, scheme_flag, survives, media, like, weaken, best_effort, no_wait, wait, change: flags } = self;
        let survives = survives.map(|word| DOMAINS.into_iter().find(|domain| domain.to_string() == word));
        let moves_slots = survives.is_some() || media.is_some();
        let request =
            ClassRequest { class, scheme: scheme.or(scheme_flag), survives, media, like_standard: like.is_some(), weaken, best_effort };
        let operator = connect(&flags.store).await?;
        let (change, in_map) = operator.set_class(&request, flags.dry_run, step_end()).await?;
        let (mut lines, waits) = (vec![describe(&change.class, &in_map.after)], !no_wait && !flags.dry_run);
        lines.push(once_well(&in_map.after));
        lines.extend(operator.shared_disks(now() + DISKS_WAIT).await);
        tell(&in_map.side_effects());
        if operator.backups(now() + ANSWER_WAIT).await.is_ok_and(|list| list.backups.iter().any(|backup| backup.held_until_ms.is_some())) {
            errln!(
                "Backups hold the old shards, so the drives need room for both schemes until the holds end: see `keepstone backup list`"
            );
        }
        if waits {
            errln!("{}", amount(&change));
            follow(&operator, wait).await?;
        }
        lines.push(if waits { "all stored objects have the scheme of their class".to_owned() } else { amount(&change) });
        if moves_slots && !flags.dry_run {
            lines.push(
                "data and metadata spread over the drives in the background: see `keepstone status` and `keepstone node list`".into(),
            );
        }
        flags.print(&lines.join("\n"), ClassAnswer { change, survival: Survival::of_store(&in_map.after), reencoded: waits });
        Ok(())
    }
}

/// Prints what is left whenever that changes, until nothing is.
async fn follow(operator: &Operator, wait: Duration) -> Result<(), Failure> {
    use control::Error::{Busy, Unavailable, Unknown};
    let (begun, mut last) = (now(), String::new());
    loop {
        let line = match operator.reencoding(now() + ANSWER_WAIT).await {
            Ok(progress) if progress.is_done() => return Ok(()),
            Ok(progress) => reencoding_line(&progress),
            Err(Error::Store(error @ (Busy | Unavailable(_) | Unknown(_)))) => format!("no answer: {error}"),
            Err(error) => return Err(error.into()),
        };
        if line != last {
            errln!("{line}");
            last = line;
        }
        if since(begun) >= wait {
            return Err("the class is set, but not all objects are re-encoded yet. The work goes on: see `keepstone status`".into());
        }
        sleep((since(begun) / 60).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

fn amount(change: &ClassChange) -> String {
    match change.moving_bytes.zip(change.added_bytes) {
        None => format!("the objects of {} move out of the volumes of STANDARD", change.class.class),
        Some((0, _)) => "this adds nothing to re-encode".to_owned(),
        Some((bytes, 0)) => format!("about {} to re-encode, which will take the same space", size(bytes)),
        Some((bytes, added)) => {
            let (bytes, space) = (size(bytes), size(added.unsigned_abs()));
            format!("about {bytes} to re-encode, which will take {space} {} on the drives", if added > 0 { "more" } else { "less" })
        }
    }
}

fn once_well(map: &LiveMap) -> String {
    format!("once `keepstone status` is well, {}", after_rise(map, |map| Survival::of_store(map).to_string()))
}

/// The `statement` about `map` with the voters that its drives allow. They rise only a moment after new drives are taken into use.
fn after_rise(map: &LiveMap, statement: impl Fn(&LiveMap) -> String) -> String {
    let mut risen = map.clone();
    risen.head.voters = map.due_rise().map_or(map.head.voters, |rise| rise.voters);
    let later = statement(&risen);
    if later == statement(map) { later } else { format!("{later} (once the metadata has grown to {} voters)", risen.head.voters) }
}

fn describe(ListedClass { class, like, scheme, media, survives, cost, nines, .. }: &ListedClass, map: &LiveMap) -> String {
    if let Some(other) = like {
        return format!("{class}: like {other}");
    }
    let survival = survival(class, map);
    let drives = media.as_deref().unwrap_or("all");
    format!(
        "{class}: {scheme} on {drives} drives, {cost:.2} bytes per byte\n  {survival}; promise: {survives}; estimated durability of the data: {nines} nines"
    )
}

fn survival(class: &str, map: &LiveMap) -> String {
    let name = ClassName::ALL.into_iter().find(|name| name.as_str() == class).expect("each listed class has one of these names");
    after_rise(map, |map| Survival::of_class(map, name).statement("the class"))
}

fn cells(ListedClass { class, scheme, media, survives, cost, nines, stored_bytes, .. }: &ListedClass, map: &LiveMap) -> Vec<String> {
    let (drives, cost) = (media.clone().unwrap_or_else(|| "all".to_owned()), format!("{cost:.2}x"));
    vec![(*class).to_owned(), scheme.clone(), drives, cost, size(*stored_bytes), survives.clone(), nines.to_string(), survival(class, map)]
}

/// The lines below the table.
fn remarks(classes: &[ListedClass], map: &LiveMap, cold_tiers: &[&str], shared_disks: Option<String>) -> String {
    let (own, shared): (Vec<_>, Vec<_>) = classes.iter().partition(|class| class.like.is_none());
    let mut lines = Vec::new();
    if !shared.is_empty() {
        let names: Vec<&str> = shared.iter().map(|class| class.class).collect();
        lines.push(format!("like STANDARD, until `keepstone class set` defines them: {}", names.join(", ")));
    }
    let tiered = ClassName::IntelligentTiering.as_str();
    lines.push(if own.iter().any(|class| class.class == tiered) {
        format!("{tiered} keeps its definition, and reads move nothing. To tier it, run `keepstone class set {tiered} --like STANDARD`")
    } else if cold_tiers.is_empty() {
        format!("{tiered} moves nothing until STANDARD_IA or GLACIER_IR has another scheme or other drives than STANDARD")
    } else {
        format!("{tiered} stores unread versions like {}", cold_tiers.join(", and later like "))
    });
    lines.push(once_well(map));
    lines.extend(shared_disks);
    lines.push(
        "NINES estimates an object's durability over a year, if 2 % of drives fail a year, independently, and a rebuild takes a day".into(),
    );
    lines.join("\n")
}
