//! What a node's admin port needs of the gateway.

pub use crate::auth::identity::IMPORT_KEY_LABEL;
pub use crate::auth::sessions::operator_credentials;
pub use crate::http::admin_port::{AdminClient, Responder, answer_minio_health_check, serve};
pub use crate::http::console::{ConsoleCaller, ConsoleEntry, KeyProof, ObjectAddress};
pub use crate::http::console_sign_on::SignedOnUser;
pub use crate::http::minio_call::{MinioCall, MinioFault, MinioOutcome, MinioResponder, MinioRoute};
pub use crate::metrics::trace::{Trace, TraceFilter, TracePage};
pub use crate::metrics::traffic::Traffic;
pub use crate::request::body_notes::{BodyNotes, NotedDeletion};
pub use crate::request::facts::PolicyWaiver;
pub use s3s::{Body, HttpResponse, S3Error};
