//! Turns a command's change of a bucket into an S3 request to this node's gateway.

use crate::state::State;
use access::AccountId;
use gateway::admin::{HttpResponse, ObjectAddress, PolicyWaiver};
use http::{Request, StatusCode};
use node_operator::admin_rpc::{BucketRequest, S3Refusal, SettingQuestion};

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
    send(state, account, ObjectAddress { bucket, key: None, query }, head.body(body).expect("its parts are constant")).await.map(drop)
}

/// Reads, replaces or removes a setting.
pub(super) async fn respond_about_setting(state: &State, question: SettingQuestion) -> Result<String, S3Refusal> {
    let request = match question.replacement {
        // A store may start before the receiver of its events does.
        Some((document, md5)) if question.subresource == "notification" => {
            Request::put("/").header("content-md5", md5).header("x-amz-skip-destination-validation", "true").body(document)
        }
        Some((document, md5)) => Request::put("/").header("content-md5", md5).body(document),
        None if question.removes => Request::delete("/").body(String::new()),
        None => Request::get("/").body(String::new()),
    };
    let mut request = request.map_err(|error| refusal(StatusCode::BAD_REQUEST, "InvalidDigest", &error.to_string()))?;
    if question.waives_policy {
        request.extensions_mut().insert(PolicyWaiver::default());
    }
    send(state, question.account, ObjectAddress { bucket: &question.bucket, key: None, query: &question.subresource }, request).await
}

/// Returns the body of the answer.
async fn send(state: &State, account: AccountId, at: ObjectAddress<'_>, request: Request<String>) -> Result<String, S3Refusal> {
    let gateway = state.gateway().map_err(|fault| refusal(fault.0, "", &fault.1))?;
    match gateway.respond_to_command(account, &at, request).await {
        Ok(response) if response.status().is_success() => Ok(text_of(&response)),
        Ok(response) => Err(read_refusal(&response)),
        Err(error) => {
            let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            Err(refusal(status, error.code().as_str(), error.message().unwrap_or(error.code().as_str())))
        }
    }
}

/// From the error document that the gateway has just written.
fn read_refusal(response: &HttpResponse) -> S3Refusal {
    let document = text_of(response);
    let element = |name: &str| Some(document.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_owned());
    let code = element("Code").unwrap_or_else(|| response.status().to_string());
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    let unescape = |text: String| entities.iter().fold(text, |text, (entity, plain)| text.replace(entity, plain));
    refusal(response.status(), &code, &element("Message").map_or_else(|| code.clone(), unescape))
}

fn text_of(response: &HttpResponse) -> String {
    String::from_utf8_lossy(&response.body().bytes().unwrap_or_default()).into_owned()
}

fn refusal(status: StatusCode, code: &str, message: &str) -> S3Refusal {
    S3Refusal { status: status.as_u16(), code: code.to_owned(), message: message.to_owned() }
}
