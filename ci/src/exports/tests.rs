//! The program of a small library, compiled against changed versions of that library.

use std::path::PathBuf;
use std::process::Command;

use super::{Libraries, program, rustdoc};
use crate::workspace;

const LIBRARY: &str = "
mod private {
    #[derive(Clone)] pub enum Closed { Unit, Pair(u8, String) }
    #[non_exhaustive] pub enum Open { First, #[non_exhaustive] Second { count: u32 } }
}
pub use private::*;
pub mod former { #[doc(hidden)] pub use crate::Closed as Shut; }
pub struct Literal { pub size: u64 }
#[non_exhaustive] pub struct Growing { pub name: String }
pub struct Opaque<'a, T: Copy> { pub shown: &'a T, secret: i8 }
impl<T: Copy> Opaque<'_, T> {
    pub const LIMIT: usize = 1;
    pub fn find(&self, key: &str, test: impl Fn(&T) -> bool) -> Option<&T> { None }
}
pub fn free() {}
pub async fn wait() { async {}.await }
pub trait Machine: Send { type Reply; fn apply(&self) -> Self::Reply; fn stop(&self) {} }
";

/// A folder with the program of [`LIBRARY`].
struct Release(PathBuf);

impl Release {
    fn new(name: &str) -> Release {
        let folder = std::env::temp_dir().join(format!("keepstone-exports-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("small.rs"), LIBRARY).unwrap();
        workspace::output(&mut rustdoc::command("small", &folder.join("small.rs"), &folder)).unwrap();
        let documents = [rustdoc::read(&folder.join("small.json")).unwrap()];
        std::fs::write(folder.join("program.rs"), program::generate(&Libraries::new(&documents), "0000000")).unwrap();
        Release(folder)
    }

    /// Compiles the program against the library with `new` in place of `old`.
    fn compile(&self, old: &str, new: &str) -> Result<String, String> {
        assert!(LIBRARY.contains(old), "{old}");
        std::fs::write(self.0.join("small.rs"), LIBRARY.replace(old, new)).unwrap();
        let rustc = |file: &str, more: &[&str]| {
            let mut command = Command::new("rustc");
            command.args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "--cap-lints=allow"]).args(more);
            workspace::output(command.arg("--out-dir").arg(&self.0).arg("-L").arg(&self.0).arg(self.0.join(file)))
        };
        rustc("small.rs", &[]).unwrap();
        rustc("program.rs", &["--extern=small"])
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[test]
fn a_change_that_breaks_callers_fails_the_program() {
    let release = Release::new("broken");
    for (old, new, error) in [
        ("Unit,", "Unit, Added,", "E0004"),
        ("size: u64", "size: u64, pub added: u8", "E0063"),
        ("pub fn free() {}", "", "E0432"),
        ("as Shut", "as Renamed", "E0432"),
        ("pub const LIMIT", "const LIMIT", "E0624"),
        ("size: u64", "size: u32", "E0308"),
        ("count: u32", "count: u64", "E0308"),
        ("name: String", "name: Box<String>", "E0308"),
        ("key: &str", "key: String", "E0308"),
        ("-> bool", "-> bool + Send", "E0277"),
        ("#[derive(Clone)]", "", "E0277"),
        ("secret: i8", "secret: *const i8", "E0277"),
        ("async {}.await", "let held = std::rc::Rc::new(1); async {}.await", "cannot be sent"),
        ("fn stop(&self) {}", "fn stop(&self);", "E0046"),
        ("Machine: Send", "Machine: Send + Sync", "E0277"),
    ] {
        let outcome = release.compile(old, new);
        assert!(outcome.as_ref().is_err_and(|message| message.contains(error)), "{old} -> {new}: {outcome:?}");
    }
}

#[test]
fn a_compatible_change_passes() {
    let release = Release::new("compatible");
    for (old, new) in [
        ("private", "moved"),
        ("First,", "First, Added,"),
        ("count: u32", "count: u32, added: u8"),
        ("name: String", "name: String, pub added: u8"),
        ("secret: i8", "secret: i8, pub added: u8"),
        ("type Reply;", "type Reply; fn added(&self) {}"),
    ] {
        assert_eq!(release.compile(old, new), Ok(String::new()), "{old} -> {new}");
    }
}
