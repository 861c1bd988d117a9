//! Runs the commands that reach this node's admin port from `keepstone --endpoint`.
//!
//! Always holds: the node parses and judges each command itself, whatever its client has checked. Commands run on the main thread, which
//! serves no request. A panic ends only its command.

use crate::cli::command_table::{Reach, SentFile};
use crate::cli::endpoint::rules::Judgement;
use crate::cli::endpoint::served::{self, ServedCommand};
use crate::cli::{Failure, audit, waiting};
use clap::{ArgMatches, Command};
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use node_admin::{AdmittedCommand, CommandCall};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

/// A command that has not begun.
pub(crate) type CommandWork = LocalBoxFuture<'static, Result<(), Failure>>;

/// The command line of the binary.
#[derive(Clone, Copy)]
pub(crate) struct CommandLine {
    pub definition: fn() -> Command,
    pub dispatch: fn(&ArgMatches) -> Result<CommandWork, clap::Error>,
}

impl CommandLine {
    /// Call it once. The admin port limits how many commands run.
    pub(crate) fn serve(self) -> impl Future<Output = Infallible> {
        let mut calls = served::take_calls();
        async move {
            let mut running = FuturesUnordered::<LocalBoxFuture<'static, bool>>::new();
            loop {
                runtime::select! {
                    Some(has_panicked) = running.next() => {
                        if has_panicked {
                            tracing::error!("a command from the admin port panicked: report this bug");
                        }
                    }
                    call = calls.recv() => {
                        let command = AssertUnwindSafe(self.run(call.expect("the sender is never dropped")));
                        running.push(command.catch_unwind().map(|outcome| outcome.is_err()).boxed_local());
                    }
                }
            }
        }
    }

    async fn run(self, call: CommandCall) {
        let words = std::iter::once("keepstone").chain(call.setting.request.arguments().iter().map(String::as_str));
        let parsed = (self.definition)().try_get_matches_from(words).and_then(|matches| Ok(((self.dispatch)(&matches)?, matches)));
        let (work, matches) = match parsed {
            Ok(parsed) => parsed,
            Err(error) => {
                let (node, version, error) = (call.setting.node, env!("CARGO_PKG_VERSION"), error.to_string());
                let why = error.lines().next().unwrap_or_default().trim_start_matches("error: ");
                return call
                    .reject(&format!("node {node} does not know this command line: {why}. Use a `keepstone` of its release, {version}"));
            }
        };
        let definition = (self.definition)();
        let (judgement, mut text) = (Judgement::of(&definition, &matches), audit::text(&definition, &matches));
        let Reach::Served(needed) = judgement.reach else { return call.refuse(text, &judgement.refusal()) };
        let documents = judgement.files.iter().filter(|(_, kind)| *kind == SentFile::Document);
        let contents = documents.filter_map(|(name, _)| call.setting.request.file(name));
        for content in contents.map(|bytes| runtime::text::decode(&bytes).text).filter(|content| is_policy(content)) {
            // Padding must not push a statement out of the line.
            text += &format!(" document {}", content.split_whitespace().collect::<Vec<_>>().join(" "));
        }
        let served = ServedCommand::new(call.setting.clone());
        let Some(admitted) = call.admit(text, needed) else { return };
        let result = runtime::select! {
            result = relay(&served, &admitted, work) => result,
            () = admitted.abandoned().then(|()| served.interrupt()) => return,
        };
        admitted.end(result).await;
    }
}

/// Runs `work` to its end, and sends what it prints.
async fn relay(served: &Arc<ServedCommand>, admitted: &AdmittedCommand, work: CommandWork) -> Result<(), String> {
    let mut work = pin!(async {
        runtime::select! {
            result = work => result.map_err(|failure| failure.to_string()),
            never = waiting::watch_root_group(served.setting.contacts.clone()) => match never {},
        }
    });
    loop {
        let (output, result) = served.step(work.as_mut()).await;
        output.keys.iter().for_each(|key| admitted.log_key(key));
        for event in output.events {
            admitted.send(event).await;
        }
        if let Some(result) = result {
            return result;
        }
    }
}

/// A file that was named by mistake may hold a secret.
fn is_policy(content: &str) -> bool {
    serde_json::from_str::<serde_json::Value>(content).is_ok_and(|document| document.get("Statement").is_some())
}
