//! Writes rustdoc's types, bounds and generics as Rust. The text contains markers until [`finish`] has replaced them.

use std::collections::BTreeSet;

use serde_json::Value;

use super::libraries::{Libraries, list, text, variant};

/// Marks a type or trait without a public path.
pub const UNNAMED: &str = "$";
/// Every elided lifetime is written so, and can thus be replaced with a name.
pub const ELIDED: &str = "'_";
/// Marks an elided lifetime that belongs to a function type, and must stay elided.
const NESTED: &str = "'^";

/// The program imports these from `std`, which keeps it short.
pub const IMPORTS: &str = "boxed::Box, clone::Clone, cmp::Eq, cmp::Ord, cmp::PartialEq, cmp::PartialOrd, collections::BTreeMap, \
    collections::BTreeSet, convert::From, convert::Into, default::Default, fmt::Debug, fmt::Display, future::Future, hash::Hash, \
    iter::Iterator, marker::Copy, marker::Send, marker::Sync, marker::Unpin, ops::Fn, option::Option, pin::Pin, result::Result, \
    string::String, sync::Arc, time::Duration, vec::Vec";

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generics {
    pub lifetimes: BTreeSet<String>,
    /// (name, declaration) of each type and constant.
    pub parameters: Vec<(String, String)>,
    pub predicates: BTreeSet<String>,
}

/// What names mean at one place of the program.
#[derive(Clone)]
pub struct Scope<'a> {
    pub libraries: &'a Libraries<'a>,
    pub document: &'a Value,
    /// The path that is imported as `This`.
    pub this: &'a str,
    /// What stands for `Self`.
    pub self_type: String,
    pub generics: Generics,
}

impl<'a> Scope<'a> {
    /// This scope with the parameters and bounds of `generics` added.
    pub fn with(&self, generics: &Value) -> Scope<'a> {
        let mut scope = self.clone();
        let Generics { lifetimes, parameters, predicates } = &mut scope.generics;
        for parameter in list(&generics["params"]) {
            let name = text(&parameter["name"]).to_owned();
            match variant(&parameter["kind"]) {
                ("lifetime", _) => _ = lifetimes.insert(name.clone()),
                ("const", constant) => parameters.push((name.clone(), format!("const {name}: {}", self.type_of(&constant["type"])))),
                (_, kind) if kind["is_synthetic"] == true => continue,
                _ => parameters.push((name.clone(), name.clone())),
            }
            predicates.extend(self.predicates(&name, variant(&parameter["kind"]).1));
        }
        for (kind, predicate) in list(&generics["where_predicates"]).iter().map(variant) {
            let subject = match kind {
                "lifetime_predicate" => text(&predicate["lifetime"]).to_owned(),
                _ => binder(predicate) + &self.type_of(&predicate["type"]),
            };
            predicates.extend(self.predicates(&subject, predicate));
        }
        scope
    }

    fn predicates(&self, subject: &str, bounded: &Value) -> Vec<String> {
        let lifetimes = list(&bounded["outlives"]).iter().map(|lifetime| text(lifetime).to_owned());
        lifetimes.chain(self.bounds(&bounded["bounds"])).map(|bound| format!("{subject}: {bound}")).collect()
    }

    /// A function's signature from behind its name.
    pub fn signature(&self, inputs: &str, output: &str) -> String {
        let Generics { lifetimes, parameters, predicates } = &self.generics;
        let declared = enclosed("<", lifetimes.iter().chain(parameters.iter().map(|(_, declaration)| declaration)), ">");
        format!("{declared}({inputs}){}{}", enclosed(" -> ", [output], ""), enclosed(" where ", predicates, ""))
    }

    /// Empty for the missing result of a function.
    pub fn type_of(&self, value: &Value) -> String {
        let (kind, inner) = variant(value);
        let target = || match &inner["type"] {
            target if matches!(variant(target).0, "dyn_trait" | "impl_trait") => format!("({})", self.type_of(target)),
            target => self.type_of(target),
        };
        let mutable_or = |otherwise| if inner["is_mutable"] == true { "mut " } else { otherwise };
        match kind {
            "" => String::new(),
            "generic" if inner == "Self" => self.self_type.clone(),
            "primitive" if inner == "never" => "!".to_owned(),
            "generic" | "primitive" => text(inner).to_owned(),
            "resolved_path" => self.path(inner, Vec::new()),
            "tuple" => format!("({}{})", self.types(inner), if list(inner).len() == 1 { "," } else { "" }),
            "slice" => format!("[{}]", self.type_of(inner)),
            "array" => format!("[{}; {}]", target(), text(&inner["len"])),
            "borrowed_ref" => format!("&{} {}{}", inner["lifetime"].as_str().unwrap_or(ELIDED), mutable_or(""), target()),
            "raw_pointer" => format!("*{}{}", mutable_or("const "), target()),
            "impl_trait" => format!("impl {}", self.bounds(inner).join(" + ")),
            "dyn_trait" => {
                let traits = list(&inner["traits"]).iter().map(|bound| self.trait_bound(bound));
                format!("dyn {}", traits.chain(inner["lifetime"].as_str().map(str::to_owned)).collect::<Vec<_>>().join(" + "))
            }
            "function_pointer" => {
                let inputs = list(&inner["sig"]["inputs"]).iter().map(|input| input[1].clone()).collect();
                format!("{}fn{}", binder(inner), self.callable(&inputs, &inner["sig"]["output"]))
            }
            "qualified_path" => {
                format!("<{} as {}>::{}", self.type_of(&inner["self_type"]), self.path(&inner["trait"], Vec::new()), text(&inner["name"]))
            }
            _ => panic!("this kind of type is not supported: {value}"),
        }
    }

    fn types(&self, values: &Value) -> String {
        joined(list(values).iter().map(|value| self.type_of(value)))
    }

    fn callable(&self, inputs: &Value, output: &Value) -> String {
        format!("({}){}", self.types(inputs), enclosed(" -> ", [self.type_of(output)], "")).replace(ELIDED, NESTED)
    }

    /// A type or trait with its arguments, followed by `constraints`.
    pub fn path(&self, path: &Value, mut constraints: Vec<String>) -> String {
        let Some(full) = self.libraries.path(self.document, &path["id"]) else { return UNNAMED.to_owned() };
        let import = full.strip_prefix("std::").filter(|rest| IMPORTS.split(", ").any(|import| import == *rest));
        let name = if full == self.this { "This" } else { import.and_then(|import| import.rsplit("::").next()).unwrap_or(&full) };
        let (kind, inner) = variant(&path["args"]);
        if kind == "parenthesized" {
            return format!("{name}{}", self.callable(&inner["inputs"], &inner["output"]));
        }
        constraints.extend(list(&inner["constraints"]).iter().map(|constraint| match variant(&constraint["binding"]) {
            ("equality", term) => format!("{} = {}", text(&constraint["name"]), self.type_of(&term["type"])),
            (_, bounds) => format!("{}: {}", text(&constraint["name"]), self.bounds(bounds).join(" + ")),
        }));
        let arguments = list(&inner["args"]).iter().map(|argument| match variant(argument) {
            ("lifetime", lifetime) => text(lifetime).to_owned(),
            ("const", constant) => text(&constant["expr"]).to_owned(),
            (_, value) => self.type_of(value),
        });
        format!("{name}{}", enclosed("<", arguments.chain(constraints), ">"))
    }

    pub fn bounds(&self, bounds: &Value) -> Vec<String> {
        let bounds = list(bounds).iter().map(|bound| match variant(bound) {
            ("outlives", lifetime) => text(lifetime).to_owned(),
            ("use", captured) => format!("use<{}>", joined(list(captured).iter().map(|name| text(variant(name).1)))),
            (_, bound) => self.trait_bound(bound),
        });
        bounds.collect()
    }

    fn trait_bound(&self, bound: &Value) -> String {
        format!("{}{}{}", binder(bound), if bound["modifier"] == "maybe" { "?" } else { "" }, self.path(&bound["trait"], Vec::new()))
    }
}

fn binder(bound: &Value) -> String {
    enclosed("for<", names(&bound["generic_params"]), "> ")
}

pub fn names(parameters: &Value) -> impl Iterator<Item = &str> {
    list(parameters).iter().map(|parameter| text(&parameter["name"]))
}

pub fn joined(parts: impl IntoIterator<Item = impl ToString>) -> String {
    parts.into_iter().map(|part| part.to_string()).collect::<Vec<_>>().join(", ")
}

/// `parts` between `open` and `close`, or nothing if they are empty.
pub fn enclosed(open: &str, parts: impl IntoIterator<Item = impl ToString>, close: &str) -> String {
    let parts = joined(parts);
    if parts.is_empty() { parts } else { format!("{open}{parts}{close}") }
}

/// Replaces the markers, and shortens the lifetimes that `runtime::boxed` declares.
pub fn finish(code: &str) -> String {
    code.replace(UNNAMED, "_").replace(NESTED, ELIDED).replace("&'_ ", "&").replace("'async_recursion", "'r").replace("'life", "'l")
}
