//! [`KeyUse`]: when an access key has signed a request. The order of fields and variants is a disk and wire format.

use serde::{Deserialize, Serialize};

/// A request with a valid signature, whether or not it was then allowed. A later use is greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct KeyUse {
    /// Milliseconds since 1970, by the gateway's clock.
    pub at_ms: u64,
    pub api: SignedApi,
}

/// The API that a request was signed for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum SignedApi {
    S3,
    Iam,
    Sts,
}

impl SignedApi {
    /// AWS's name of the service.
    pub fn name(self) -> &'static str {
        match self {
            SignedApi::S3 => "s3",
            SignedApi::Iam => "iam",
            SignedApi::Sts => "sts",
        }
    }
}
