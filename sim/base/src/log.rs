//! What nodes log. It is shown if the user asks for it. For the drills, warnings and errors are always counted, and the
//! figures of repair are added up. For the judge, errors go to a listener.

use protocol::VolumeId;
use std::collections::BTreeMap;
use std::fmt::{self, Debug, Write};
use std::sync::{Mutex, OnceLock};
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

static WARNINGS: Mutex<Warnings> = Mutex::new(Warnings { count: 0, last: String::new() });
/// By volume and the name of the field.
static SUMS: Mutex<BTreeMap<(u64, &str), u64>> = Mutex::new(BTreeMap::new());
static ERROR_LISTENER: OnceLock<ErrorListener> = OnceLock::new();

/// It runs inside the code that logs.
pub type ErrorListener = Box<dyn Fn(&LoggedError) + Send + Sync>;

/// One line at the level `error`.
pub struct LoggedError {
    /// The path of the module that logs it, such as `drive::slot_file`.
    pub module: &'static str,
    /// The field `drive`: a label or an id.
    pub drive: Option<String>,
    pub message: String,
    /// All fields but the message, each after a space.
    pub fields: String,
}

/// The warnings and errors of all nodes.
#[derive(Clone)]
pub struct Warnings {
    pub count: u64,
    pub last: String,
}

struct Counter;
struct Adder;

/// Count warnings from now on, and show on stderr what `filter` lets through. Call it once in a process.
pub fn start(filter: Option<&str>) -> Result<(), String> {
    let filter = filter.map(|filter| EnvFilter::try_new(format!("{filter},s3s=off"))).transpose().map_err(|error| error.to_string())?;
    let shown = filter.map(|filter| tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false).with_filter(filter));
    let adder = Adder.with_filter(Targets::new().with_target("repair", LevelFilter::INFO));
    tracing_subscriber::registry().with(shown).with(Counter.with_filter(LevelFilter::WARN)).with(adder).init();
    Ok(())
}

/// Show all errors to `listener` from now on. A process has one listener.
pub fn listen_for_errors(listener: ErrorListener) {
    assert!(ERROR_LISTENER.set(listener).is_ok(), "a process makes one run");
}

impl LoggedError {
    fn of(event: &Event<'_>) -> LoggedError {
        let mut error = LoggedError { module: event.metadata().target(), drive: None, message: String::new(), fields: String::new() };
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let value = format!("{value:?}");
            if field.name() == "drive" {
                error.drive = Some(value.trim_matches('"').to_owned());
            }
            match field.name() {
                "message" => error.message = value,
                name => write!(error.fields, " {name}={value}").expect("a string takes any text"),
            }
        });
        error
    }
}

impl fmt::Display for LoggedError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}{}", self.module, self.message, self.fields)
    }
}

/// Those of this process so far.
pub fn warnings() -> Warnings {
    WARNINGS.lock().expect("nothing panics under this lock").clone()
}

impl<S: Subscriber> Layer<S> for Counter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // The binary never shows what s3s logs.
        if event.metadata().target().starts_with("s3s") {
            return;
        }
        if let Some(listener) = ERROR_LISTENER.get().filter(|_| *event.metadata().level() == Level::ERROR) {
            listener(&LoggedError::of(event));
        }
        let mut text = event.metadata().target().to_owned();
        event.record(&mut |field: &Field, value: &dyn Debug| write!(text, " {field}={value:?}").expect("a string takes any text"));
        let mut warnings = WARNINGS.lock().expect("nothing panics under this lock");
        *warnings = Warnings { count: warnings.count + 1, last: text };
    }
}

/// The sum of a field over all lines that repair has logged about this volume, at the level `info` or above.
pub fn sum_of_repair(volume: VolumeId, field: &'static str) -> u64 {
    SUMS.lock().expect("nothing panics under this lock").get(&(volume.0, field)).copied().unwrap_or(0)
}

impl<S: Subscriber> Layer<S> for Adder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut numbers: BTreeMap<&'static str, u64> = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            numbers.extend(format!("{value:?}").parse().map(|number| (field.name(), number)))
        });
        let Some(volume) = numbers.remove("volume") else { return };
        let mut sums = SUMS.lock().expect("nothing panics under this lock");
        numbers.into_iter().for_each(|(field, number)| *sums.entry((volume, field)).or_default() += number);
    }
}
