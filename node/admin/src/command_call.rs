//! A command line that `keepstone --endpoint` sends, on its way from the admin port to the binary that runs it.
//!
//! Always holds: only [`CommandCall::admit`] opens a way back to the client, and only if the token has the scope. A command that needs the
//! scope `admin` is audited when it begins and when it ends.

use crate::audit::ChangeAuthor;
use crate::fault::Fault;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keys::admin_token::AdminScope;
use node_local::discovery::Contacts;
use protocol::NodeId;
use runtime::sync::{OwnedSemaphorePermit, Receiver, Sender, channel, oneshot};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Events that may wait for a slow client. Then the command waits too.
const EVENTS_MAX: usize = 64;

/// The body of `POST /command`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommandRequest {
    arguments: Vec<String>,
    /// In base64, by the names that the arguments give them.
    #[serde(default)]
    files: BTreeMap<String, String>,
}

impl CommandRequest {
    /// Its path on the admin port.
    pub const PATH: &'static str = "/command";
    /// Most bytes of its JSON.
    pub const BYTES_MAX: usize = 128 << 10;

    /// `arguments` follow the program's name.
    pub fn new(arguments: Vec<String>) -> CommandRequest {
        CommandRequest { arguments, files: BTreeMap::new() }
    }

    pub fn arguments(&self) -> &[String] {
        &self.arguments
    }

    /// Adds a file of the client.
    pub fn attach(&mut self, name: &str, content: &[u8]) {
        self.files.insert(name.to_owned(), STANDARD.encode(content));
    }

    /// `None` unless the client has attached it.
    pub fn file(&self, name: &str) -> Option<Vec<u8>> {
        STANDARD.decode(self.files.get(name)?).ok()
    }
}

/// One line of the answer, as JSON. The last is `Done` or `Failed`; without it the outcome is unknown.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommandEvent {
    Stdout(String),
    Stderr(String),
    /// Keeps the connection of a silent command open.
    Running,
    Done,
    /// Why, for people.
    Failed(String),
}

impl CommandEvent {
    /// The content type of the answer.
    pub const TYPE: &'static str = "application/x-ndjson";
}

/// What the binary has decided: the command's events, or its text for the audit log and why it does not run.
pub(crate) type CommandVerdict = Result<Receiver<CommandEvent>, (String, Fault)>;

/// What a command gets in place of a node's files.
#[derive(Clone)]
pub struct CommandSetting {
    pub request: CommandRequest,
    pub contacts: Contacts,
    /// The node that runs the command.
    pub node: NodeId,
    /// The access key in that node's credentials file.
    pub node_key: String,
    /// That of the token.
    pub scope: AdminScope,
}

/// A command of an operator whose token is valid. The client waits until it is admitted or refused.
pub struct CommandCall {
    pub setting: CommandSetting,
    pub(crate) author: ChangeAuthor,
    pub(crate) seat: OwnedSemaphorePermit,
    pub(crate) verdict: oneshot::Sender<CommandVerdict>,
}

impl CommandCall {
    /// Answers 400: the arguments are no command.
    pub fn reject(self, why: &str) {
        // They may hold a secret, so they are not logged.
        let _ = self.verdict.send(Err((format!("POST {}", CommandRequest::PATH), Fault::invalid(why))));
    }

    /// Answers 403. `text` is the command for the audit log, without secrets.
    pub fn refuse(self, text: String, why: &str) {
        let _ = self.verdict.send(Err((text, Fault::forbidden(why))));
    }

    /// `None` if the token lacks the scope `needed`, or the client has left. `text` is as for [`CommandCall::refuse`].
    pub fn admit(self, text: String, needed: AdminScope) -> Option<AdmittedCommand> {
        let is_audited = needed == AdminScope::Admin;
        if is_audited && self.setting.scope != AdminScope::Admin {
            self.refuse(text, "this command needs the scope admin, and the token has view: see `keepstone token create`");
            return None;
        }
        let (events, receiver) = channel(EVENTS_MAX);
        self.verdict.send(Ok(receiver)).ok()?;
        let audited = is_audited.then_some((self.author, text));
        let admitted = AdmittedCommand { events, audited, outcome: "interrupted", _seat: self.seat };
        admitted.log("", "begun");
        Some(admitted)
    }
}

/// The way back to the client of a command that runs.
pub struct AdmittedCommand {
    events: Sender<CommandEvent>,
    /// With the text of the command.
    audited: Option<(ChangeAuthor, String)>,
    outcome: &'static str,
    _seat: OwnedSemaphorePermit,
}

impl AdmittedCommand {
    /// Waits while the client is slow. Once it has left, the event is dropped.
    pub async fn send(&self, event: CommandEvent) {
        let _ = self.events.send(event).await;
    }

    /// Waits until the client has left, or its token has ended.
    pub async fn abandoned(&self) {
        self.events.closed().await;
    }

    /// Logs an access key that the command has made. After a token has leaked, its keys must be found.
    pub fn log_key(&self, access_key: &str) {
        self.log(&format!(" gave {access_key}"), "done");
    }

    /// Logs the outcome, and then tells it to the client.
    pub async fn end(mut self, result: Result<(), String>) {
        self.outcome = if result.is_ok() { "done" } else { "failed" };
        let events = self.events.clone();
        drop(self);
        let _ = events.send(result.map_or_else(CommandEvent::Failed, |()| CommandEvent::Done)).await;
    }

    fn log(&self, addition: &str, outcome: &str) {
        if let Some((author, text)) = &self.audited {
            let change = if addition.is_empty() { text.clone() } else { format!("{text:.8000}{addition}") };
            author.log(&change, outcome);
        }
    }
}

impl Drop for AdmittedCommand {
    fn drop(&mut self) {
        self.log("", self.outcome);
    }
}
