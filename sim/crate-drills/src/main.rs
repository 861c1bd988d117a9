//! The program that `cargo sim drill` runs for the drills of single crates.

#[cfg(madsim)]
fn main() -> std::process::ExitCode {
    use clap::Parser;
    use sim_base::driver::process::{self, DrillArguments, refuse};

    #[derive(Parser)]
    #[command(name = "cargo sim", bin_name = "cargo sim")]
    enum Command {
        /// Run one seed of a drill; the last line on stdout is the event hash
        Drill(DrillArguments),
    }

    runtime::side::pin_address_space();
    let Command::Drill(arguments) = Command::parse();
    if !crate_drills::DRILLS.contains(&arguments.drill) {
        return refuse("this program has only the drills of single crates; use `cargo sim drill`".to_owned());
    }
    if arguments.options.timeline.is_some() {
        return refuse("a drill of a single crate has no timeline; run it with --log or --events".to_owned());
    }
    sim_base::log::start(arguments.options.log.as_deref())
        .and_then(|()| process::drill(|drill, seed| Box::pin(crate_drills::run(drill, seed)), &arguments, |_| Ok(())))
        .unwrap_or_else(refuse)
}

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    eprintln!("crate-drills: built for production; run them as `cargo sim drill ...`");
    std::process::ExitCode::from(2)
}
