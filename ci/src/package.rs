//! `cargo ci package`: the Debian package, a tarball and their SHA-256 sums, in `target/package/`. Their parts are in `node/packaging/`.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::{server, workspace};

const SUMS: &str = "SHA256SUMS";

fn folder() -> PathBuf {
    workspace::root().join("target/package")
}

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    // Before the build, which takes minutes.
    let tools = Command::new("dpkg-shlibdeps").arg("--version").output();
    tools.map_err(|error| format!("cannot start dpkg-shlibdeps: {error}. Install it (Debian: apt-get install dpkg-dev)"))?;
    let binary = match arguments {
        [] => server::build("dist", "keepstone")?,
        [flag, file] if flag == "--binary" => PathBuf::from(file),
        _ => return Err("the only option of package is --binary FILE".to_owned()),
    };
    let binary = binary.canonicalize().map_err(|error| format!("{}: {error}", binary.display()))?;
    let folder = folder();
    let fail = |error: std::io::Error| format!("{}: {error}", folder.display());
    if folder.exists() {
        std::fs::remove_dir_all(&folder).map_err(fail)?;
    }
    std::fs::create_dir_all(&folder).map_err(fail)?;
    for script in ["debian/build.sh", "tarball.sh"] {
        let status = workspace::run(Command::new(workspace::root().join("node/packaging").join(script)).arg(&binary).arg(&folder))?;
        if !status.success() {
            return Ok(workspace::exit_code(status));
        }
    }
    let sums = shell(&format!("sha256sum -- *.deb *.tar.gz >{SUMS} && cat {SUMS}"))?;
    println!("{sums}");
    Ok(ExitCode::SUCCESS)
}

/// The sums and names of the files as one line, if the files have these sums.
pub fn checked_sums() -> Result<String, String> {
    Ok(shell(&format!("sha256sum --check --quiet {SUMS} && cat {SUMS}"))?.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// The same, if the binaries in both files say that they were built from `commit`.
pub fn checked_sums_of(commit: &str) -> Result<String, String> {
    for unpack in ["dpkg-deb --fsys-tarfile *.deb | tar -xO ./usr/bin/keepstone", "tar -xzOf *.tar.gz --wildcards '*/keepstone'"] {
        let version = shell(&format!("trap 'rm -f binary' EXIT; {unpack} >binary && chmod +x binary && ./binary --version"))?;
        if !version.contains(&format!("(commit {commit}")) {
            return Err(format!("the packed binary says `{version}`, but the commit is {commit}: see node/build.rs"));
        }
    }
    checked_sums()
}

fn shell(line: &str) -> Result<String, String> {
    workspace::output(Command::new("sh").current_dir(folder()).args(["-c", line]))
}
