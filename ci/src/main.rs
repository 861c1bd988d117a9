//! `cargo ci`: everything that checks or measures Keepstone, behind one command.

mod bench;
mod blank;
mod chaos;
mod checkout;
mod children;
mod circles;
mod clients;
#[cfg(test)]
mod commit;
mod console;
mod copied_texts;
mod coverage;
mod edges;
mod findings;
mod fuzz;
mod invariant_bugs;
mod invariants;
mod last_release;
mod links;
mod markdown;
mod package;
mod parallel;
mod planted;
mod platforms;
mod python;
mod release;
mod server;
mod sim;
mod sources;
mod test;
mod tools;
mod tree;
mod workspace;

use std::process::ExitCode;

const HELP: &str = "\
Checks and measures Keepstone.

Usage: cargo ci COMMAND [OPTIONS]

Commands:
  test      the tests, under fixed seeds
              --quick          only the real binary: S3 requests, kills, three zones and released data
              --lints          also the lints: all that must pass before a change lands
              --full           also the lints, the slow tests, every scenario, new seeds, longer chaos and the planted bugs;
                               after an interruption, the same command goes on with what has not passed
              --also STEP      also this step (may be repeated)
              --only STEP      just this step (may be repeated); --list names them
              --from STEP      this step and those after it
              --wall SECONDS   also sweep under new seeds for so long (default with --full: 120; 0 for none)
              --verbose        show the output of passing steps too
  edges     dependencies of crates, import circles, banned names, anchors of planted bugs, references in the docs
  python    formatting, lints and types of ci/hardware and ci/platforms
  sim ...   the simulator, built for it: `cargo sim` is the same (try `cargo sim --help`)
  planted VERB ...
            `cargo VERB ...` for the simulation, in the copy of this tree that has the planted bugs
  invariant-bugs
            shows that the planted bugs of docs/invariants.md are found
  coverage  the lines of the product that no run of a sweep reaches; takes the arguments of `cargo sim sweep`
            (default: all --wall 900)
  chaos ... scenarios on a cluster of real processes; needs root (try `cargo ci chaos --help`)
  judge ... the consistency of any S3 store (try `cargo ci judge --help`)
  bench     S3 on loopback against the machine's limits, and against MinIO, SeaweedFS and Garage if they are installed
              --quick          small and short; more: cargo ci bench --help
              --only features  every feature beside MinIO instead; more: cargo ci bench --only features --help
              --hardware       on emulated hard disks and links instead; needs root; more: cargo ci bench --hardware --help
  clients   S3 tools, SDKs and a browser against the real binary, over HTTP and TLS
              --quick          up to 64 MiB instead of 5 GiB
              --max-size SIZE  like 512MiB or 5GiB
              --only CLIENT    just this client (may be repeated)
              --binary FILE    another keepstone than the release build of this checkout
  console   each task of the console in headless Chromium; screenshots go to target/console
              --binary FILE    another keepstone than the release build of this checkout
              --upload-mib N   the size of the large upload (default: 40)
              --keys N         the keys of the bucket that is paged through (default: 250)
              --lint           instead: formatting, lints and types of its scripts
  package   the Debian package, a tarball and their SHA-256 sums, in target/package
              --binary FILE    another keepstone than this checkout in the profile dist
  platforms the images, Compose files, Debian package, chart and alerts on their platforms, and btrfs and ZFS; needs root
              --only PLATFORM  just this one (may be repeated); `compiled`, the image's own build, runs only so
              --binary FILE    another keepstone than this checkout in the profile dist
              --released FILE  where upgrades begin, instead of a build of the last release
  fuzz --minutes N [PART...]
            searches the committed code for bugs under new seeds, and writes each failure to chaos-scenarios/open.
            The parts take turns: scenarios (with the drills) and swarm, unless you name others. chaos, operator,
            accidents and soak run on real processes, and need root and an idle machine
              --jobs N         simulated runs or accidents at once (default: one for each processor)
              --bug NAME       search the simulator with this planted bug
              --binary FILE    another keepstone for the real processes than the test build of this checkout
              --released FILE  where upgrades begin, instead of a build of the last release
  release [PART...]
            all that a release must pass and has not passed on this commit, under fixed seeds. It fails while
            chaos-scenarios/open has a finding. Named parts run in that order, and again after a failure.
            Several such commands may run side by side
              --list           run nothing; show each part and its result
              --without PART   leave out a part that this machine cannot run (may be repeated); the result names it
              --minutes N      begin no run after so many minutes
              --record FILE    where the results are kept (default: target/ci/release/record.txt)
  help      this

Exit code: 0 all passed, 1 something failed, 2 wrong usage, or something could not be run.
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (command, rest) = match arguments.split_first() {
        Some((command, rest)) => (command.as_str(), rest),
        None => ("help", &[][..]),
    };
    let outcome = match command {
        "sim" => sim::run(rest),
        "chaos" => chaos::run(rest),
        "judge" => chaos::judge(rest),
        "bench" => bench::run(rest),
        "help" | "--help" | "-h" => Ok(help()),
        "test" | "edges" | "clients" | "console" | "coverage" | "package" | "platforms" | "release" | "planted" | "invariant-bugs"
        | "python" | "fuzz"
            if workspace::wants_help(rest) =>
        {
            Ok(help())
        }
        "test" => test::run(rest),
        "edges" => edges::run(rest),
        "python" => python::run(rest),
        "planted" => planted::run(rest),
        "invariant-bugs" => invariant_bugs::run(rest),
        "coverage" => coverage::run(rest),
        "clients" => clients::run(rest),
        "console" => console::run(rest),
        "package" => package::run(rest),
        "platforms" => platforms::run(rest),
        "fuzz" => fuzz::run(rest),
        "release" => release::run(rest),
        other => Err(format!("no command \"{other}\"; `cargo ci help` lists them")),
    };
    outcome.unwrap_or_else(|reason| {
        eprintln!("cargo ci: {reason}");
        ExitCode::from(2)
    })
}

fn help() -> ExitCode {
    print!("{HELP}");
    ExitCode::SUCCESS
}
