//! The website configuration of a bucket: validated, stored, and asked where a request is redirected.
//!
//! Always holds: the fields of these types and their order are a stored format. A redirect leaves the site only for a configured host.

use http::StatusCode;
use protocol::limits::KEY_BYTES_MAX;
use protocol::wire;
use s3s::{S3Result, dto, s3_error};
use serde::{Deserialize, Serialize};

use super::page::{Address, host_name, path_of};
use crate::error::details::{in_rule, invalid_argument};

const RULES_MAX: usize = 50;
const STORED_BYTES_MAX: usize = 64 << 10;
const REDIRECT_CODES: [u16; 5] = [301, 302, 303, 307, 308];

#[derive(Serialize, Deserialize, Debug)]
pub(crate) enum Website {
    /// Every request is redirected, with its path.
    Moved(Redirect),
    Hosted(Site),
}

#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct Site {
    /// Appended to a path that ends in a slash.
    pub index: String,
    /// The object that is shown with 403 and 404.
    pub error_key: Option<String>,
    rules: Vec<Rule>,
}

#[derive(Serialize, Deserialize, Debug)]
struct Rule {
    prefix: Option<String>,
    /// With it the rule applies after a read failed with this status; without it, in place of the read.
    error: Option<u16>,
    redirect: Redirect,
}

/// What is not given stays as in the request.
#[derive(Serialize, Deserialize, Debug, Default, PartialEq)]
pub(crate) struct Redirect {
    protocol: Option<String>,
    host: Option<String>,
    new_prefix: Option<String>,
    new_key: Option<String>,
    code: Option<u16>,
}

impl Website {
    /// The stored form of a configuration. Fails with S3's 400 for one that is not valid or too large.
    pub(crate) fn encode(given: dto::WebsiteConfiguration) -> S3Result<Vec<u8>> {
        let has_site = given.index_document.is_some() || given.error_document.is_some() || given.routing_rules.is_some();
        let website = match given.redirect_all_requests_to {
            Some(_) if has_site => {
                return Err(s3_error!(
                    InvalidArgument,
                    "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules."
                ));
            }
            Some(dto::RedirectAllRequestsTo { host_name, protocol }) => {
                Website::Moved(Redirect::of_document(dto::Redirect { host_name: Some(host_name), protocol, ..Default::default() })?)
            }
            None => Website::Hosted(Site::of_document(given)?),
        };
        let stored = wire::encode(&website);
        if stored.len() > STORED_BYTES_MAX {
            return Err(s3_error!(MaxMessageLengthExceeded, "A website configuration has at most {STORED_BYTES_MAX} bytes."));
        }
        Ok(stored)
    }

    /// What [`Website::encode`] was given. Fails with 500 for other bytes.
    pub(crate) fn decode(stored: &[u8]) -> S3Result<Website> {
        wire::decode(stored).map_err(|_| s3_error!(InternalError, "The website configuration cannot be read by this release."))
    }

    /// As GetBucketWebsite shows it.
    pub(crate) fn into_document(self) -> dto::GetBucketWebsiteOutput {
        match self {
            Website::Moved(Redirect { protocol, host, .. }) => {
                let to = dto::RedirectAllRequestsTo { host_name: host.unwrap_or_default(), protocol: protocol.map(Into::into) };
                dto::GetBucketWebsiteOutput { redirect_all_requests_to: Some(to), ..Default::default() }
            }
            Website::Hosted(Site { index, error_key, rules }) => dto::GetBucketWebsiteOutput {
                index_document: Some(dto::IndexDocument { suffix: index }),
                error_document: error_key.map(|key| dto::ErrorDocument { key }),
                routing_rules: (!rules.is_empty()).then(|| rules.into_iter().map(Rule::into_document).collect()),
                redirect_all_requests_to: None,
            },
        }
    }
}

impl Site {
    fn of_document(given: dto::WebsiteConfiguration) -> S3Result<Site> {
        let Some(dto::IndexDocument { suffix: index }) = given.index_document else {
            return Err(s3_error!(InvalidArgument, "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty"));
        };
        if !is_key(&index) || index.contains('/') {
            let message = "The IndexDocument Suffix is not well formed: give a file name without a slash, such as index.html.";
            return Err(invalid_argument("IndexDocument", &index, message));
        }
        let error_key = given.error_document.map(|document| document.key);
        if let Some(key) = error_key.as_ref().filter(|key| !is_key(key)) {
            return Err(invalid_argument("ErrorDocument", key, "The ErrorDocument Key is not well formed: give the key of an object."));
        }
        let rules = given.routing_rules.unwrap_or_default();
        if rules.len() > RULES_MAX {
            return Err(s3_error!(InvalidRequest, "{} routing rules were provided; a website has at most {RULES_MAX}.", rules.len()));
        }
        let rules = rules.into_iter().enumerate().map(|(at, rule)| Rule::of_document(rule).map_err(|error| in_rule(error, at, None)));
        Ok(Site { index, error_key, rules: rules.collect::<S3Result<_>>()? })
    }

    /// Status and location by the first rule that fits: before the read, or after it failed with `error`.
    pub(crate) fn route(&self, asked: &Address, error: Option<StatusCode>) -> Option<(StatusCode, String)> {
        self.rules.iter().filter(|rule| rule.error == error.map(u16::from)).find_map(|rule| {
            let rest = asked.key.strip_prefix(rule.prefix.as_deref().unwrap_or_default())?;
            Some(rule.redirect.apply(asked, rest))
        })
    }
}

impl Rule {
    fn of_document(given: dto::RoutingRule) -> S3Result<Rule> {
        if given.condition == Some(dto::Condition::default()) {
            return Err(s3_error!(InvalidRequest, "Condition cannot be empty. To redirect all requests, leave it out."));
        }
        let condition = given.condition.unwrap_or_default();
        let error = status(condition.http_error_code_returned_equals, "error", "400 to 599", |code| (400..600).contains(code))?;
        Ok(Rule { prefix: condition.key_prefix_equals, error, redirect: Redirect::of_document(given.redirect)? })
    }

    fn into_document(self) -> dto::RoutingRule {
        let Rule { prefix, error, redirect } = self;
        let condition = dto::Condition { key_prefix_equals: prefix, http_error_code_returned_equals: error.map(|code| code.to_string()) };
        let redirect = dto::Redirect {
            protocol: redirect.protocol.map(Into::into),
            host_name: redirect.host,
            replace_key_prefix_with: redirect.new_prefix,
            replace_key_with: redirect.new_key,
            http_redirect_code: redirect.code.map(|code| code.to_string()),
        };
        dto::RoutingRule { condition: (condition != dto::Condition::default()).then_some(condition), redirect }
    }
}

impl Redirect {
    fn of_document(given: dto::Redirect) -> S3Result<Redirect> {
        let redirect = Redirect {
            protocol: given.protocol.map(|protocol| protocol.as_str().trim().to_owned()),
            host: given.host_name.map(|host| host.trim().to_owned()),
            new_prefix: given.replace_key_prefix_with,
            new_key: given.replace_key_with,
            code: status(given.http_redirect_code, "redirect", "301, 302, 303, 307 and 308", |code| REDIRECT_CODES.contains(code))?,
        };
        let fault = if redirect == Redirect::default() {
            "Redirect cannot be empty: give a HostName, a Protocol or a replacement for the key."
        } else if redirect.protocol.as_deref().is_some_and(|protocol| !matches!(protocol, "http" | "https")) {
            "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically."
        } else if redirect.host.as_deref().is_some_and(|host| host.split('/').next().and_then(host_name).is_none()) {
            "HostName must be a host in ASCII and without a protocol, such as www.example.com."
        } else if redirect.new_prefix.is_some() && redirect.new_key.is_some() {
            "You can only define ReplaceKeyPrefix or ReplaceKey but not both."
        } else {
            return Ok(redirect);
        };
        Err(s3_error!(InvalidRequest, "{fault}"))
    }

    /// Status and location for a request. `rest` is its key behind the rule's prefix.
    pub(crate) fn apply(&self, asked: &Address, rest: &str) -> (StatusCode, String) {
        // A browser would resolve `..`, and leave the configured path.
        let path_of = |key: &str| if key.split('/').any(|part| part == "..") { path_of(key).replace('/', "%2F") } else { path_of(key) };
        // Replacements are parts of a URL, not of a key: sites use `#!/` and `search?q=` in them.
        let path = match (&self.new_key, &self.new_prefix) {
            (Some(key), _) => key.clone(),
            (None, Some(prefix)) => format!("{prefix}{}", path_of(rest)),
            (None, None) => path_of(&asked.key),
        };
        let protocol = self.protocol.as_deref().unwrap_or(asked.protocol);
        let origin = match &self.host {
            Some(host) => format!("{protocol}://{}", host.trim_end_matches('/')),
            // Without the port, which belongs to the other protocol.
            None if protocol != asked.protocol => format!("{protocol}://{}", asked.host),
            None => String::new(),
        };
        let status = self.code.and_then(|code| StatusCode::from_u16(code).ok()).unwrap_or(StatusCode::MOVED_PERMANENTLY);
        let query = if path.contains(['?', '#']) { "" } else { &asked.query };
        (status, format!("{origin}/{path}{query}"))
    }
}

fn is_key(text: &str) -> bool {
    (1..=KEY_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

fn status(text: Option<String>, kind: &str, valid: &str, is_valid: fn(&u16) -> bool) -> S3Result<Option<u16>> {
    let Some(text) = text else { return Ok(None) };
    let code = text.trim().parse().ok().filter(is_valid);
    code.map(Some).ok_or_else(|| s3_error!(InvalidRequest, "The provided HTTP {kind} code ({text}) is not valid. Valid codes are {valid}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_stay_as_documented() {
        let some = |text: &str| Some(text.to_owned());
        let redirect = Redirect { protocol: some("p"), host: some("h"), new_prefix: some("n"), new_key: None, code: Some(302) };
        let site = Site { index: "i".into(), error_key: some("e"), rules: vec![Rule { prefix: some("k"), error: Some(404), redirect }] };
        assert_eq!(hex::encode(wire::encode(&Website::Hosted(site))), "010101690101650101016b01940301017001016801016e0001ae02");
        assert_eq!(wire::encode(&Website::Moved(Redirect { host: some("h"), ..Redirect::default() })), [1, 0, 0, 1, 1, b'h', 0, 0, 0]);
    }
}
