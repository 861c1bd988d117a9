//! Import circles between the files of one crate.
//!
//! A folder's root file (`x.rs`, `x/mod.rs`, `lib.rs`) and its parts may use each other: that is normal Rust. Every other circle
//! is refused, also one among the parts alone. A path counts for the file that defines the item, not for one that re-exports it.
//! Test code is ignored, and so are method calls, which name no file.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::blank;
use crate::tree::Tree;

/// The longest chain of re-exports that is followed. It also ends the search for a name that seems to import itself.
const REEXPORTS_MAX: usize = 8;

/// One source file, without comments, strings and tests.
struct Module {
    path: String,
    code: String,
    imports: Vec<blank::Import>,
}

/// The files of a crate by their module path, like `crate::log::batch`.
struct Modules(BTreeMap<String, Module>);

/// Module -> a module that it uses -> the paths by which it does.
type Graph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, BTreeSet<&'a str>>>;

/// The refused circles of all crates.
pub fn check(tree: &Tree) -> Vec<String> {
    let mut wrong = Vec::new();
    for (root, _) in tree.files().filter(|(path, _)| path.ends_with("/src/lib.rs") || path.ends_with("/src/main.rs")) {
        let (folder, _) = root.rsplit_once('/').expect("the filter asks for a slash");
        let mut modules = Modules(BTreeMap::new());
        modules.load(tree, "crate", root, folder);
        let graph = modules.graph();
        for circle in refused(&graph, graph.keys().copied().collect()) {
            let names = circle.iter().map(|name| name.trim_start_matches("crate::")).collect::<Vec<_>>().join(" ");
            wrong.push(format!("{folder}: an import circle: {names}{}", modules.example(&graph, &circle)));
        }
    }
    wrong
}

impl Modules {
    /// Add the file at `path` as the module `name`, and the modules that it declares, whose files are in `folder`.
    fn load(&mut self, tree: &Tree, name: &str, path: &str, folder: &str) {
        let Some(text) = tree.text(path) else { return };
        let code = blank::without_tests(&blank::without_words(text));
        for at in blank::words(&code, "mod") {
            let part = code[at + "mod".len()..].split([';', '{']).next().unwrap_or_default().trim();
            for path in [format!("{folder}/{part}.rs"), format!("{folder}/{part}/mod.rs")] {
                self.load(tree, &format!("{name}::{part}"), &path, &format!("{folder}/{part}"));
            }
        }
        self.0.insert(name.to_owned(), Module { path: path.to_owned(), imports: blank::imports(&code), code });
    }

    fn graph(&self) -> Graph<'_> {
        let mut graph = Graph::new();
        for (name, module) in &self.0 {
            let used = graph.entry(name).or_default();
            for path in module.imports.iter().map(|import| import.path.as_str()).chain(blank::paths(&module.code)) {
                let target = self.resolve(name, path, REEXPORTS_MAX);
                if target != name {
                    used.entry(target).or_default().insert(path);
                }
            }
        }
        graph
    }

    /// The module that defines what `path` means in the module `from`. For an item of another crate, the module that imports it.
    fn resolve<'a>(&'a self, from: &'a str, path: &str, reexports: usize) -> &'a str {
        if path.is_empty() || path == "*" || reexports == 0 {
            return from;
        }
        let (first, rest) = path.split_once("::").unwrap_or((path, ""));
        let next = match first {
            "crate" => Some("crate"),
            "self" => Some(from),
            "super" => from.rsplit_once("::").map(|(parent, _)| parent),
            part => self.0.get_key_value(&format!("{from}::{part}")).map(|(name, _)| name.as_str()),
        };
        if let Some(next) = next {
            return self.resolve(next, rest, reexports);
        }
        let imports = &self.0[from].imports;
        if let Some(import) = imports.iter().find(|import| import.name == first) {
            return self.resolve(from, &format!("{}::{rest}", import.path), reexports - 1);
        }
        let mut globs = imports.iter().filter(|import| import.name == "*").map(|glob| self.resolve(from, &glob.path, reexports - 1));
        let source = globs.find(|source| *source != from && blank::words(&self.0[*source].code, first).next().is_some());
        source.map_or(from, |source| self.resolve(source, path, reexports - 1))
    }

    /// The shortest refused round within `circle`, one import a line. A large circle is opened one such round at a time.
    fn example(&self, graph: &Graph, circle: &BTreeSet<&str>) -> String {
        let mut rounds = Vec::new();
        for start in circle {
            let mut routes = routes(graph, circle, start);
            routes.retain(|end, route| graph[end].contains_key(start) && root_of(route).is_none());
            rounds.extend(routes.into_values());
        }
        let round = rounds.into_iter().min_by_key(Vec::len).unwrap_or_default();
        let mut text = String::new();
        for (from, to) in round.iter().zip(round.iter().cycle().skip(1)) {
            let paths: Vec<&str> = graph[from][to].iter().copied().take(4).collect();
            text += &format!("\n    {} uses {}: {}", self.0[*from].path, self.0[*to].path, paths.join(", "));
        }
        text
    }
}

/// The largest sets in `among` whose modules all reach each other, other than through the root file of a folder that holds the set.
fn refused<'a>(graph: &Graph<'a>, mut among: BTreeSet<&'a str>) -> Vec<BTreeSet<&'a str>> {
    let mut circles = Vec::new();
    while let Some(&first) = among.first() {
        let reached = routes(graph, &among, first).into_keys();
        let circle: Vec<&str> = reached.filter(|other| routes(graph, &among, other).contains_key(first)).collect();
        among.retain(|name| !circle.contains(name));
        match root_of(&circle) {
            Some(root) => circles.extend(refused(graph, circle.into_iter().filter(|name| *name != root).collect())),
            None => circles.push(circle.into_iter().collect()),
        }
    }
    circles
}

/// The one of `modules` that has all the others as its parts.
fn root_of<'a>(modules: &[&'a str]) -> Option<&'a str> {
    let root = *modules.iter().min()?;
    modules.iter().all(|name| *name == root || name.starts_with(&format!("{root}::"))).then_some(root)
}

/// A shortest route from `start` to each module that it reaches within `among`, both ends included.
fn routes<'a>(graph: &Graph<'a>, among: &BTreeSet<&str>, start: &'a str) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut routes = BTreeMap::from([(start, vec![start])]);
    let mut queue = VecDeque::from([start]);
    while let Some(from) = queue.pop_front() {
        for &to in graph[from].keys() {
            if among.contains(to) && !routes.contains_key(to) {
                routes.insert(to, [&routes[from][..], &[to]].concat());
                queue.push_back(to);
            }
        }
    }
    routes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A crate with the modules `a`, `b` and `f`; `f` has the parts `p` and `q`. `code` is added to these files.
    fn tree(code: &[(&str, &str)]) -> Tree {
        let files = [("lib", "mod a; mod b; pub mod f;"), ("a", ""), ("b", ""), ("f/mod", "mod p; mod q;"), ("f/p", ""), ("f/q", "")];
        let mut texts: BTreeMap<String, String> = BTreeMap::new();
        for (name, text) in files.iter().chain(code) {
            texts.entry(format!("x/src/{name}.rs")).or_default().push_str(text);
        }
        Tree::of(&texts.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect::<Vec<_>>())
    }

    fn circles(code: &[(&str, &str)]) -> Vec<String> {
        let wrong = check(&tree(code));
        wrong.iter().filter_map(|text| text.lines().next()).map(|line| line.replace("x/src: an import circle: ", "")).collect()
    }

    #[test]
    fn a_circle_is_shown_with_its_imports() {
        assert_eq!(
            check(&tree(&[("a", "use crate::{b::B, f};"), ("b", "fn b() { super::a::run::<u8>() }")])),
            ["x/src: an import circle: a b\n    x/src/a.rs uses x/src/b.rs: crate::b::B\n    x/src/b.rs uses x/src/a.rs: super::a::run"]
        );
    }

    #[test]
    fn a_reexport_hides_no_circle_and_makes_none() {
        for lib in ["pub use a::A;", "pub use crate::a::{Other as A};", "pub use a::*;"] {
            assert_eq!(circles(&[("lib", lib), ("a", "use crate::b::B; pub struct A;"), ("b", "use crate::A;")]), ["a b"], "{lib}");
        }
        assert!(circles(&[("f/mod", "pub use p::P; use crate::a::A;"), ("a", "use crate::f::P;")]).is_empty());
    }

    #[test]
    fn only_a_root_file_and_its_parts_may_use_each_other() {
        assert!(circles(&[("f/mod", "use p::P;"), ("f/p", "use super::{F, q::Q};"), ("f/q", "use super::F;")]).is_empty());
        assert_eq!(circles(&[("f/mod", "use p::P;"), ("f/p", "use super::{F, q::Q};"), ("f/q", "use super::P;")]), ["f::p f::q"]);
        assert_eq!(circles(&[("f/mod", "fn f() { p::run() }"), ("f/p", "use crate::a::A;"), ("a", "use crate::f::F;")]), ["a f f::p"]);
    }

    #[test]
    fn tests_comments_and_other_crates_do_not_count() {
        for b in ["#[cfg(test)] mod tests { use crate::a::A; }", "/// [`crate::a::A`]", "use other::a::A;", "use a::A;"] {
            assert!(circles(&[("a", "use crate::b::B;"), ("b", b)]).is_empty(), "{b}");
        }
        assert!(circles(&[("f/p", "use crate::a::A;"), ("a", "use crate::f::F;"), ("f/mod", "use other::{p::P, Q};")]).is_empty());
        assert!(circles(&[("lib", "#[cfg(test)] mod s; #[cfg(test)] mod t;"), ("s", "use crate::t;"), ("t", "use crate::s;")]).is_empty());
    }
}
