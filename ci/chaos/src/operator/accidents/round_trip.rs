//! The check that an export, its import into a new store, and the export of that store give the same tree.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::site::{InstalledRelease, Site};
use crate::operator::failure::{Failure, violation};

/// `first` is well, and has at least so many `versions`. `second` is not bootstrapped yet. Both end stopped.
pub(super) fn check(first: &Site, mut second: Site, versions: usize) -> Result<(), Failure> {
    let exported = export(first)?;
    second.bootstrap(false)?;
    run_once(&second, &format!("import {exported}"))?;
    let again = export(&second)?;
    let index = read_index(&exported)?;
    if index.len() < versions {
        return violation("same-tree", format!("the export lists {} of {versions} versions", index.len()));
    }
    let other = read_index(&again)?;
    index.difference(&other).for_each(|line| first.note(&format!("only in the first export: {line}")));
    other.difference(&index).for_each(|line| first.note(&format!("only in the second export: {line}")));
    if index != other {
        return violation("same-tree", format!("the indexes differ in {} lines", index.symmetric_difference(&other).count()));
    }
    let compared = first.shell(&format!("diff -rq -x _index.jsonl -x _summary.json {exported} {again} >&2"));
    compared.or_else(|error| violation("same-tree", error.to_string()))
}

/// Returns the export's folder.
fn export(site: &Site) -> Result<String, Failure> {
    let out = format!("{}/export", site.root);
    site.stop(site.all(), libc::SIGTERM)?;
    run_once(site, &format!("export {} --versions --to {out}", site.all_folders()))?;
    Ok(out)
}

fn run_once(site: &Site, line: &str) -> Result<(), Failure> {
    // On a stale machine, only the node has the earlier release.
    let tested = site.all().find(|machine| site.machines[*machine].release != InstalledRelease::NotUpgraded);
    let ran = site.run(tested.expect("every recovery runs the tested binary somewhere"), line)?;
    if ran.succeeded { Ok(()) } else { violation("command-succeeds", format!("`keepstone {line}` fails: {}", ran.errors)) }
}

/// The order of the lines follows the partitions, and `hash` the ids within one store. All else must be the same.
fn read_index(export: &str) -> crate::error::Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for line in std::fs::read_to_string(format!("{export}/_index.jsonl"))?.lines() {
        let mut fields: Map<String, Value> = serde_json::from_str(line)?;
        fields.remove("hash");
        lines.insert(Value::Object(fields).to_string());
    }
    Ok(lines)
}
