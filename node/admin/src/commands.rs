//! `POST /command`: hands a command line to the binary, and streams what it prints.
//!
//! Always holds: a command is interrupted once its token has ended or cannot be checked. Tokens of the scope `view` cannot crowd out others.

use crate::command_call::{CommandCall, CommandEvent, CommandRequest, CommandSetting};
use crate::fault::Fault;
use crate::session::{Attempt, Audience, Session};
use crate::state::State;
use bytes::Bytes;
use gateway::admin::{Body, HttpResponse};
use http::{HeaderMap, HeaderValue, header};
use http_body_util::StreamBody;
use hyper::body::Frame;
use keys::admin_token::AdminScope;
use runtime::sync::{Receiver, oneshot};
use runtime::time::{Instant, now, timeout_at};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Between two checks of the token. Each also tells the client that the command runs.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// A request whose caller is an operator.
pub(crate) struct CommandClient {
    pub state: Arc<State>,
    pub attempt: Attempt,
    pub headers: HeaderMap,
    pub source: IpAddr,
}

impl CommandClient {
    pub(crate) async fn run(self, session: Session, body: Value) -> Result<HttpResponse, Fault> {
        let state = &self.state;
        let author = session.change_author(state, self.source);
        let request: CommandRequest =
            serde_json::from_value(body).map_err(|_| Fault::invalid("the body needs `arguments`, and may have only `files` besides"))?;
        let unable = || Fault::unavailable("this node cannot run commands now: name another node with --endpoint");
        let (calls, contacts) = state.settings.commands.as_ref().zip((state.contacts)()).ok_or_else(unable)?;
        let (scope, audience, seats) = match session.require(Audience::Admin) {
            Ok(()) => (AdminScope::Admin, Audience::Admin, &state.admin_commands),
            Err(_) => (AdminScope::View, Audience::View, &state.view_commands),
        };
        let busy = |_| Fault::unavailable("this node runs too many commands: wait until one ends, or name another node with --endpoint");
        let seat = seats.clone().try_acquire_owned().map_err(busy)?;
        let setting = CommandSetting { request, contacts, node: state.node, node_key: state.settings.node_key.clone(), scope };
        let (verdict, decided) = oneshot::channel();
        calls.send(CommandCall { setting, author: author.clone(), seat, verdict }).await.map_err(|_| unable())?;
        match decided.await.map_err(|_| unable())? {
            Ok(events) => Ok(CommandStream { client: self, audience, events, check_at: now() + CHECK_EVERY }.response()),
            Err((text, fault)) => {
                state.refusals.log(&author, &text, fault.0);
                Err(fault)
            }
        }
    }
}

/// The answer to a command that runs. Dropping it interrupts the command.
struct CommandStream {
    client: CommandClient,
    audience: Audience,
    events: Receiver<CommandEvent>,
    check_at: Instant,
}

impl CommandStream {
    fn response(self) -> HttpResponse {
        let lines = futures::stream::unfold(Some(self), |stream: Option<CommandStream>| async move {
            let mut stream = stream?;
            let event = stream.next_event().await?;
            let line = serde_json::to_string(&event).expect("it is only text") + "\n";
            let rest = (!matches!(event, CommandEvent::Done | CommandEvent::Failed(_))).then_some(stream);
            Some((Ok::<_, std::io::Error>(Frame::data(Bytes::from(line))), rest))
        });
        let mut response = HttpResponse::new(Body::http_body_unsync(StreamBody::new(lines)));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CommandEvent::TYPE));
        // Or nginx would hold progress back.
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        response
    }

    /// `None` if the command is gone without an outcome.
    async fn next_event(&mut self) -> Option<CommandEvent> {
        if now() < self.check_at
            && let Ok(event) = timeout_at(self.check_at, self.events.recv()).await
        {
            return event;
        }
        let CommandClient { state, attempt, headers, .. } = &self.client;
        let checked = Session::admit(state, attempt, headers, self.audience).await;
        self.check_at = now() + CHECK_EVERY;
        Some(match checked {
            Ok(_) => CommandEvent::Running,
            Err(Fault(_, why)) => CommandEvent::Failed(format!("the command was interrupted, and may have taken effect: {why}")),
        })
    }
}
