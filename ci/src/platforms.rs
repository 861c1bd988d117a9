//! `cargo ci platforms`: the files of `node/packaging/` on the platforms that they are for, and the binary on btrfs and ZFS.
//!
//! Each is driven by `ci/platforms/NAME.py`, in network, mount and process namespaces of its own. So it reaches no other machine, and
//! leaves no mount or process behind. All that it needs is installed before.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use crate::{last_release, server, tools, workspace};

pub const PLATFORMS: [&str; 8] = ["images", "test_image", "compose", "debian", "chart", "alerts", "btrfs", "zfs"];
/// The image's compiling stage. It runs only by name, because it is an optimised build from nothing.
const COMPILED: &str = "compiled";
/// These run in containers, and get the last release, at which an upgrade begins.
const IN_CONTAINERS: [&str; 4] = ["images", "test_image", "compose", "debian"];
/// What containers need: a program or file, and its Debian package.
const ENGINE: [(&str, &str); 8] = [
    ("runc", "runc"),
    ("/usr/lib/podman/netavark", "netavark"),
    ("/usr/lib/podman/aardvark-dns", "aardvark-dns"),
    ("podman", "podman"),
    ("iptables", "iptables"),
    ("debootstrap", "debootstrap"),
    ("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring"),
    ("dpkg-scanpackages", "dpkg-dev"),
];
/// The shell stays as the first process, and reaps the daemons.
const INSIDE: &str = r#"mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm; ip link set lo up; "$@"; exit"#;
/// Debian 12 has it only in the server's package, whose installation would start a daemon.
const UNPACK_PROMTOOL: &str = "mkdir -p tools-alerts; cd tools-alerts; apt-get update -qq
    apt-get download -qq promtool 2>/dev/null || apt-get download -qq prometheus
    dpkg-deb --fsys-tarfile prom*.deb | tar -x --strip-components 2 ./usr/bin/promtool; rm prom*.deb";
/// Builds the programs of the folder `$0`, which use Testcontainers, in a copy.
const BUILD_MODULES: &str = r#"cd tools-test_image; cp -p "$0"/* .
    PATH=$PWD/bin:$PATH npm install --prefix . --ignore-scripts --no-audit --no-fund @testcontainers/minio@12.1.0
    cargo build --quiet --target-dir target"#;

#[derive(Default)]
struct Options {
    only: Vec<String>,
    binary: Option<PathBuf>,
    released: Option<PathBuf>,
}

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let options = parse(arguments)?;
    if !tools::is_root() {
        return Err("platforms needs root, for containers and mounts".to_owned());
    }
    let folder = workspace::root().join("target/platforms");
    let lock = std::fs::create_dir_all(&folder).and_then(|()| std::fs::File::create(folder.join("lock")));
    let lock = lock.map_err(|error| format!("{}: {error}", folder.display()))?;
    lock.try_lock().map_err(|error| format!("another `cargo ci platforms` seems to run in this checkout: {error}"))?;
    let is_named = |name: &str| options.only.iter().any(|only| only == name);
    let mut chosen = Vec::from_iter(PLATFORMS.into_iter().filter(|name| options.only.is_empty() || is_named(name)));
    let needs_binary = !chosen.is_empty();
    chosen.extend(is_named(COMPILED).then_some(COMPILED));
    let venv = tools::python_environment(folder.join("venv"), &["boto3", "pyyaml", "testcontainers[minio]==4.16.0"])?;
    chosen.iter().try_for_each(|name| install(name, &folder))?;
    let binary = match options.binary {
        Some(binary) => binary,
        None if needs_binary => server::build("dist", "keepstone")?,
        None => folder.join("work").join(COMPILED).join("keepstone"),
    };

    let mut failed = Vec::new();
    for name in &chosen {
        let mut driver = driver(name, &folder, &venv)?;
        if IN_CONTAINERS.contains(name) {
            driver.env("RELEASED", options.released.clone().map_or_else(last_release::released, Ok)?);
        }
        if *name == COMPILED {
            let toolchain = workspace::output(Command::new("rustc").args(["--print", "sysroot"]).current_dir(workspace::root()))?;
            driver.env("TOOLCHAIN", toolchain).env("CARGO_HOME", cargo_home()?);
        }
        println!("{name}:");
        if !workspace::run(driver.env("BINARY", &binary))?.success() {
            failed.push(name);
        }
    }
    failed.iter().for_each(|name| println!("FAIL {name}: see {}", folder.join(format!("work/{name}/commands.log")).display()));
    println!("{} passed, {} failed ({})", chosen.len() - failed.len(), failed.len(), binary.display());
    Ok(if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn parse(arguments: &[String]) -> Result<Options, String> {
    let (mut options, mut rest) = (Options::default(), arguments.iter());
    let file = |name: &str| Path::new(name).canonicalize().map_err(|error| format!("{name}: {error}"));
    while let Some(flag) = rest.next() {
        match (flag.as_str(), rest.next()) {
            ("--only", Some(name)) if PLATFORMS.contains(&name.as_str()) || name == COMPILED => options.only.push(name.clone()),
            ("--only", _) => return Err(format!("--only needs one of {}, {COMPILED}", PLATFORMS.join(", "))),
            ("--binary", Some(name)) => options.binary = Some(file(name)?),
            ("--released", Some(name)) => options.released = Some(file(name)?),
            ("--binary" | "--released", None) => return Err(format!("{flag} needs a file")),
            _ => return Err(format!("platforms has no option \"{flag}\"; `cargo ci help` lists them")),
        }
    }
    Ok(options)
}

fn install(name: &str, folder: &Path) -> Result<(), String> {
    let conda = |packages: &[&str]| tools::conda_environment(&folder.join(format!("tools-{name}")), packages);
    tools::debian_file("ip", "iproute2")?;
    if IN_CONTAINERS.contains(&name) || name == COMPILED {
        ENGINE.into_iter().try_for_each(|(program, package)| tools::debian_file(program, package).map(drop))?;
        let mut make = Command::new(workspace::root().join("ci/platforms/base.sh"));
        workspace::must("making the base image", make.arg(base(name, folder)).arg(suite(name)))?;
    }
    match name {
        "test_image" => {
            // Debian 12's podman reports a published port without an address, and Rust's Testcontainers ignores such a port.
            conda(&["nodejs=26", "podman=5"])?;
            let mut build = Command::new("sh");
            build.args(["-ec", BUILD_MODULES]).arg(workspace::root().join("ci/platforms/modules")).current_dir(folder);
            workspace::must("building the Testcontainers modules", &mut build)
        }
        COMPILED => {
            workspace::must("fetching the crates", Command::new("cargo").args(["fetch", "--locked"]).current_dir(workspace::root()))
        }
        "compose" => conda(&["docker-compose"]),
        "chart" => conda(&["kubernetes-server", "kubernetes-client", "kubernetes-helm", "etcd", "openssl"]),
        "alerts" if !folder.join("tools-alerts/bin/promtool").exists() => {
            workspace::must("unpacking promtool", Command::new("sh").args(["-ec", UNPACK_PROMTOOL]).current_dir(folder))
        }
        "btrfs" => tools::debian_file("mkfs.btrfs", "btrfs-progs").map(drop),
        "zfs" => tools::debian("zfs-fuse").map(drop),
        _ => Ok(()),
    }
}

/// The Debian release in the containers of a platform. The images have that of their Containerfile. The package is tried on the oldest
/// release that it must install on, and what is compiled there runs on that release too.
fn suite(name: &str) -> &'static str {
    if name == "debian" || name == COMPILED { "bookworm" } else { "trixie" }
}

fn cargo_home() -> Result<PathBuf, String> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    home.ok_or_else(|| "neither CARGO_HOME nor HOME is set".to_owned())
}

/// Where the base image of a platform is kept.
fn base(name: &str, folder: &Path) -> PathBuf {
    folder.join(format!("base-{}", suite(name)))
}

/// The command of a platform, in an empty folder. It gets none of the caller's variables, which may name an engine or a cluster.
fn driver(name: &str, folder: &Path, venv: &Path) -> Result<Command, String> {
    let work = folder.join("work").join(name);
    let emptied = if work.exists() { std::fs::remove_dir_all(&work) } else { Ok(()) };
    emptied.and_then(|()| std::fs::create_dir_all(&work)).map_err(|error| format!("{}: {error}", work.display()))?;
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--mount-proc", "--kill-child", "bash", "-ec", INSIDE, "bash"]);
    command.arg(venv.join("bin/python")).arg("-Bu").arg(workspace::root().join(format!("ci/platforms/{name}.py")));
    let path = format!("{}/tools-{name}/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", folder.display());
    command.env_clear().env("PATH", path).env("HOME", &work).env("BASE", base(name, folder)).env("AWS_EC2_METADATA_DISABLED", "true");
    command.current_dir(work).stdin(Stdio::null());
    Ok(command)
}
