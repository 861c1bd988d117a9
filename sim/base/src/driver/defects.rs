//! [`Defects`]: what is broken on purpose in a run, to test the checks.

use clap::Args;

use crate::canary::Canary;
use crate::inventory;

/// The planted bugs and the canary of a run. By default there are none.
#[derive(Args, Clone, PartialEq, Eq, Debug, Default)]
pub struct Defects {
    /// Switch a planted bug on (`cargo sim bugs --list` names them)
    #[arg(long = "bug", value_name = "NAME", value_parser = inventory::planted_bug)]
    pub bugs: Vec<String>,
    /// Switch a canary on: a defect outside the product that a check must find
    #[arg(long, value_name = "NAME")]
    pub canary: Option<Canary>,
}

impl Defects {
    /// Switch them on for the run of this process.
    pub fn switch_on(&self) {
        runtime::side::plant(self.bugs.clone());
        if let Some(canary) = self.canary {
            canary.switch_on();
        }
    }
}
