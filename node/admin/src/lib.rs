//! The admin port: the admin API, the console's pages, and its way into S3.
//!
//! `server` sorts requests, `session` authenticates them, and the table in `routes` says what each may do.
//!
//! Always holds:
//! - No S3 key is an operator. No credential is a cookie, so no other site can act for a browser.
//! - Nothing that a user stored is served as a page of this origin.
//! - No route reveals the cluster secret or the store secret, admits a node, or opens a path.

mod asset_list;
mod assets;
mod audit;
mod call;
mod fault;
mod logins;
mod objects;
mod openapi;
mod routes;
mod schema;
mod server;
mod session;
mod settings;
mod state;

pub use openapi::document as openapi;
pub use settings::Settings;

use crate::admin_rpc::{AdminQuestion, S3Port, SERVICE};
use crate::operator::Operator;
use crate::secrets::Secrets;
use crate::serving::Readiness;
use gateway::admin::{AdminScope, Responder};
use runtime::rpc::{Reply, Rpc};
use runtime::sync::watch;
use runtime::task::Task;
use state::State;
use std::net::SocketAddr;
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
}

/// Serves until the task is dropped. The error has the address that cannot be opened.
pub(crate) async fn start(
    settings: Settings,
    operator: Operator,
    rpc: &Rpc,
    ready: Readiness,
    secrets: watch::Receiver<Secrets>,
) -> Result<(AdminPort, Task<()>), (SocketAddr, std::io::Error)> {
    let (listener, url) = settings.listen().await?.unzip();
    let state = Arc::new(State::new(settings, rpc.node(), url, operator, ready, secrets));
    let (port, asked) = (AdminPort(Arc::downgrade(&state)), Arc::downgrade(&state));
    rpc.register(
        SERVICE,
        Arc::new(move |request| {
            let body = asked.upgrade().and_then(|state| answer(&state, &request.body).ok()).unwrap_or_default();
            Box::pin(std::future::ready(Reply { body: vec![body.into()], ..Reply::default() }))
        }),
    );
    let serving = listener.map(|listener| {
        let (tls, state) = (state.settings.tls.clone(), state.clone());
        let responder: Responder = Arc::new(move |request, client| Box::pin(server::respond(state.clone(), request, client)));
        rpc.jobs().job("serve-admin").spawn_vital(gateway::admin::serve(listener, tls, responder))
    });
    let task = rpc.jobs().job("serve-admin").spawn_vital(async move {
        let _serving = serving;
        state.record_traffic().await;
    });
    Ok((port, task))
}

/// Answers a peer, which has proved that it knows the cluster secret.
fn answer(state: &State, question: &[u8]) -> serde_json::Result<Vec<u8>> {
    match serde_json::from_slice(question)? {
        AdminQuestion::Console { scope, author } => serde_json::to_vec(&session::link(state, scope, &author)),
        AdminQuestion::S3Port => serde_json::to_vec(&state.endpoint().map(|served| {
            let certificate = served.tls.map(|acceptor| acceptor.certificate().leaf().to_owned());
            S3Port { address: served.address, region: served.region, certificate }
        })),
        AdminQuestion::Traffic => serde_json::to_vec(&*state.traffic()),
        AdminQuestion::Trace { cursor, filter } => {
            serde_json::to_vec(&state.endpoint().map(|served| served.figures.trace().read(cursor, &filter)).unwrap_or_default())
        }
        AdminQuestion::Audit { author, change, outcome } => {
            audit::log(&author, "command", &change, &outcome);
            serde_json::to_vec(&())
        }
    }
}
