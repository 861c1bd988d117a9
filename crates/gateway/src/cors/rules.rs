//! The CORS rules of a bucket: validated, stored, and matched against what a page asks for.

use crate::error::details::in_rule;
use http::HeaderName;
use s3s::dto::CORSRule;
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

/// The methods that a rule can allow.
pub(crate) const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "HEAD"];
const RULES_MAX: usize = 100;
/// Most bytes of all rules as they are stored.
const STORED_BYTES_MAX: usize = 64 << 10;
const ID_CHARACTERS_MAX: usize = 255;
const FORMAT_VERSION: u8 = 1;

/// One rule. Its fields and their order are a stored format.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct Rule<'a> {
    id: Option<&'a str>,
    /// Patterns with at most one `*`.
    origins: Vec<&'a str>,
    pub methods: Vec<&'a str>,
    /// Patterns with at most one `*`, of headers that a page may send.
    headers: Vec<&'a str>,
    /// Headers of the answer that a page may read.
    pub exposed: Vec<&'a str>,
    /// How long a browser may keep the answer to a preflight.
    pub max_age_s: Option<i32>,
}

/// The stored form of a configuration. Fails with S3's 400 for one that is not valid or too large.
pub(crate) fn encode(rules: &[CORSRule]) -> S3Result<Vec<u8>> {
    if !(1..=RULES_MAX).contains(&rules.len()) {
        return Err(s3_error!(MalformedXML, "A CORS configuration has 1 to {RULES_MAX} rules."));
    }
    let rules =
        rules.iter().enumerate().map(|(index, rule)| Rule::of_document(rule).map_err(|error| in_rule(error, index, rule.id.as_deref())));
    let rules = rules.collect::<S3Result<Vec<_>>>()?;
    let stored = protocol::wire::encode_as(FORMAT_VERSION, &rules);
    if stored.len() > STORED_BYTES_MAX {
        return Err(s3_error!(MaxMessageLengthExceeded, "A CORS configuration has at most {STORED_BYTES_MAX} bytes."));
    }
    Ok(stored)
}

/// What [`encode`] was given. Fails with 500 for other bytes.
pub(crate) fn decode(stored: &[u8]) -> S3Result<Vec<Rule<'_>>> {
    let rules = stored.strip_prefix(&[FORMAT_VERSION]).and_then(|rules| postcard::from_bytes(rules).ok());
    rules.ok_or_else(|| s3_error!(InternalError, "The CORS configuration cannot be read by this release."))
}

impl<'a> Rule<'a> {
    /// Allows these origins every method and header. It is never stored.
    pub(crate) fn allowing(origins: &'a [String]) -> Rule<'a> {
        // Browsers ignore the wildcard for a request with cookies.
        let exposed = vec!["ETag", "Accept-Ranges", "Content-Disposition", "Content-Range", "Location", "x-amz-version-id", "*"];
        let origins = origins.iter().map(String::as_str).collect();
        Rule { id: None, origins, methods: METHODS.to_vec(), headers: vec!["*"], exposed, max_age_s: None }
    }

    fn of_document(given: &'a CORSRule) -> S3Result<Rule<'a>> {
        let list = |texts: &'a [String]| texts.iter().map(|text| text.trim()).collect();
        let rule = Rule {
            id: given.id.as_deref(),
            origins: list(&given.allowed_origins),
            methods: list(&given.allowed_methods),
            headers: list(given.allowed_headers.as_deref().unwrap_or_default()),
            exposed: list(given.expose_headers.as_deref().unwrap_or_default()),
            max_age_s: given.max_age_seconds,
        };
        rule.check().map(|()| rule)
    }

    fn check(&self) -> S3Result<()> {
        if self.origins.is_empty() || self.methods.is_empty() || self.max_age_s.is_some_and(|seconds| seconds < 0) {
            return Err(s3_error!(MalformedXML, "A CORSRule needs an AllowedOrigin and an AllowedMethod; MaxAgeSeconds is 0 or more."));
        }
        if self.id.is_some_and(|id| id.chars().count() > ID_CHARACTERS_MAX) {
            return Err(s3_error!(InvalidArgument, "The ID of a CORSRule has at most {ID_CHARACTERS_MAX} characters."));
        }
        if let Some(method) = self.methods.iter().find(|method| !METHODS.contains(method)) {
            return Err(s3_error!(InvalidRequest, "Found unsupported HTTP method in CORS config. Unsupported method is {method}"));
        }
        for (element, patterns) in [("AllowedOrigin", &self.origins), ("AllowedHeader", &self.headers)] {
            if let Some(pattern) = patterns.iter().find(|pattern| pattern.matches('*').count() > 1) {
                return Err(s3_error!(InvalidRequest, "{element} \"{pattern}\" can not have more than one wildcard."));
            }
        }
        match self.exposed.iter().find(|name| name.contains('*') || HeaderName::try_from(**name).is_err()) {
            Some(name) => Err(s3_error!(InvalidRequest, "ExposeHeader \"{name}\" must be the name of one header, without a wildcard.")),
            None => Ok(()),
        }
    }

    /// As GetBucketCors shows it.
    pub(crate) fn to_document(&self) -> CORSRule {
        let list = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        CORSRule {
            id: self.id.map(str::to_owned),
            allowed_origins: list(&self.origins),
            allowed_methods: list(&self.methods),
            allowed_headers: Some(list(&self.headers)),
            expose_headers: Some(list(&self.exposed)),
            max_age_seconds: self.max_age_s,
        }
    }

    /// The pattern that admits `origin`, if the rule also allows `method` and all of `headers`.
    pub(crate) fn admits(&self, origin: &str, method: &str, headers: &[HeaderName]) -> Option<&'a str> {
        let pattern = self.origins.iter().find(|pattern| fits(pattern, origin, <[u8]>::eq))?;
        let is_allowed = |name: &HeaderName| self.headers.iter().any(|pattern| fits(pattern, name.as_str(), <[u8]>::eq_ignore_ascii_case));
        (self.methods.contains(&method) && headers.iter().all(is_allowed)).then_some(pattern)
    }
}

fn fits(pattern: &str, text: &str, same: fn(&[u8], &[u8]) -> bool) -> bool {
    let text = text.as_bytes();
    let Some((start, end)) = pattern.split_once('*') else { return same(pattern.as_bytes(), text) };
    text.len() >= start.len() + end.len()
        && same(start.as_bytes(), &text[..start.len()])
        && same(end.as_bytes(), &text[text.len() - end.len()..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_rules_keep_their_bytes() {
        let rule =
            Rule { id: Some("i"), origins: vec!["*"], methods: vec!["GET"], headers: vec!["h"], exposed: vec!["e"], max_age_s: Some(3) };
        let golden = b"\x01\x01\x01\x01i\x01\x01*\x01\x03GET\x01\x01h\x01\x01e\x01\x06";
        assert_eq!(encode(&[rule.to_document()]).unwrap(), golden);
        assert_eq!(decode(golden).unwrap()[0].to_document(), rule.to_document());
        assert!(decode(b"\x02\x00").is_err() && decode(&golden[..9]).is_err());
    }

    #[test]
    fn the_ends_of_a_pattern_do_not_overlap() {
        assert!(fits("ab*ba", "abba", <[u8]>::eq) && !fits("ab*ba", "aba", <[u8]>::eq));
    }
}
