//! [`NodeFile`]: what an operator has written into the files of one machine.

use super::gateways::{Port, pem};
use jepsen_like::s3::Credentials;
use node_local::settings::Settings;
use runtime::disk::intercept::{self, Call, CallKind, Interceptor};
use runtime::disk::{self, Error};
use runtime::rpc::Secret;
use runtime::tls::{Acceptor, Certificate};
use sim::cluster::Cluster;
use sim::domain_question::domain_name;
use std::sync::Arc;

/// The domain and the root key are given by their numbers.
#[derive(Clone, Copy)]
pub(super) struct NodeFile {
    pub domain: usize,
    pub key: usize,
    pub has_certificate: bool,
    pub is_plain: bool,
}

/// Fails each write of the note `settings`, so that a crash at any later time still comes before the note.
pub(super) struct NoteRefusal;

impl NodeFile {
    pub(super) fn open_port(self) -> Port {
        if self.has_certificate { Port::Tls } else { Port::Plain }
    }

    /// The next lives of the machine `index` find this file, with this `pair`. They call their state folder through `interceptor`.
    pub(super) fn save(self, cluster: &Cluster, index: usize, pair: Credentials, interceptor: Option<Arc<dyn Interceptor>>) {
        let read = move |settings: &mut Settings| {
            settings.stated.values.domains = vec![domain_name(self.domain)];
            settings.stated.is_plain = self.is_plain;
            settings.gateway.access_key.clone_from(&pair.access_key);
            settings.gateway.secret_key = Secret(pair.secret_key.as_bytes().into());
            settings.gateway.tls = self.has_certificate.then(|| Acceptor::new(Certificate::parse(&pem()).expect("it is well formed")));
            if let Some(interceptor) = &interceptor {
                settings.state = settings.state.take().map(|state| intercept::wrap(state, interceptor.clone()));
            }
        };
        cluster.set_node_file(index, Arc::new(read));
    }
}

/// A pair that an operator makes up. Two successive ones share their access key.
pub(super) fn written_pair(number: usize) -> Credentials {
    Credentials::new(format!("ROOTKEY{}", number / 2), format!("the-secret-of-pair-{number}"))
}

impl Interceptor for NoteRefusal {
    fn before(&self, call: Call<'_>) -> disk::Result<()> {
        if call.name.starts_with("settings") && matches!(call.kind, CallKind::Create | CallKind::Write | CallKind::Name) {
            let reason = "the drill refuses the note".to_owned();
            return Err(Error::Io { drive: call.disk.label().to_owned(), name: call.name.to_owned(), offset: 0, reason });
        }
        Ok(())
    }
}
