//! Lets a simulator decide the fate of single RPCs. Faults of the network strike all calls on a connection, so a procedure of several
//! calls mostly fails at its first. An interceptor can make it fail, or stand still, at any one of them.
//!
//! Invariant: a call that passes costs neither time nor a yield.

use futures::future::BoxFuture;
use protocol::NodeId;
use std::cell::RefCell;
use std::collections::BTreeMap;

use super::Machine;
use crate::rpc::{Error, Leg, Method};

/// What becomes of a call at one of its legs.
pub enum Fate {
    Passes,
    /// A request is not sent, and its caller is told so. A reply is dropped, and its caller does not know the outcome.
    Lost,
    /// As [`Fate::Lost`], but an unsent request is reported as refused by a busy peer.
    Busy,
    /// The caller stands still until this ends, even beyond its deadline.
    Held(BoxFuture<'static, ()>),
}

type Interceptor = Box<dyn FnMut(Method, Leg) -> Fate>;

thread_local! {
    /// By machine. A simulation is one thread.
    static INTERCEPTORS: RefCell<BTreeMap<u64, Interceptor>> = const { RefCell::new(BTreeMap::new()) };
}

/// Calls are intercepted until this is dropped.
pub struct Interception {
    machine: u64,
}

/// Ask `fate` about each call that `machine` makes, to itself too, in this life and later ones. One-way messages pass.
/// Panics if its calls are intercepted already.
pub fn intercept(machine: &Machine, fate: impl FnMut(Method, Leg) -> Fate + 'static) -> Interception {
    let former = INTERCEPTORS.with_borrow_mut(|all| all.insert(machine.number(), Box::new(fate)));
    assert!(former.is_none(), "a machine has one interceptor at a time");
    Interception { machine: machine.number() }
}

impl Drop for Interception {
    fn drop(&mut self) {
        INTERCEPTORS.with_borrow_mut(|all| all.remove(&self.machine));
    }
}

/// Returns when the call to `to` may go on from `leg`, or with the error that it ends in.
pub(crate) async fn pass(to: NodeId, method: Method, leg: Leg) -> Result<(), Error> {
    let fate = INTERCEPTORS.with_borrow_mut(|all| match all.is_empty() {
        true => None,
        false => all.get_mut(&super::machine_or_simulator()).map(|fate| fate(method, leg)),
    });
    let Some(fate) = fate.filter(|fate| !matches!(fate, Fate::Passes)) else { return Ok(()) };
    super::note("call intercepted", &method.0.to_le_bytes());
    let reason = "it was intercepted".to_owned();
    match (fate, leg) {
        (Fate::Passes, _) => {}
        (Fate::Held(until), _) => until.await,
        (Fate::Lost | Fate::Busy, Leg::Reply) => return Err(Error::Unknown { to, reason }),
        (Fate::Lost, Leg::Request) => return Err(Error::Unreachable { to, reason }),
        (Fate::Busy, Leg::Request) => return Err(Error::Busy { to }),
    }
    Ok(())
}
