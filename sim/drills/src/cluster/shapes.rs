//! The drill of small shapes. It draws a shape and the way to it, and runs that as a scenario. So the
//! [margin check](jepsen_like::margin) strikes what the commands claim there, and all judges of a run apply.

use jepsen_like::violation::Violation;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use sim::plan::Plan;
use sim::timeline::Watch;

/// Machines, each in a zone of its own; the drives of each; and the schemes that are tried there.
const SHAPES: [(usize, usize, &[&str]); 10] = [
    (1, 1, &["replicas(1)"]),
    (1, 2, &["replicas(2)"]),
    (1, 3, &["replicas(3)", "rs(2,1)"]),
    (1, 4, &["rs(2,2)"]),
    (1, 5, &["rs(2,2)", "replicas(3)"]),
    (1, 6, &["rs(4,2)", "rs(3,3)"]),
    (2, 2, &["rs(2,2)"]),
    (3, 1, &["replicas(3)"]),
    (3, 2, &["rs(4,2)", "rs(3,3)"]),
    (3, 3, &["rs(4,2)", "rs(6,3)"]),
];

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Vec<Violation> {
    let (machines, drives, schemes) = *SHAPES.choose(&mut random).expect("there are some");
    let scheme = *schemes.choose(&mut random).expect("there are some");
    let changes =
        if machines * drives > 1 && random.random_ratio(2, 3) { growth(machines, drives, scheme, &mut random) } else { Vec::new() };
    let (first, change) =
        if changes.is_empty() { (scheme, String::new()) } else { ("replicas(1)", format!("[[change]]\ndo = {changes:?}")) };
    let text = format!(
        r#"# Claim: a small cluster survives the losses that its commands name.
invariants = ["I1", "I2"]
runs_on = ["sim"]

[cluster]
zones = {machines}
nodes_per_zone = 1
drives_per_node = {drives}
scheme = "{first}"

[knobs]
partitions = 4

[[workload]]
kind = "put-get-delete"
clients = 2
keys = 12
object_bytes = "1..32KiB"
pause = "500ms"
until = "8s"

{change}

[expect]
reads = "linearizable"
acknowledged = "never lost"
spread = "as promised within 240s of the last fault"
margin = "as status says"
"#
    );
    let plan = Plan::draw("shapes", &text, seed).expect("the drill writes a sound scenario");
    runtime::side::shrink_limits(plan.knobs.small_limits.clone());
    let mut found = sim::run::run(plan, Watch::off()).await.violations;
    found.iter_mut().for_each(|violation| violation.text = format!("{machines}x{drives} {scheme} after {changes:?}: {}", violation.text));
    found
}

/// The changes that lead from one drive to the shape. The class is set either last, or before the further drives come.
fn growth(machines: usize, drives: usize, scheme: &str, random: &mut ChaCha12Rng) -> Vec<String> {
    let promise = if machines >= 3 { "zone" } else { "drive" };
    let mut changes: Vec<String> = (2..=machines).map(|zone| format!("join zone {zone}")).collect();
    if machines >= 3 && random.random() {
        changes.push("set class STANDARD replicas(3) survives zone".to_owned());
    }
    for drive in 2..=drives {
        let mut additions: Vec<String> = (1..=machines).map(|node| format!("add node {node} drive {drive}")).collect();
        additions.shuffle(random);
        changes.extend(additions);
    }
    changes.push(format!("set class STANDARD {scheme} survives {promise}"));
    changes
}
