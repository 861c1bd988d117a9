//! Routes for storage classes.

use crate::call::{Call, Outcome, Page};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, Number, Object, OneOf, Text};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::state::ANSWER_WAIT;
use control::policy::durability::Domain;
use node_operator::operator::{ClassChange, ClassRequest, ListedClass};
use protocol::{ClassName, Scheme};
use runtime::time::now;
use serde::Serialize;

const LOSSES: Schema = Object(&[("drives", COUNT), ("nodes", COUNT), ("racks", COUNT), ("zones", COUNT)]);
pub(super) const CLASS: Fields = &[
    ("class", Text),
    ("like?", Text),
    ("scheme", Text),
    ("media?", Text),
    ("survives", Text),
    ("cost", Number),
    ("losses", LOSSES),
    ("nines", COUNT),
    ("stored_bytes", COUNT),
];
pub(super) const CHANGED: Schema = Object(&[
    ("class", Text),
    ("like?", Text),
    ("scheme", Text),
    ("media?", Text),
    ("survives", Text),
    ("cost", Number),
    ("losses", LOSSES),
    ("nines", COUNT),
    ("stored_bytes", COUNT),
    ("changed", Flag),
    ("voters", COUNT),
    ("moving_bytes?", COUNT),
    ("added_bytes?", Number),
    ("side_effects", TEXTS),
]);
pub(super) const CHANGE: Fields = &[
    ("scheme?", Text),
    ("survives?", OneOf(&["zone", "rack", "node", "drive", "nothing"])),
    ("media?", Text),
    ("like?", OneOf(&["STANDARD"])),
    ("weaken?", Flag),
    ("best_effort?", Flag),
    ("dry_run?", Flag),
];

#[derive(Serialize)]
pub(super) struct ChangedClass {
    #[serde(flatten)]
    class: ClassChange,
    side_effects: Vec<String>,
}

pub(super) async fn list_classes(call: &Call) -> Outcome<Page<ListedClass>> {
    Ok(call.page(call.operator().classes(now() + ANSWER_WAIT).await?, |row| row.class.to_owned()))
}

pub(super) async fn change_class(call: &Call) -> Outcome<ChangedClass> {
    let domain = |word| [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive].into_iter().find(|domain| domain.to_string() == word);
    let request = ClassRequest {
        class: call
            .text("class")
            .parse::<ClassName>()
            .map_err(|_| Fault::not_found("there is no such class: see `keepstone class list`"))?,
        scheme: call.optional("scheme").map(str::parse::<Scheme>).transpose().map_err(|error| Fault::invalid(&error.to_string()))?,
        survives: call.optional("survives").map(domain),
        media: call.optional("media").map(str::to_owned),
        like_standard: call.optional("like").is_some(),
        weaken: call.flag("weaken"),
        best_effort: call.flag("best_effort"),
    };
    let (class, change) = call.operator().set_class(&request, call.flag("dry_run"), now() + 5 * ANSWER_WAIT).await?;
    Ok(ChangedClass { class, side_effects: change.side_effects() })
}
