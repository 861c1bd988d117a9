//! [`Libraries`]: the items that rustdoc describes, and the paths by which a program can name them.
//!
//! Rustdoc knows an item of another crate only by the path of its definition, which may lead through private modules.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Exported only for tests, the simulator and macros. These may change.
const HOOKS: [&str; 9] = [
    "drive::inspect",
    "gateway::inspect",
    "node::inspect",
    "node_server::inspect",
    "runtime::__select",
    "runtime::disk::intercept",
    "runtime::probe",
    "runtime::shrinkable",
    "runtime::side",
];

/// Crates that promise nothing. Their items are guarded only under the paths by which other crates re-export them.
const INTERNAL: [&str; 7] = ["control", "keys", "node_backup", "node_health", "node_local", "node_recovery", "node_replication"];

/// (start of a foreign definition's path, the module that exports it). Other items are in `std::MODULE`, or at the root of their crate.
const FOREIGN: &[(&str, &str)] = &[
    ("clap_builder::", "clap"),
    ("futures_core::future::", "futures::future"),
    ("futures_core::stream::", "futures::stream"),
    ("http::request::", "http::request"),
    ("hyper::body::", "hyper::body"),
    ("hyper::rt::", "hyper::rt"),
    ("prometheus_client::registry::", "prometheus_client::registry"),
    ("s3s::auth::", "s3s::auth"),
    ("s3s::host::", "s3s::host"),
    ("s3s::path::", "s3s::path"),
    ("serde_core::de::", "serde::de"),
    ("serde_core::", "serde"),
    ("tokio::sync::watch::", "runtime::sync::watch"),
];

/// The path at which an item is defined, and its kind.
type Definition<'a> = (String, &'a str);

/// An item, and the description of the crate in which its ids are valid.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    pub document: &'a Value,
    pub value: &'a Value,
}

#[derive(Default)]
pub struct Libraries<'a> {
    crates: BTreeSet<&'a str>,
    defined: BTreeMap<Definition<'a>, Item<'a>>,
    /// The public paths of each item, the shortest first.
    exported: BTreeMap<Definition<'a>, Vec<String>>,
}

impl<'a> Libraries<'a> {
    pub fn new(documents: &'a [Value]) -> Libraries<'a> {
        let mut libraries = Libraries::default();
        for document in documents {
            for value in document["index"].as_object().into_iter().flat_map(|index| index.values()).filter(|item| item["crate_id"] == 0) {
                libraries.defined.extend(definition(document, &value["id"]).map(|definition| (definition, Item { document, value })));
            }
        }
        for root in documents.iter().map(|document| Item::of(document, &document["root"])) {
            libraries.crates.insert(root.name());
            if !INTERNAL.contains(&root.name()) {
                libraries.export(root, root.name());
            }
        }
        for paths in libraries.exported.values_mut() {
            paths.sort_by_key(|path| (path.len(), path.clone()));
        }
        libraries
    }

    /// Records the content of `module` under the public path `prefix`.
    fn export(&mut self, module: Item<'a>, prefix: &str) {
        for item in module.children("items") {
            let named = if item.kind() == "use" { item.inner() } else { item.value };
            let path = format!("{prefix}::{}", text(&named["name"]));
            if HOOKS.contains(&path.as_str()) {
                continue;
            }
            let definition = definition(item.document, &named["id"]);
            let ours = definition.as_ref().and_then(|definition| self.defined.get(definition)).copied();
            if named["is_glob"] == true {
                let source = ours.unwrap_or(Item::of(item.document, &named["id"]));
                assert!(source.kind() == "module", "{prefix}: only globs of our own modules are supported");
                self.export(source, prefix);
                continue;
            }
            if let Some(module) = ours.filter(|item| item.kind() == "module") {
                self.export(module, &path);
            }
            self.exported.entry(definition.unwrap_or_else(|| panic!("rustdoc does not define {path}"))).or_default().push(path);
        }
    }

    /// The public paths of each exported item, with the item unless it is foreign. Ordered by the first path.
    pub fn exports(&self) -> Vec<(&[String], Option<Item<'a>>)> {
        let mut all: Vec<_> = self.exported.iter().map(|(definition, paths)| (&paths[..], self.defined.get(definition).copied())).collect();
        all.sort_by_key(|(paths, _)| *paths);
        all
    }

    /// A public path of the item `id` of `document`, if it has one.
    pub fn path(&self, document: &'a Value, id: &Value) -> Option<String> {
        let definition = definition(document, id)?;
        if let Some(paths) = self.exported.get(&definition) {
            return Some(paths[0].clone());
        }
        let segments: Vec<&str> = definition.0.split("::").collect();
        let name = segments.last()?;
        match (FOREIGN.iter().find(|(start, _)| definition.0.starts_with(start)), segments[0]) {
            (Some((_, module)), _) => Some(format!("{module}::{name}")),
            (None, "std" | "core" | "alloc") => Some(format!("std::{}::{name}", segments[1])),
            (None, library) => (!self.crates.contains(library)).then(|| format!("{library}::{name}")),
        }
    }
}

impl<'a> Item<'a> {
    pub fn of(document: &'a Value, id: &Value) -> Item<'a> {
        Item { document, value: &document["index"][id.to_string()] }
    }

    pub fn name(self) -> &'a str {
        text(&self.value["name"])
    }

    pub fn kind(self) -> &'a str {
        variant(&self.value["inner"]).0
    }

    pub fn inner(self) -> &'a Value {
        variant(&self.value["inner"]).1
    }

    pub fn children(self, key: &str) -> Vec<Item<'a>> {
        list(&self.inner()[key]).iter().map(|id| Item::of(self.document, id)).collect()
    }

    pub fn is_exhaustive(self) -> bool {
        list(&self.value["attrs"]).iter().all(|attribute| attribute != "non_exhaustive")
    }
}

fn definition<'a>(document: &'a Value, id: &Value) -> Option<Definition<'a>> {
    let summary = document["paths"].get(id.to_string())?;
    Some((list(&summary["path"]).iter().map(text).collect::<Vec<_>>().join("::"), text(&summary["kind"])))
}

/// Name and content of a serialised enum's variant.
pub fn variant(value: &Value) -> (&str, &Value) {
    value.as_object().and_then(|map| map.iter().next()).map_or((text(value), &Value::Null), |(name, content)| (name.as_str(), content))
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
