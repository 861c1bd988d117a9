//! Answers to queries that carry extra facts. The facts of all entries go, in order, into the prefix of the reply.
//!
//! So the queries of the first release serve on, and a reader never has to know which release answers.

use protocol::wire;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::format::commands::{Page, Reply, UploadLine};
use crate::format::prefixed;
use crate::{Extra, FoundVersion, ListEntry, ListedVersion, Part, Upload};

/// An answer that holds extra facts.
pub(crate) trait WithExtra {
    /// All of them, in a fixed order.
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra>;
}

/// Encode a reply with the extra facts that it holds.
pub(crate) fn encode<T: Serialize + WithExtra>(mut reply: Reply<T>) -> Vec<u8> {
    let mut extras: Vec<Extra> = Vec::new();
    if let Ok(answer) = &mut reply.result
        && answer.extras().any(|extra| *extra != Extra::default())
    {
        extras.extend(answer.extras().map(std::mem::take));
    }
    prefixed::encode(&extras, &reply)
}

/// Decode a reply, and put each extra fact back in its place.
pub(crate) fn decode<T: DeserializeOwned + WithExtra>(encoded: &[u8]) -> Result<Reply<T>, wire::Error> {
    let (extras, mut reply): (Vec<Extra>, Reply<T>) = prefixed::decode(encoded)?;
    if let Ok(answer) = &mut reply.result
        && !extras.is_empty()
    {
        if answer.extras().count() != extras.len() {
            return Err(wire::Error::Malformed(serde::de::Error::custom("the extra facts do not match the entries")));
        }
        answer.extras().zip(extras).for_each(|(place, extra)| *place = extra);
    }
    Ok(reply)
}

impl WithExtra for FoundVersion {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        std::iter::once(&mut self.extra)
    }
}

impl WithExtra for (FoundVersion, Option<String>) {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        self.0.extras()
    }
}

impl WithExtra for Upload {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        std::iter::once(&mut self.extra)
    }
}

impl WithExtra for Part {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        std::iter::once(&mut self.extra)
    }
}

impl WithExtra for ListEntry {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        let extra = match self {
            ListEntry::Object { extra, .. } => Some(extra),
            ListEntry::Prefix(_) => None,
        };
        extra.into_iter()
    }
}

impl WithExtra for ListedVersion {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        let extra = match self {
            ListedVersion::Object { extra, .. } => Some(extra),
            ListedVersion::Marker { .. } | ListedVersion::RankedMarker { .. } | ListedVersion::Prefix(_) => None,
        };
        extra.into_iter()
    }
}

impl WithExtra for UploadLine {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        let extra = match self {
            UploadLine::Upload(upload) => Some(&mut upload.extra),
            UploadLine::Prefix(_) => None,
        };
        extra.into_iter()
    }
}

impl<T: WithExtra> WithExtra for Page<T> {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        self.entries.iter_mut().flat_map(T::extras)
    }
}

impl WithExtra for (Upload, Page<Part>) {
    fn extras(&mut self) -> impl Iterator<Item = &mut Extra> {
        self.0.extras().chain(self.1.extras())
    }
}
