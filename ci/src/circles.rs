//! Import circles within one crate: between its files, and between its top modules.
//!
//! A folder's root file (`x.rs`, `x/mod.rs`, `lib.rs`) and its parts may use each other: that is normal Rust. Every other circle
//! is refused, also one among the parts alone.
//!
//! Two folders can depend on each other although no files do: `a/x.rs` uses `b/y.rs`, and `b/z.rs` uses `a/w.rs`. Then neither can be
//! understood first. So the same rule is applied to the *top modules*, which the crate's root file declares, each with all its parts.
//!
//! A path counts for the file that defines the item, not for one that re-exports it. Test code is ignored, and so are method calls,
//! which name no file.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::blank;
use crate::tree::Tree;

/// The longest chain of re-exports that is followed. It also ends the search for a name that seems to import itself.
const REEXPORTS_MAX: usize = 8;

/// A circle of top modules that only a rebuild of its crate would open: (source folder, its modules, why). No other module may join it.
type Exception = (&'static str, &'static str, &'static str);

const EXCEPTIONS: [Exception; 3] = [
    (
        "crates/control/src",
        "catch_up changes client commands directory level live_map messages reason root root_messages rows trust volume_table",
        "commands, rows and messages are stored or sent, and each file holds such types together with the code that applies or fetches them",
    ),
    ("crates/metadata/src", "format machine", "the stored commands embed twenty types that lie with their rules in the state machine"),
    (
        "node/local/src",
        "discovery drives map_follower notes report state_folder table_follower",
        "`drives` and `notes` each hold both what the followers build on, and jobs that need the followers",
    ),
];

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

/// A module, and one that it uses.
type Step<'a> = (&'a str, &'a str);

/// The refused circles of all crates, and the exceptions that are no longer needed.
pub fn check(tree: &Tree) -> Vec<String> {
    check_except(tree, &EXCEPTIONS)
}

fn check_except(tree: &Tree, exceptions: &[Exception]) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut unused = exceptions.to_vec();
    for (root, _) in tree.files().filter(|(path, _)| path.ends_with("/src/lib.rs") || path.ends_with("/src/main.rs")) {
        let (folder, _) = root.rsplit_once('/').expect("the filter asks for a slash");
        let mut modules = Modules(BTreeMap::new());
        modules.load(tree, "crate", root, folder);
        let graph = modules.graph();
        for circle in refused(&graph, graph.keys().copied().collect()) {
            let example: String = shortest_round(&graph, &circle).into_iter().map(|step| modules.show_import(&graph, step)).collect();
            wrong.push(format!("{folder}: an import circle: {}{example}", names(&circle)));
        }
        let tops = between_top_modules(&graph);
        for circle in refused(&tops, tops.keys().copied().collect()) {
            let names = names(&circle);
            if let Some(index) = unused.iter().position(|(place, modules, _)| *place == folder && *modules == names) {
                unused.remove(index);
                continue;
            }
            let round = shortest_round(&tops, &circle);
            let crosses = |(from, to): &Step| round.contains(&(top_module(from), top_module(to)));
            let example: String = steps(&graph).filter(crosses).map(|step| modules.show_import(&graph, step)).collect();
            wrong.push(format!("{folder}: a circle of top modules: {names}{example}"));
        }
    }
    for (folder, modules, _) in unused {
        wrong.push(format!("ci/src/circles.rs: {folder} has no circle of exactly `{modules}`: shorten or remove that exception"));
    }
    wrong
}

fn names(circle: &BTreeSet<&str>) -> String {
    circle.iter().map(|name| name.trim_start_matches("crate::")).collect::<Vec<_>>().join(" ")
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

    /// A line that says by which paths one file uses another.
    fn show_import(&self, graph: &Graph, (from, to): Step) -> String {
        let paths: Vec<&str> = graph[from][to].iter().copied().take(4).collect();
        format!("\n    {} uses {}: {}", self.0[from].path, self.0[to].path, paths.join(", "))
    }
}

/// `graph` with each top module in place of its parts. It keeps no paths.
fn between_top_modules<'a>(graph: &Graph<'a>) -> Graph<'a> {
    let mut tops: Graph = graph.keys().map(|name| (top_module(name), BTreeMap::new())).collect();
    for (from, to) in steps(graph).filter(|(from, to)| top_module(from) != top_module(to)) {
        tops.entry(top_module(from)).or_default().entry(top_module(to)).or_default();
    }
    tops
}

/// `crate::log` for `crate::log::batch`. The crate's root file stands for itself.
fn top_module(name: &str) -> &str {
    name.match_indices("::").nth(1).map_or(name, |(end, _)| &name[..end])
}

fn steps<'a>(graph: &Graph<'a>) -> impl Iterator<Item = Step<'a>> {
    graph.iter().flat_map(|(from, used)| used.keys().map(move |to| (*from, *to)))
}

/// The shortest refused round within `circle`. A large circle is opened one such round at a time.
fn shortest_round<'a>(graph: &Graph<'a>, circle: &BTreeSet<&'a str>) -> Vec<Step<'a>> {
    let mut rounds = Vec::new();
    for start in circle {
        let mut routes = routes(graph, circle, start);
        routes.retain(|end, route| graph[end].contains_key(start) && root_of(route).is_none());
        rounds.extend(routes.into_values());
    }
    let round = rounds.into_iter().min_by_key(Vec::len).unwrap_or_default();
    round.iter().copied().zip(round.iter().copied().cycle().skip(1)).collect()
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

    fn check(tree: &Tree) -> Vec<String> {
        check_except(tree, &[])
    }

    fn circles(code: &[(&str, &str)]) -> Vec<String> {
        let wrong = check(&tree(code));
        wrong.iter().filter_map(|text| text.lines().next()?.strip_prefix("x/src: an import circle: ")).map(str::to_owned).collect()
    }

    #[test]
    fn a_circle_is_shown_with_its_imports() {
        assert_eq!(
            check(&tree(&[("a", "use crate::{b::B, f};"), ("b", "fn b() { super::a::run::<u8>() }")]))[0],
            "x/src: an import circle: a b\n    x/src/a.rs uses x/src/b.rs: crate::b::B\n    x/src/b.rs uses x/src/a.rs: super::a::run"
        );
    }

    #[test]
    fn top_modules_import_each_other_in_one_direction_even_where_no_files_form_a_circle() {
        assert_eq!(
            check(&tree(&[("f/p", "use crate::a::A;"), ("a", "use crate::f::q::Q;")])),
            [concat!(
                "x/src: a circle of top modules: a f",
                "\n    x/src/a.rs uses x/src/f/q.rs: crate::f::q::Q",
                "\n    x/src/f/p.rs uses x/src/a.rs: crate::a::A"
            )]
        );
        let longer = check(&tree(&[("f/p", "use crate::a::A;"), ("a", "use crate::b::B;"), ("b", "use crate::f::q::Q;")]));
        assert!(longer[0].starts_with("x/src: a circle of top modules: a b f\n"), "{longer:?}");
        assert!(check(&tree(&[("f/p", "use crate::a::A;"), ("f/q", "use super::p::P;"), ("b", "use crate::f::q::Q;")])).is_empty());
        assert!(check(&tree(&[("lib", "use f::q::Q; pub struct Root;"), ("f/p", "use crate::Root;")])).is_empty());
    }

    #[test]
    fn an_exception_covers_exactly_its_circle_and_must_go_with_it() {
        let wrong = |code: &[(&str, &str)]| check_except(&tree(code), &[("x/src", "a f", "a reason")]);
        assert!(wrong(&[("f/p", "use crate::a::A;"), ("a", "use crate::f::q::Q;")]).is_empty());
        let joined = wrong(&[("f/p", "use crate::a::A;"), ("a", "use crate::{b::B, f::q::Q};"), ("b", "use crate::f::q::Q;")]);
        assert!(joined[0].starts_with("x/src: a circle of top modules: a b f\n"), "{joined:?}");
        assert_eq!(wrong(&[]), ["ci/src/circles.rs: x/src has no circle of exactly `a f`: shorten or remove that exception"]);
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
