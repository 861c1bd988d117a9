//! `cargo ci console`: lints the console's scripts, or runs its browser tests. Tools and tests are in `ci/console/`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::{server, workspace};

const ASSET_LIST: &str = "node/admin/src/asset_list.rs";
/// Ways to turn text into markup.
const BANNED: [&str; 7] =
    ["innerHTML", "outerHTML", "insertAdjacentHTML", "HTMLUnsafe", "createContextualFragment", "document.write", "srcdoc"];

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    if arguments == ["--lint"] {
        return lint();
    }
    let (mut tests, mut binary) = (npm(&["test"]), None);
    for option in arguments.chunks(2) {
        match (option[0].as_str(), option.get(1)) {
            ("--binary", Some(file)) => binary = Some(PathBuf::from(file)),
            (flag @ ("--keys" | "--upload-mib"), Some(number)) if number.parse::<u32>().is_ok_and(|number| number > 0) => {
                tests.env(if flag == "--keys" { "CONSOLE_KEYS" } else { "CONSOLE_UPLOAD_MIB" }, number);
            }
            _ => return Err("console takes --lint alone, or --binary FILE, --keys NUMBER and --upload-mib NUMBER".to_owned()),
        }
    }
    install()?;
    let binary = binary.map_or_else(server::build_release, Ok)?;
    let binary = binary.canonicalize().map_err(|error| format!("{}: {error}", binary.display()))?;
    workspace::run(tests.env("CONSOLE_BINARY", binary)).map(workspace::exit_code)
}

fn lint() -> Result<ExitCode, String> {
    let wrong = check_files(workspace::root()).map_err(|error| format!("cannot read the console's files: {error}"))?;
    if !wrong.is_empty() {
        println!("{}", wrong.join("\n"));
        return Ok(ExitCode::FAILURE);
    }
    install()?;
    workspace::run(&mut npm(&["run", "lint"])).map(workspace::exit_code)
}

/// Files that are not embedded, or that use a banned word.
fn check_files(root: &Path) -> std::io::Result<Vec<String>> {
    let list = std::fs::read_to_string(root.join(ASSET_LIST))?;
    let (listed, mut wrong): (BTreeSet<&str>, _) = (list.split('"').collect(), Vec::new());
    for file in std::fs::read_dir(root.join("node/console"))? {
        let file = file?;
        let (name, text) = (file.file_name().to_string_lossy().into_owned(), std::fs::read_to_string(file.path())?);
        if !listed.contains(name.as_str()) {
            wrong.push(format!("node/console/{name} is not served: add it to {ASSET_LIST}"));
        }
        let used = BANNED.iter().filter(|word| text.contains(**word));
        wrong.extend(used.map(|word| format!("node/console/{name} uses {word}: build elements with dom.js")));
    }
    Ok(wrong)
}

/// Installs the tools of the lock file, unless exactly those are installed.
fn install() -> Result<(), String> {
    let (lock, installed) = (tools().join("package-lock.json"), tools().join("node_modules/.installed-lock"));
    let wanted = std::fs::read(&lock).map_err(|error| format!("{}: {error}", lock.display()))?;
    if std::fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    workspace::must("installing the console's tools with npm", &mut npm(&["ci", "--include=dev"]))?;
    std::fs::write(&installed, wanted).map_err(|error| format!("{}: {error}", installed.display()))
}

fn tools() -> PathBuf {
    workspace::root().join("ci/console")
}

fn npm(arguments: &[&str]) -> Command {
    let mut command = Command::new("npm");
    command.current_dir(tools()).args(arguments);
    command
}
