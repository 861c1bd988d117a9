//! The paths that releases exported from this crate, for code that is now in `keys`. Product code names `keys` itself.
//!
//! Always holds: each item is named. A re-export of a whole module would also promise callers what `keys` exports only for our own crates.

pub mod encryption {
    pub mod keys {
        pub use ::keys::object_keys::{Error, ObjectName, StoreKey};
    }

    pub mod masters {
        pub use ::keys::masters::MasterKeys;
    }

    pub mod plain {
        pub use ::keys::plain::{BlobKey, VersionKey};
    }

    pub mod transit {
        pub use ::keys::transit::{Error, HOLD_TIME, TransitFailure, TransitKeys, check_engine, draw_master};
    }
}

pub mod imported_keys {
    pub use ::keys::imported_keys::{check, decrypt, encrypt};
}

pub mod oidc {
    pub use ::keys::oidc::{
        CodeRequest, KEY_SET_BYTES_MAX, KeySet, KeySource, OperatorRule, Provider, ProviderEndpoints, ProviderTokens, SessionNames, SignOn,
        SignOnError, TokenFile,
    };
}

pub mod remotes {
    pub use ::keys::remotes::{Remote, RemoteKind, RemoteOptions};
}

pub mod secret_keys {
    pub use ::keys::secret_keys::{ACCESS_KEY_BYTES, SecretKeys, access_key};
}
