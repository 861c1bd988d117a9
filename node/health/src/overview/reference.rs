//! The table of checks for the manual and for the OpenAPI document.

use super::judging::{Check, Input};
use super::table::CHECKS;

const HEAD: &str = "# Health checks

`keepstone manual --checks` generates this page. [Status](../operating/status.md#checks) explains results and severities.
A check cannot pass without all that it needs. A check marked † also makes `node ok-to-stop` refuse.

| code | severity | passes if | needs | remedy |
|---|---|---|---|---|
";

/// The codes of all checks.
pub fn check_codes() -> Vec<&'static str> {
    CHECKS.iter().map(|check| check.code).collect()
}

/// The page `docs/reference/checks.md`.
pub fn check_reference() -> String {
    let row = |check: &Check| {
        let Check { code, severity, claim, remedy, .. } = check;
        let mark = if check.against_stopping.is_some() { " †" } else { "" };
        let needs = check.inputs().map(Input::name).collect::<Vec<_>>().join(", ");
        let link = check.page.map(|page| format!(" ([more](../operating/{page}))")).unwrap_or_default();
        format!("| `{code}`{mark} | {severity} | {claim} | {needs} | {remedy}{link} |\n")
    };
    HEAD.to_owned() + &CHECKS.iter().map(row).collect::<String>()
}
