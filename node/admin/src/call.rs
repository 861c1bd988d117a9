//! One request to a route, after its caller and its input were checked.

use crate::fault::Fault;
use crate::session::Session;
use crate::state::{State, soon};
use access::AccountId;
use gateway::admin::AdminClient;
use node_operator::operator::Operator;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

const PAGE_ITEMS: usize = 100;

/// What a route returns.
pub(crate) type Outcome = Result<Value, Fault>;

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
    pub fn operator(&self) -> &Operator {
        &self.state.operator
    }

    pub fn session(&self) -> &Session {
        self.session.as_ref().expect("the route is not public")
    }

    /// Empty if it is absent.
    pub fn text(&self, name: &str) -> &str {
        self.optional(name).unwrap_or_default()
    }

    pub fn optional(&self, name: &str) -> Option<&str> {
        self.input[name].as_str()
    }

    pub fn texts(&self, name: &str) -> Option<Vec<String>> {
        Some(self.input[name].as_array()?.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.input[name].as_u64()
    }

    /// False if it is absent.
    pub fn flag(&self, name: &str) -> bool {
        self.input[name] == true
    }

    /// The account that the input names; by default the first.
    pub async fn account(&self) -> Result<AccountId, Fault> {
        Ok(self.operator().account_id(self.optional("account"), soon()).await?)
    }

    pub fn limit(&self) -> usize {
        self.number("limit").and_then(|limit| limit.try_into().ok()).unwrap_or(PAGE_ITEMS)
    }

    /// The requested page of `items`. The fields `order`, joined by slashes, are an item's unique key, and what `prefix` is compared with.
    pub fn page(&self, order: &[&str], items: Vec<Value>) -> Outcome {
        let part = |value: &Value| value.as_u64().map_or_else(|| value.as_str().unwrap_or_default().to_owned(), |id| format!("{id:020}"));
        let keyed = items.into_iter().map(|item| (order.iter().map(|name| part(&item[name])).collect::<Vec<_>>().join("/"), item));
        let wanted: BTreeMap<String, Value> =
            keyed.filter(|(key, _)| key.as_str() > self.text("after") && key.starts_with(self.text("prefix"))).collect();
        let next = wanted.keys().nth(self.limit() - 1).filter(|_| wanted.len() > self.limit());
        Ok(json!({ "items": wanted.values().take(self.limit()).collect::<Vec<_>>(), "next": next }))
    }
}

/// The answer of a change that has nothing to tell.
pub(crate) fn done<T>(result: Result<T, impl Into<Fault>>) -> Outcome {
    result.map(|_| json!({})).map_err(Into::into)
}
