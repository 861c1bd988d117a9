//! The plan of `keepstone recover`, to read.
//!
//! Always holds: it changes nothing, and reveals no digest. A loss is accepted only on a node, from the plan that was printed there.

use crate::call::{Call, Outcome};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, List, Object, Text};
use crate::schema::{Schema, TEXTS};
use crate::state::BRIEF_WAIT;
use node_operator::operator::Operator;
use node_operator::recovery::{FolderState, LocalMachine, PlannedStep, Recovery, StepActor};
use protocol::{DriveId, NodeId};
use runtime::time::now;
use serde::Serialize;

const STEP: Schema = Object(&[("text", Text), ("commands", TEXTS), ("losses", TEXTS)]);
pub(super) const PLAN: Schema = Object(&[("well", Flag), ("causes", TEXTS), ("steps", List(&STEP))]);
const NO_FOLDERS: &str = "the admin port touches no folder: run `keepstone recover` on the node";

#[derive(Serialize)]
pub(super) struct PlanAnswer {
    well: bool,
    causes: Vec<String>,
    steps: Vec<StepAnswer>,
}

#[derive(Serialize)]
struct StepAnswer {
    text: String,
    commands: Vec<String>,
    losses: Vec<String>,
}

pub(super) async fn get_recovery(call: &Call) -> Outcome<PlanAnswer> {
    // A plan may read the whole metadata copy.
    let busy = |_| Fault::unavailable("this node is making a plan for another request: try again");
    let _seat = call.state.recovery_plans.try_acquire().map_err(busy)?;
    let contacts =
        (call.state.contacts)().ok_or_else(|| Fault::unavailable("this node cannot make a plan now: run `keepstone recover`"))?;
    // Without a quorum, a plan learns addresses from whatever the drives hold. The node's own clients must not adopt those.
    let operator = Operator::find_at(contacts, now() + BRIEF_WAIT).await;
    let machine = MachineWithoutFolders(call.state.node);
    let plan = Recovery::new(&operator, &machine).plan(|_| ()).await;
    Ok(PlanAnswer { well: plan.well, causes: plan.causes, steps: plan.steps.into_iter().map(step_answer).collect() })
}

fn step_answer(step: PlannedStep) -> StepAnswer {
    // The commands that `recover` would run itself do not ask for its digest.
    let commands = if step.by == StepActor::Operator { step.commands } else { vec!["keepstone recover".to_owned()] };
    StepAnswer { text: step.text, commands, losses: step.losses.iter().map(ToString::to_string).collect() }
}

/// A look at a folder can hang, and would block a thread that serves requests. So the plan is the one that another machine would get.
struct MachineWithoutFolders(NodeId);

impl LocalMachine for MachineWithoutFolders {
    fn node(&self) -> NodeId {
        self.0
    }

    fn folders(&self) -> Vec<String> {
        Vec::new()
    }

    fn state_of(&self, _: &str) -> FolderState {
        FolderState::Unusable(NO_FOLDERS.to_owned())
    }

    fn request_replacement(&self, _: &str, _: DriveId) -> Result<(), String> {
        Err(NO_FOLDERS.to_owned())
    }
}
