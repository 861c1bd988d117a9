#![doc = include_str!("../README.md")]

mod asset_list;
mod assets;
mod audit;
mod bucket_requests;
mod call;
mod command_call;
mod commands;
mod fault;
mod iam_calls;
mod logins;
mod minio;
mod notice;
mod objects;
mod openapi;
mod routes;
mod schema;
mod server;
mod session;
mod settings;
mod sign_outs;
mod state;

pub use command_call::{AdmittedCommand, CommandCall, CommandEvent, CommandRequest, CommandSetting};
pub use minio::sealed as minio_bodies;
pub use openapi::document as openapi;
pub use settings::Settings;

use gateway::admin::{MinioCall, MinioOutcome, Responder};
use keys::admin_token::AdminScope;
use keys::secret_keys::SecretKeys;
use node_operator::admin_rpc::{AdminQuestion, S3Port, SERVICE};
use node_operator::operator::Operator;
use node_server::start::{Error, Roles};
use runtime::rpc::Reply;
use state::State;
use std::sync::{Arc, Weak};

/// The admin port of a node. Its methods return `None` if the port is off, or the node has stopped.
pub struct AdminPort(Weak<State>);

impl AdminPort {
    /// Where a browser finds the console, without a final slash.
    pub fn url(&self) -> Option<String> {
        self.0.upgrade()?.url.clone()
    }

    /// A link that logs `author` in for an hour.
    pub fn link(&self, scope: AdminScope, author: &str) -> Option<String> {
        session::link(&*self.0.upgrade()?, scope, author)
    }

    /// Answers a call of MinIO's admin API as if the gateway had verified it. This works also while the port is off.
    #[runtime::boxed]
    pub async fn answer_minio(&self, call: MinioCall) -> Option<MinioOutcome> {
        let state = self.0.upgrade()?;
        Some(minio::answer(&state, call).await)
    }
}

/// Opens the port unless it is off, and answers other nodes and commands, until `roles` end. Fails if a configured address is taken.
#[runtime::boxed]
pub async fn serve(roles: &mut Roles, settings: Settings) -> Result<AdminPort, Error> {
    let ((view, founded), secrets, rpc) = (roles.cluster(), roles.secrets(), &roles.rpc);
    let secret_keys = SecretKeys::new(&secrets.borrow().store, founded.map.cluster);
    let operator = Operator::of_node(view, founded, secret_keys);
    let opened = settings.listen().await.map_err(|(address, error)| Error::Listen { address, reason: error.to_string() })?;
    let (listeners, url) = opened.unzip();
    let state =
        Arc::new(State::new(settings, rpc.node(), url, operator, roles.ready.clone(), secrets, roles.contacts(), roles.audit.clone()));
    let (port, asked) = (AdminPort(Arc::downgrade(&state)), Arc::downgrade(&state));
    rpc.register(
        SERVICE,
        Arc::new(move |request| {
            let state = asked.upgrade();
            Box::pin(async move {
                let body = match state {
                    Some(state) => answer(&state, &request.body).await.unwrap_or_default(),
                    None => Vec::new(),
                };
                Reply { body: vec![body.into()], ..Reply::default() }
            })
        }),
    );
    let serve_on = |listener| {
        let (tls, state) = (state.settings.tls.clone(), state.clone());
        let responder: Responder = Arc::new(move |request, client| Box::pin(server::respond(state.clone(), request, client)));
        rpc.jobs().job("serve-admin").spawn_vital(gateway::admin::serve(listener, tls, responder))
    };
    let serving: Vec<_> = listeners.into_iter().flatten().map(serve_on).collect();
    let task = rpc.jobs().job("serve-admin").spawn_vital(async move {
        let _serving = serving;
        futures::join!(state.create_first_login(), state.record_traffic(), minio::register(&state));
    });
    roles.adopt(task);
    Ok(port)
}

/// Answers a peer, which has proved that it knows the cluster secret.
async fn answer(state: &State, question: &[u8]) -> serde_json::Result<Vec<u8>> {
    if let Ok(question) = serde_json::from_slice(question) {
        return serde_json::to_vec(&bucket_requests::respond_about_setting(state, question).await);
    }
    if serde_json::from_slice::<node_operator::admin_rpc::SettingProbe>(question).is_ok() {
        return serde_json::to_vec(&());
    }
    match serde_json::from_slice(question)? {
        AdminQuestion::Console { scope, author } => serde_json::to_vec(&session::link(state, scope, &author)),
        AdminQuestion::S3Port => serde_json::to_vec(&state.endpoint().map(|served| {
            let certificate = served.tls.map(|acceptor| acceptor.certificate().leaf().to_owned());
            S3Port { address: served.address, region: served.region, certificate }
        })),
        AdminQuestion::Bucket { account, name, request } => {
            serde_json::to_vec(&bucket_requests::respond(state, account, &name, request).await)
        }
        AdminQuestion::Records(query) => serde_json::to_vec(&state.audit.read(&query).await),
        AdminQuestion::Traffic => serde_json::to_vec(&*state.traffic()),
        AdminQuestion::Trace { cursor, filter } => {
            serde_json::to_vec(&state.endpoint().map(|served| served.figures.trace().read(cursor, &filter)).unwrap_or_default())
        }
        AdminQuestion::Audit { author, change, outcome } => {
            audit::ChangeAuthor::operator(&state.audit, author, "command").log(&change, &outcome);
            serde_json::to_vec(&())
        }
    }
}
