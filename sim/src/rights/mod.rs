//! Permissions: accounts, policies, ACLs, CORS, forms and temporary credentials. The calm of every run asks for [`DRAWN`], and the drill
//! `rights` for fixed tables. Topics run side by side, each in accounts of its own.

pub mod asker;
mod drawn;
pub mod tenant;

use crate::violation::Violation;
use asker::Asker;
pub use drawn::matches;
use futures::future::{BoxFuture, join_all};
use jepsen_like::s3::Client;
use node_operator::operator::Operator;
use std::sync::Arc;

/// The topic that draws permissions and requests for a model of the verdict.
pub const DRAWN: &[Topic] = &[("drawn", |asker| Box::pin(drawn::work(asker)))];

/// A name, and the requests. They give up with `None` if one of the operator's commands fails.
pub type Topic = (&'static str, for<'a> fn(&'a mut Asker) -> BoxFuture<'a, Option<()>>);

/// What the topics of a run have found, and the answers that must last.
pub struct Rights(Vec<Asker>);

impl Rights {
    /// Ask for `topics` through `clients`, one for each gateway.
    pub async fn ask(topics: &[Topic], operator: Operator, clients: Vec<Client>, seed: u64) -> Rights {
        let operator = Arc::new(operator);
        let mut askers: Vec<Asker> = topics.iter().map(|(name, _)| Asker::new(name, operator.clone(), &clients, seed)).collect();
        let asking: Vec<_> = topics.iter().zip(&mut askers).map(|((_, work), asker)| work(asker)).collect();
        join_all(asking).await;
        Rights(askers)
    }

    /// Ask the gateways in `serves` for all that must last, after what `when` says.
    pub async fn ask_again(&mut self, when: &str, serves: &[usize]) {
        for asker in &mut self.0 {
            asker.ask_again(when, serves).await;
        }
    }

    /// The asker of `topic`, if that was asked.
    pub fn asker(&mut self, topic: &str) -> Option<&mut Asker> {
        self.0.iter_mut().find(|asker| asker.topic == topic)
    }

    /// What was wrong.
    pub fn end(self) -> Vec<Violation> {
        self.0.into_iter().flat_map(Asker::into_findings).collect()
    }
}
