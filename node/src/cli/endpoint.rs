//! `--endpoint`: has a node run the command for a token, and prints what it prints. This file is the client, and [`serving`] the node.
//!
//! Always holds: the token goes only to the named address, and unencrypted only to loopback or with `--allow-http`. A command that is
//! refused never falls back to a store on this machine. An answer that ends early is a failure.

pub(crate) mod rules;
pub(crate) mod served;
pub(crate) mod serving;

use crate::cli::command_table::{Reach, SentFile};
use crate::cli::commands::getting_started::apply::Declaration;
use crate::cli::{Failure, files, output};
use bytes::Bytes;
use http::{Request, Response, StatusCode, Uri, header};
use node_admin::{CommandEvent, CommandRequest};
use rules::Judgement;
use runtime::fetch::{Pool, ResponseBody, TrustAnchors, Url};
use runtime::text::to_utf8;
use runtime::time::sleep;
use serde::Deserialize;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

const HEADING: &str = "Options for commands from another machine";
/// `KEEPSTONE_ENDPOINT` would be taken for the address of S3.
const ENDPOINT: &str = "KEEPSTONE_ADMIN_ENDPOINT";
const TOKEN: &str = "KEEPSTONE_ADMIN_TOKEN";
const TOKEN_FILE: &str = "KEEPSTONE_ADMIN_TOKEN_FILE";
const CA_FILE: &str = "KEEPSTONE_ADMIN_CA_FILE";
const TRUSTED_BYTES_MAX: usize = 1 << 20;
/// Of one event, which is one call of `print!`.
const EVENT_BYTES_MAX: usize = 256 << 20;
const ERROR_BYTES_MAX: usize = 64 << 10;
/// A node sends an event every few seconds.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// After this time without an answer, the command says that it waits.
const REMARK_AFTER: Duration = Duration::from_secs(4);

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args)]
pub(crate) struct EndpointFlags {
    /// Have a node run the command, through its admin port at this URL. It needs a token. Default: $KEEPSTONE_ADMIN_ENDPOINT
    #[arg(long, global = true, help_heading = HEADING, value_name = "URL")]
    endpoint: Option<String>,
    /// A private file with the token. Default: $KEEPSTONE_ADMIN_TOKEN_FILE, or the token in $KEEPSTONE_ADMIN_TOKEN
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    admin_token_file: Option<PathBuf>,
    /// Trust these PEM certificates for the endpoint, in place of the system's. Default: $KEEPSTONE_ADMIN_CA_FILE
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    admin_ca_file: Option<PathBuf>,
    /// Send the token to another machine without TLS, although it can be read on the network
    #[arg(long, global = true, help_heading = HEADING)]
    allow_http: bool,
}

/// A command that is ready to be sent.
pub(crate) struct RemoteCall {
    pool: Pool,
    /// The path under which a proxy serves the admin port, without a final slash.
    prefix: String,
    token: String,
    body: Vec<u8>,
    /// For `status` on a terminal, which the node cannot see: the same with `--brief`.
    brief_body: Option<Vec<u8>>,
    /// It only prints, so it ends with the reader of its output.
    is_endless: bool,
}

/// The body of an answer that is no success.
#[derive(Deserialize)]
struct PortError {
    message: String,
}

impl EndpointFlags {
    /// `None` if the command is to run in this process.
    pub(crate) fn call(&self, judgement: &Judgement) -> Result<Option<RemoteCall>, Failure> {
        if self.endpoint.is_some() && judgement.names_store && judgement.reach != Reach::ThisMachine {
            return Err("--endpoint names a store, and so does --config or --data: give only one of them".into());
        }
        let is_local = judgement.names_store || judgement.reach == Reach::ThisMachine;
        let inherited = variable(ENDPOINT).filter(|_| !is_local).map(|url| url.to_string_lossy().into_owned());
        let Some(endpoint) = self.endpoint.clone().or(inherited) else {
            if self.admin_token_file.is_some() || self.admin_ca_file.is_some() || self.allow_http {
                return Err("--admin-token-file, --admin-ca-file and --allow-http need --endpoint".into());
            }
            return Ok(None);
        };
        if !matches!(judgement.reach, Reach::Served(_)) {
            return Err(judgement.refusal().into());
        }
        let (url, prefix) = self.url(endpoint.trim())?;
        let (anchors, token) = (self.anchors(&url)?, self.token()?);
        let (pool, is_endless) = (Pool::new(url, anchors, SILENCE_MAX), judgement.subject == "trace");
        let names_form = std::env::args_os().any(|word| word == "--json" || word == "--verbose" || word == "--brief");
        let is_brief = judgement.subject == "status" && !names_form && output::is_terminal();
        let brief_body = is_brief.then(|| body(judgement, Some("--brief"))).transpose()?;
        Ok(Some(RemoteCall { pool, prefix, token, body: body(judgement, None)?, brief_body, is_endless }))
    }

    /// The address, and its path.
    fn url(&self, text: &str) -> Result<(Url, String), &'static str> {
        // The text is not repeated: a console link has a token.
        let url = Url::parse(text).ok().zip(text.parse::<Uri>().ok()).filter(|(_, uri)| uri.query().is_none());
        let form = "the endpoint must be https://HOST:PORT or http://HOST:PORT, with or without a path, and have no `?` or `#`. \
            The default admin port is 9280";
        let (url, uri) = url.ok_or(form)?;
        if !url.is_tls() && !url.is_loopback() && !self.allow_http {
            return Err("without TLS, the token could be read on the network, so it was not sent. Use https, or add --allow-http");
        }
        Ok((url, uri.path().trim_end_matches('/').to_owned()))
    }

    fn anchors(&self, url: &Url) -> Result<TrustAnchors, Failure> {
        if self.admin_ca_file.is_some() && !url.is_tls() {
            return Err("--admin-ca-file needs an https endpoint".into());
        }
        let file = self.admin_ca_file.clone().or_else(|| variable(CA_FILE).map(PathBuf::from)).filter(|_| url.is_tls());
        let Some(file) = file else { return Ok(TrustAnchors::System) };
        let pem = files::read_lines(&file, TRUSTED_BYTES_MAX)?;
        if !pem.contains("-----BEGIN CERTIFICATE-----") {
            return Err(format!("{}: it holds no PEM certificate", file.display()).into());
        }
        Ok(TrustAnchors::Only(pem))
    }

    fn token(&self) -> Result<String, Failure> {
        let (text, place) = match (self.admin_token_file.clone().or_else(|| variable(TOKEN_FILE).map(PathBuf::from)), variable(TOKEN)) {
            (Some(file), _) => (files::read_secret_text(&file)?.text, file.display().to_string()),
            (None, Some(token)) => (token.to_string_lossy().into_owned(), TOKEN.to_owned()),
            (None, None) => {
                let advice = "On a node, `keepstone token create NAME --scope admin` makes one";
                return Err(format!("the endpoint needs a token: set {TOKEN}, or give --admin-token-file. {advice}").into());
            }
        };
        let token = text.trim_matches(runtime::text::is_blank);
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!("{place} must hold one token and nothing else").into());
        }
        Ok(token.to_owned())
    }
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

/// The arguments of this process, and the files that they name.
fn body(judgement: &Judgement, added_flag: Option<&str>) -> Result<Vec<u8>, Failure> {
    let arguments: Result<Vec<String>, OsString> =
        std::env::args_os().skip(1).chain(added_flag.map(OsString::from)).map(OsString::into_string).collect();
    let mut request = CommandRequest::new(arguments.map_err(|_| "with an endpoint, all arguments must be UTF-8")?);
    for (name, kind) in &judgement.files {
        if *kind == SentFile::Declaration {
            Declaration::read(Path::new(name))?.inputs.iter().for_each(|(name, content)| request.attach(name, &to_utf8(content)));
            continue;
        }
        if *kind == SentFile::Private {
            files::check_private(Path::new(name))?;
        }
        request.attach(name, &to_utf8(&files::read_bytes(Path::new(name))?));
    }
    let body = serde_json::to_vec(&request)?;
    if body.len() > CommandRequest::BYTES_MAX {
        let kib = (CommandRequest::BYTES_MAX / 4 * 3) >> 10;
        return Err(
            format!("the command and its files exceed about {kib} KiB, so nothing was sent. Divide them, or run it on a node").into()
        );
    }
    Ok(body)
}

impl RemoteCall {
    async fn send(&self, body: &[u8]) -> Result<Response<ResponseBody>, Failure> {
        let url = self.pool.origin();
        let head = Request::post(self.prefix.clone() + CommandRequest::PATH).header(header::CONTENT_TYPE, "application/json");
        let head = head.header(header::AUTHORIZATION, format!("Bearer {}", self.token).into_bytes()).body(())?;
        let remark = async {
            sleep(REMARK_AFTER).await;
            errln!("keepstone: waiting for {url}");
            std::future::pending::<std::convert::Infallible>().await
        };
        let answer = runtime::select! {
            answer = self.pool.send(head, Bytes::copy_from_slice(body).into()) => answer,
            never = remark => match never {},
        };
        Ok(answer.map_err(|error| unanswered(url, &error.to_string()))?)
    }

    /// Fails as the command does.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let url = self.pool.origin();
        let mut answer = self.send(self.brief_body.as_ref().unwrap_or(&self.body)).await?;
        if self.brief_body.is_some() && answer.status() == StatusCode::BAD_REQUEST {
            // Release 0.3.0 does not know the flag.
            drop(answer);
            answer = self.send(&self.body).await?;
        }
        if answer.status() != StatusCode::OK || answer.headers().get(header::CONTENT_TYPE).is_none_or(|given| given != CommandEvent::TYPE) {
            return Err(refusal(url, !self.prefix.is_empty(), answer).await.into());
        }
        let outcome = self.relay(answer.into_body()).await.map_err(|why| {
            format!(
                "the answer of {url} broke off: {why}. The command may have taken effect. Check that, on another node if this one is gone"
            )
        })?;
        Ok(outcome?)
    }

    /// Prints the events, and returns the outcome of the command. The outer error says why that is unknown.
    async fn relay(&self, mut body: ResponseBody) -> Result<Result<(), String>, String> {
        let mut line = Vec::new();
        while let Some(chunk) = body.chunk().await.map_err(|error| error.to_string())? {
            for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if line.len() > EVENT_BYTES_MAX {
                    return Err("a line is too long".to_owned());
                }
                if !piece.ends_with(b"\n") {
                    continue;
                }
                match serde_json::from_slice(&std::mem::take(&mut line)).map_err(|_| "a line cannot be read".to_owned())? {
                    CommandEvent::Stdout(text) => out!("{text}"),
                    CommandEvent::Stderr(text) => output::to_stderr(format_args!("{text}")),
                    CommandEvent::Done => return Ok(Ok(())),
                    CommandEvent::Failed(why) => return Ok(Err(why)),
                    _ => {}
                }
                if self.is_endless && output::is_closed() {
                    return Ok(Ok(()));
                }
            }
        }
        Err("it has no outcome".to_owned())
    }
}

fn unanswered(url: &Url, error: &str) -> String {
    let advice = match runtime::fetch::Reason::decode(error) {
        Some(runtime::fetch::Reason::Certificate) => {
            "Name the node as its certificate does. For a private CA or a self-signed certificate, give --admin-ca-file"
        }
        Some(runtime::fetch::Reason::Refused) => {
            "Start the node, or name another. By default its admin port is 127.0.0.1:9280, which only its machine reaches: see `[admin] listen`"
        }
        None => {
            "Check the address, and whether the port serves http or https. If the request has arrived, the command may have taken effect"
        }
    };
    format!("no answer from {url}: {error}. {advice}")
}

/// What an answer means that is not the output of a command.
async fn refusal(url: &Url, has_path: bool, answer: Response<ResponseBody>) -> String {
    let (status, mut body, mut bytes) = (answer.status(), answer.into_body(), Vec::new());
    while bytes.len() < ERROR_BYTES_MAX
        && !status.is_redirection()
        && let Ok(Some(chunk)) = body.chunk().await
    {
        bytes.extend_from_slice(&chunk);
    }
    let is_s3 = String::from_utf8_lossy(&bytes).contains("<Error><Code>");
    match (status, serde_json::from_slice::<PortError>(&bytes)) {
        _ if status.is_redirection() => {
            format!("{url} redirects, and a token never follows. Give the admin port's own URL as the endpoint")
        }
        _ if is_s3 => {
            format!("{url} is an S3 port. Give the admin port as the endpoint: by default it is 9280, and the node prints it at its start")
        }
        (StatusCode::UNAUTHORIZED, Ok(_)) => {
            format!("{url} does not know the token, or it has ended. On a node, `keepstone token create` makes a new one")
        }
        (StatusCode::NOT_FOUND, _) if has_path => {
            format!("{url} runs no commands under this path. Give the console's address: it has a path only behind a proxy that removes it")
        }
        (StatusCode::NOT_FOUND, Ok(_)) => {
            format!("the node at {url} has an older release, which runs no commands. Upgrade it, or run the command there")
        }
        (_, Ok(PortError { message })) => message.replace(char::is_control, "?"),
        _ if status.is_server_error() => {
            format!("a proxy at {url} answers {status}. The command may have taken effect. Check the node behind it")
        }
        _ => format!("{url} answers {status}, and not as an admin port does. Check the address, and whether the port serves http or https"),
    }
}
