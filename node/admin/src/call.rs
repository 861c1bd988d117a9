//! One request to a route, after its caller and its input were checked.

use crate::fault::Fault;
use crate::session::Session;
use crate::state::{ANSWER_WAIT, State};
use access::AccountId;
use gateway::admin::AdminClient;
use node_operator::operator::Operator;
use runtime::time::now;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

const PAGE_ITEMS: usize = 100;

/// What a route returns.
pub(crate) type Outcome<T = Value> = Result<T, Fault>;

/// Some items of a list.
#[derive(Serialize)]
pub(crate) struct Page<T> {
    items: Vec<T>,
    /// The `after` of the next page. `None` on the last one.
    next: Option<String>,
}

/// The answer of a change that has nothing to tell.
#[derive(Serialize)]
pub(crate) struct Done {}

/// The answer that names what was created.
#[derive(Serialize)]
pub(crate) struct CreatedResource {
    pub arn: String,
}

pub(crate) struct Call {
    pub state: Arc<State>,
    pub client: AdminClient,
    pub source: IpAddr,
    pub headers: http::HeaderMap,
    /// `None` on a public route.
    pub session: Option<Session>,
    /// The parameters of the path, and those of the query or the fields of the body.
    pub input: Value,
}

impl Call {
    pub(crate) fn operator(&self) -> &Operator {
        &self.state.operator
    }

    pub(crate) async fn is_root_key(&self, access_key: &str) -> Result<bool, Fault> {
        let stored = self.operator().root_access_key(now() + ANSWER_WAIT).await?;
        Ok(stored.as_deref().unwrap_or(&self.state.settings.node_key) == access_key)
    }

    pub(crate) fn session(&self) -> &Session {
        self.session.as_ref().expect("the route is not public")
    }

    /// Empty if it is absent.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.optional(name).unwrap_or_default()
    }

    pub(crate) fn optional(&self, name: &str) -> Option<&str> {
        self.input[name].as_str()
    }

    pub(crate) fn texts(&self, name: &str) -> Option<Vec<String>> {
        Some(self.input[name].as_array()?.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.input[name].as_u64()
    }

    /// False if it is absent.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.input[name] == true
    }

    /// The account that the input names; by default the first.
    pub(crate) async fn account(&self) -> Result<AccountId, Fault> {
        Ok(self.operator().account_id(self.optional("account"), now() + ANSWER_WAIT).await?)
    }

    pub(crate) fn limit(&self) -> usize {
        self.number("limit").and_then(|limit| limit.try_into().ok()).unwrap_or(PAGE_ITEMS)
    }

    /// The requested page of `items`, in the order of their unique `key`. That is also what `prefix` is compared with.
    pub(crate) fn page<T>(&self, items: impl IntoIterator<Item = T>, key: fn(&T) -> String) -> Page<T> {
        let keyed = items.into_iter().map(|item| (key(&item), item));
        let wanted: BTreeMap<String, T> =
            keyed.filter(|(key, _)| key.as_str() > self.text("after") && key.starts_with(self.text("prefix"))).collect();
        let next = wanted.keys().nth(self.limit() - 1).filter(|_| wanted.len() > self.limit()).cloned();
        Page { items: wanted.into_values().take(self.limit()).collect(), next }
    }
}

pub(crate) fn done<T>(result: Result<T, impl Into<Fault>>) -> Outcome<Done> {
    result.map(|_| Done {}).map_err(Into::into)
}

/// The JSON of a route's answer.
pub(crate) fn encoded(outcome: Outcome<impl Serialize>) -> Outcome {
    outcome.map(|answer| serde_json::to_value(answer).expect("an answer has only text and numbers as keys"))
}
