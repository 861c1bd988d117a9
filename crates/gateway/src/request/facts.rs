//! The facts about a request that the HTTP layer and the gate pass on to the operations.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use control::settings::Behaviour;
use s3s::path::S3Path;

use crate::body::BodyWatch;
use crate::body::incoming::BodySource;
use crate::connection::table::ConnectionHandle;
use crate::gate::framing::Framing;
use crate::gate::operation::{Content, Operation};
use crate::gate::restated::Restatement;
use crate::gate::signing::Mechanism;
use crate::leading_slash::request::SlashedRequest;
use crate::leading_slash::rule::LiteralWrite;
use crate::request::log_notes::Notes;

/// What the edge knows about a request; in the extensions of the request that the operation gets.
#[derive(Clone, Debug)]
pub struct RequestFacts {
    /// The id that the response carries, unique with high probability.
    pub request_id: String,
    pub operation: Operation,
    pub peer: SocketAddr,
    /// Whether the request came over TLS.
    pub is_tls: bool,
    /// "1.2" or "1.3", if it did.
    pub tls_version: Option<&'static str>,
    /// The client's address: that of `peer`, or what a trusted proxy says.
    pub source: IpAddr,
    /// Whether the client's own connection has TLS, to this node or to a trusted proxy.
    pub is_secure: bool,
    /// The caller's ARN, once its signature is verified. Never set for an anonymous request.
    pub requester: Arc<OnceLock<String>>,
    /// The verdict on the body. When an operation fails while this has a failure, the failure becomes the response.
    pub body: Arc<BodyWatch>,
    /// Whether `peer` is this machine.
    pub(crate) is_local: bool,
    /// The settings of the cluster when the request began.
    pub(crate) behaviour: Arc<Behaviour>,
    pub(crate) content: Content,
    pub(crate) framing: Framing,
    pub(crate) mechanism: Mechanism,
    pub(crate) path: Arc<S3Path>,
    pub(crate) restated: Arc<Restatement>,
    pub(crate) connection: Arc<ConnectionHandle>,
    pub(crate) notes: Arc<Notes>,
    /// Set if the gateway [drops leading slashes](crate::leading_slash), and that concerns this request.
    pub(crate) slashes: Option<Arc<SlashedRequest>>,
    /// Set if it does not, and the request could store what a scan for such slashes must find.
    pub(crate) literal_write: Option<LiteralWrite>,
}

impl RequestFacts {
    /// Whether its body is no object, and comes in HTTP chunks without a length.
    pub(crate) fn is_unsized(&self) -> bool {
        self.content != Content::Bytes && matches!(self.framing, Framing::Form { .. })
    }

    /// What the write path needs to know of the request while it reads the body.
    pub(crate) fn body_source(&self) -> BodySource {
        BodySource { arrival: self.body.arrival(), is_form: matches!(self.framing, Framing::Form { .. }), tenant: self.connection.tenant() }
    }

    /// Whether `path` or the source of a copy has lost a leading slash, so that s3s must parse the request anew.
    pub(crate) fn has_rewritten_key(&self) -> bool {
        self.slashes.as_ref().is_some_and(|request| request.head == Ok(true))
    }

    /// The path that s3s is to parse in place of the one that was sent.
    pub(crate) fn rewritten_path(&self) -> Option<&str> {
        self.slashes.as_ref()?.path.as_deref()
    }
}

/// In the extensions of a request that this node has signed for a client of its admin port.
#[derive(Clone)]
pub(crate) struct RelayMark;

/// In the extensions of a command's request to which the bucket's policy does not apply. It gives the operator no new right: the
/// account's root can always replace that policy. Clients cannot send extensions.
#[derive(Clone, Default)]
pub struct PolicyWaiver {}

/// Who signed the form that a PutObject was made of. Only a verified form has one; clients cannot send extensions.
#[derive(Clone)]
pub(crate) struct FormSigner {
    /// `None`: the form is anonymous.
    pub access_key: Option<String>,
}

/// The user metadata of a form, without `x-amz-meta-`. Names and values are any text, so they cannot travel as headers.
#[derive(Clone)]
pub(crate) struct FormMetadata(pub Vec<(String, String)>);
