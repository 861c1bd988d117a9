//! The values of S3's headers and parameters, one file for each kind: how they are parsed, judged and shown.

pub(crate) mod class;
pub(crate) mod conditions;
pub(crate) mod encoded_words;
pub(crate) mod lock;
pub(crate) mod message_time;
pub(crate) mod range;
pub(crate) mod revision;
pub(crate) mod text;
pub(crate) mod time;
pub(crate) mod version;
