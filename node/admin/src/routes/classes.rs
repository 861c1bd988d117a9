//! Routes for storage classes.

use crate::call::{Call, Outcome};
use crate::fault::Fault;
use crate::schema::Fields;
use crate::schema::Schema::{Flag, Number, OneOf, Text};
use crate::state::{ANSWER_WAIT, soon};
use node_operator::operator::ClassRequest;
use placement::durability::Domain;
use protocol::{ClassName, Scheme};
use runtime::time::now;
use serde_json::json;

pub const CLASS: Fields = &[("class", Text), ("like?", Text), ("scheme", Text), ("media?", Text), ("survives", Text), ("cost", Number)];
pub const CHANGE: Fields = &[
    ("scheme?", Text),
    ("survives?", OneOf(&["zone", "rack", "node", "drive", "nothing"])),
    ("media?", Text),
    ("like?", OneOf(&["STANDARD"])),
    ("weaken?", Flag),
    ("best_effort?", Flag),
    ("dry_run?", Flag),
];

pub async fn list_classes(call: &Call) -> Outcome {
    call.page(&["class"], call.operator().classes(soon()).await?.iter().map(|class| json!(class)).collect())
}

pub async fn change_class(call: &Call) -> Outcome {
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
    let (class, change) = call.operator().set_class_in_map(&request, call.flag("dry_run"), now() + 5 * ANSWER_WAIT).await?;
    let mut value = json!(class);
    value["side_effects"] = json!(change.side_effects());
    Ok(value)
}
