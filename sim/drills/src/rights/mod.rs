//! The fixed tables of permissions, one topic a file.

mod accounts;
mod actions;
mod calls;
mod conditions;
mod cors;
mod documents;
mod fields;
mod forms;
mod paths;
mod races;
mod sessions;
mod settings;
mod uploads;
mod versions;
mod web;

use sim::cluster::Cluster;
use sim::rights::{Rights, Topic};

pub(crate) const TABLES: &[Topic] = &[
    ("accounts", |asker| Box::pin(accounts::work(asker))),
    ("actions", |asker| Box::pin(actions::work(asker))),
    ("calls", |asker| Box::pin(calls::work(asker))),
    ("conditions", |asker| Box::pin(conditions::work(asker))),
    ("cors", |asker| Box::pin(cors::work(asker))),
    ("documents", |asker| Box::pin(documents::work(asker))),
    ("fields", |asker| Box::pin(fields::work(asker))),
    ("forms", |asker| Box::pin(forms::work(asker))),
    ("paths", |asker| Box::pin(paths::work(asker))),
    ("races", |asker| Box::pin(races::work(asker))),
    ("sessions", |asker| Box::pin(sessions::work(asker))),
    ("settings", |asker| Box::pin(settings::work(asker))),
    ("uploads", |asker| Box::pin(uploads::work(asker))),
    ("versions", |asker| Box::pin(versions::work(asker))),
    ("web", |asker| Box::pin(web::work(asker))),
];

/// Let the sessions expire. It sets a node's clock back for a moment, so nothing else may be under way.
pub(crate) async fn expire_sessions(rights: &mut Rights, cluster: &Cluster) {
    if let Some(asker) = rights.asker("sessions") {
        sessions::expire(asker, &cluster.machines).await;
    }
}
