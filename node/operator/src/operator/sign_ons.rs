//! The operator's commands for sign-ons: the providers through which people sign in to the console.

use super::{Error, Operator};
use access::AccountId;
use control::{Directory, Edit};
use keys::oidc::{OperatorRule, Provider, ProviderEndpoints, SessionNames, SignOn};
use runtime::fetch::Url;
use runtime::time::Instant;
use serde::Serialize;

/// Of consoles, of scopes and of rules.
const ITEMS_MAX: usize = 20;
const SCOPE_BYTES_MAX: usize = 255;
const SECRET_BYTES_MAX: usize = 4096;

/// What an operator says about a sign-on. It has no `Debug`, because of the secret.
#[derive(Default)]
pub struct SignOnSettings {
    /// That of a provider of the account.
    pub issuer: String,
    /// One of that provider's audiences.
    pub client_id: String,
    /// `None` for a public client.
    pub client_secret: Option<String>,
    /// URLs as browsers write them, without a final slash. At least one.
    pub consoles: Vec<String>,
    /// OAuth scopes besides `openid`.
    pub scopes: Vec<String>,
    pub operators: Vec<OperatorRule>,
    /// `None`: an existing sign-on keeps its rule, and a new one gets [`SessionNames::Sub`].
    pub session_names: Option<SessionNames>,
}

/// What may be shown of a sign-on.
#[derive(Clone, Debug, Serialize)]
pub struct ListedSignOn {
    pub name: String,
    /// The number of the account whose roles it gives.
    pub account: String,
    pub issuer: String,
    pub client_id: String,
    /// What the provider must allow as redirect addresses.
    pub redirect_urls: Vec<String>,
    pub scopes: Vec<String>,
    pub operators: Vec<OperatorRule>,
    /// False if its provider was removed, or no longer lists the client as an audience.
    pub usable: bool,
    pub session_names: SessionNames,
}

impl Operator {
    /// Creates or replaces a sign-on, with the endpoints that its provider's discovery document names now. Replacing one ends its sessions.
    /// [`Error::Invalid`] for bad settings, or if that document cannot be used.
    #[runtime::boxed]
    pub async fn put_sign_on(
        &self,
        account: AccountId,
        name: &str,
        settings: SignOnSettings,
        deadline: Instant,
    ) -> Result<ListedSignOn, Error> {
        settings.check(name).map_err(Error::Invalid)?;
        let SignOnSettings { issuer, client_id, client_secret, consoles, scopes, operators, session_names } = settings;
        let provider = self.control.directory_now(deadline).await?.get::<Provider>(&Provider::row_name(account, &issuer));
        let Some(provider) = provider.filter(|provider| provider.issuer == issuer && provider.audiences.contains(&client_id)) else {
            let first = format!("keepstone oidc put {issuer} --account {account} --audience {client_id}");
            return Err(Error::Invalid(format!("the account has no such provider with this client as an audience: first run `{first}`")));
        };
        let unusable = |error: std::io::Error| Error::Invalid(format!("cannot use the provider's discovery document: {error}"));
        let mut sign_on = SignOn::new(account, &issuer, &client_id, ProviderEndpoints::discover(&provider).await.map_err(unusable)?);
        (sign_on.consoles, sign_on.scopes, sign_on.operators) = (consoles, scopes, operators);
        if let Some(secret) = client_secret {
            self.check_store_secret(deadline).await?;
            sign_on.set_secret(&self.secret_keys, &secret);
        }
        let put = |directory: &Directory, edit: &mut Edit| {
            edit.put(name, &sign_on);
            let is_new = directory.get::<SignOn>(name).is_none();
            let session_names = session_names.unwrap_or(if is_new { SessionNames::Sub } else { SessionNames::of(directory, name) });
            edit.put_unless_default(directory, name, &session_names);
            Ok(ListedSignOn { session_names, ..ListedSignOn::of(name, &sign_on, directory) })
        };
        Ok(self.control.edit(deadline, put).await?)
    }

    /// All sign-ons, by name.
    #[runtime::boxed]
    pub async fn sign_ons(&self, deadline: Instant) -> Result<Vec<ListedSignOn>, control::Error> {
        let directory = self.control.directory_now(deadline).await?;
        Ok(directory.all::<SignOn>().iter().map(|(name, sign_on)| ListedSignOn::of(name, sign_on, &directory)).collect())
    }

    /// Removes a sign-on, which ends its sessions. Refused if there is none of this name.
    #[runtime::boxed]
    pub async fn remove_sign_on(&self, name: &str, deadline: Instant) -> Result<(), control::Error> {
        let missing = || control::Error::Refused(format!("there is no sign-on {name:?}: see `keepstone sign-on list`"));
        let remove = |directory: &Directory, edit: &mut Edit| {
            directory.get::<SignOn>(name).ok_or_else(missing)?;
            edit.remove::<SignOn>(name);
            edit.put_unless_default(directory, name, &SessionNames::default());
            Ok(())
        };
        self.control.edit(deadline, remove).await
    }
}

impl SignOnSettings {
    fn check(&self, name: &str) -> Result<(), String> {
        let is_word =
            |text: &str, bytes_max: usize| (1..=bytes_max).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
        let is_safe = |console: &String| !console.contains('?') && Url::parse(console).is_ok_and(|url| url.is_tls() || url.is_loopback());
        if !is_word(name, 64) || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err("a sign-on's name has 1 to 64 letters, digits, `-` and `_`".to_owned());
        }
        if [self.consoles.len(), self.scopes.len(), self.operators.len()].iter().any(|count| *count > ITEMS_MAX) {
            return Err(format!("a sign-on has at most {ITEMS_MAX} consoles, {ITEMS_MAX} scopes and {ITEMS_MAX} rules for operators"));
        }
        if self.consoles.is_empty() || !self.consoles.iter().all(is_safe) {
            return Err("give the console's URL, without a query. It must be https, unless its host is loopback".to_owned());
        }
        if !self.scopes.iter().all(|scope| is_word(scope, SCOPE_BYTES_MAX)) {
            return Err(format!("a scope is one word of at most {SCOPE_BYTES_MAX} ASCII characters"));
        }
        if self.client_secret.as_ref().is_some_and(|secret| !is_word(secret, SECRET_BYTES_MAX)) {
            return Err(format!("a client secret is one word of at most {SECRET_BYTES_MAX} ASCII characters"));
        }
        Ok(())
    }
}

impl ListedSignOn {
    fn of(name: &str, sign_on: &SignOn, directory: &Directory) -> ListedSignOn {
        ListedSignOn {
            name: name.to_owned(),
            account: sign_on.account.to_string(),
            issuer: sign_on.issuer.clone(),
            client_id: sign_on.client_id.clone(),
            redirect_urls: sign_on.consoles.iter().map(|console| SignOn::redirect_url(name, console)).collect(),
            scopes: sign_on.scopes.clone(),
            operators: sign_on.operators.clone(),
            usable: sign_on.provider(directory).is_some(),
            session_names: SessionNames::of(directory, name),
        }
    }
}
