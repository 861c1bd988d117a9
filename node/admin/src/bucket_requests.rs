//! Turns a command's change of a bucket into an S3 request to this node's gateway.

use crate::state::State;
use access::AccountId;
use gateway::admin::{HttpResponse, ObjectAddress};
use http::{Request, StatusCode};
use node_operator::admin_rpc::{BucketRequest, S3Refusal};

/// Makes the request as the root of `account`.
pub(super) async fn respond(state: &State, account: AccountId, bucket: &str, request: BucketRequest) -> Result<(), S3Refusal> {
    let (head, query, body) = match request {
        BucketRequest::Create { object_lock: false } => (Request::put("/"), "", String::new()),
        BucketRequest::Create { object_lock: true } => {
            (Request::put("/").header("x-amz-bucket-object-lock-enabled", "true"), "", String::new())
        }
        BucketRequest::SetVersioning { enabled } => {
            let status = if enabled { "Enabled" } else { "Suspended" };
            (Request::put("/"), "versioning", format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"))
        }
        BucketRequest::Remove => (Request::delete("/"), "", String::new()),
    };
    let (at, request) = (ObjectAddress { bucket, key: None, query }, head.body(body).expect("its parts are constant"));
    let gateway = state.gateway().map_err(|fault| refusal(fault.0, "", &fault.1))?;
    match gateway.respond_to_command(account, &at, request).await {
        Ok(response) if response.status().is_success() => Ok(()),
        Ok(response) => Err(read_refusal(&response)),
        Err(error) => {
            let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            Err(refusal(status, error.code().as_str(), error.message().unwrap_or(error.code().as_str())))
        }
    }
}

/// From the error document that the gateway has just written.
fn read_refusal(response: &HttpResponse) -> S3Refusal {
    let document = String::from_utf8_lossy(&response.body().bytes().unwrap_or_default()).into_owned();
    let element = |name: &str| Some(document.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_owned());
    let code = element("Code").unwrap_or_else(|| response.status().to_string());
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    let unescape = |text: String| entities.iter().fold(text, |text, (entity, plain)| text.replace(entity, plain));
    refusal(response.status(), &code, &element("Message").map_or_else(|| code.clone(), unescape))
}

fn refusal(status: StatusCode, code: &str, message: &str) -> S3Refusal {
    S3Refusal { status: status.as_u16(), code: code.to_owned(), message: message.to_owned() }
}
