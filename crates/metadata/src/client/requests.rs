//! Encodes the client's commands and queries, and decodes their replies.

use bytes::Bytes;
use protocol::{Revision, wire};
use runtime::time::Instant;
use serde::de::DeserializeOwned;
use std::time::Duration;

use super::{Client, CommandOutcome, Wait};
use crate::client::replies::{answer_of, reply_of};
use crate::client::router::{ASK_PAUSE, Delivery, Served};
use crate::client::routes::Target;
use crate::error::Reason;
use crate::format::answers::{self, WithExtra};
use crate::format::command_versions::VERSION_3;
use crate::format::commands::{self, Command, Query, Reply};
use crate::{Error, Extent, Terms};

/// How long a command waits for its partition to raise the command version. A new or just upgraded group needs a few seconds.
const RAISE_WAIT: Duration = Duration::from_secs(6);

impl Client {
    /// Send a command under the next number of its partition's session.
    pub(super) async fn command<T: DeserializeOwned>(&self, target: Target<'_>, command: &Command, deadline: Instant) -> Result<T, Error> {
        self.answer(target, command, deadline.into()).await?.0.result
    }

    /// [`Client::command`] that tells the revision of the answer.
    pub(super) async fn command_seen<T: DeserializeOwned>(&self, target: Target<'_>, command: &Command, wait: Wait) -> CommandOutcome<T> {
        match self.answer(target, command, wait).await {
            Ok((reply, _)) => CommandOutcome { result: reply.result, revision: Some(reply.revision) },
            Err(error) => CommandOutcome::without_answer(error),
        }
    }

    /// What the partition answered, and for which range.
    pub(super) async fn answer<T: DeserializeOwned>(
        &self,
        target: Target<'_>,
        command: &Command,
        wait: Wait,
    ) -> Result<(Reply<T>, Extent), Error> {
        let encoded = Bytes::from(commands::encode_named(self.terms.as_deref().unwrap_or(&Terms::default()), &self.naming, command));
        if encoded.len() > protocol::limits::COMMAND_BYTES_MAX {
            return Err(Error::Malformed("the command is larger than 2 MiB".into()));
        }
        if command.version(&encoded) < VERSION_3 {
            return self.send(target, &encoded, wait).await;
        }
        let until = wait.deadline.min(runtime::time::now() + RAISE_WAIT);
        loop {
            match self.send(target, &encoded, wait).await? {
                (Reply { result: Err(error), .. }, _) if error.reason() == Some(Reason::UnknownCommand) => {}
                reply => return Ok(reply),
            }
            if runtime::time::now() + 2 * ASK_PAUSE >= until {
                return Err(Error::OlderRelease);
            }
            runtime::time::sleep(ASK_PAUSE).await;
        }
    }

    /// Propose an encoded command, so that it applies at most once.
    async fn send<T: DeserializeOwned>(&self, target: Target<'_>, encoded: &Bytes, wait: Wait) -> Result<(Reply<T>, Extent), Error> {
        let delivery = Delivery::Numbered { sessions: &self.counters.sessions, settled: wait.settled };
        let Served { reply, extent } = self.router.call(target, delivery, encoded, wait.deadline).await?;
        Ok((answer_of(&reply)?, extent))
    }

    pub(super) async fn ask<T: DeserializeOwned>(&self, target: Target<'_>, query: &Query, deadline: Instant) -> Result<T, Error> {
        reply_of(&self.read(target, query, deadline).await?.reply, wire::decode)?.result
    }

    /// [`Client::ask`] for an answer with extra facts.
    pub(super) async fn asked<T: DeserializeOwned + WithExtra>(
        &self,
        target: Target<'_>,
        query: Query,
        deadline: Instant,
    ) -> Result<T, Error> {
        Ok(self.ask_seen(target, &query, deadline).await?.0)
    }

    pub(super) async fn ask_seen<T: DeserializeOwned + WithExtra>(
        &self,
        target: Target<'_>,
        query: &Query,
        deadline: Instant,
    ) -> Result<(T, Revision), Error> {
        let reply = reply_of(&self.read(target, query, deadline).await?.reply, answers::decode)?;
        Ok((reply.result?, reply.revision))
    }

    pub(super) async fn read(&self, target: Target<'_>, query: &Query, deadline: Instant) -> Result<Served, Error> {
        self.router.call(target, Delivery::Query, &Bytes::from(wire::encode(query)), deadline).await
    }
}
