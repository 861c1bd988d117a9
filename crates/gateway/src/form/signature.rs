//! The signature of a form. It covers the policy alone, and the policy covers the fields.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use s3s::S3ErrorCode;
use subtle::ConstantTimeEq;

use super::fields::{Fields, invalid};
use crate::gate::refusal::Refusal;
use crate::gate::signing::{ALGORITHM, Mechanism, Scope, mismatch, parse_amz_date, redacted, signature_v2, signature_v4};

/// A signature that is still to be verified.
pub(super) struct Signature<'a> {
    /// The access key that the form claims.
    pub access_key: &'a str,
    /// Of version 4: the credential behind the access key.
    scope: Option<&'a str>,
    policy: &'a str,
    given: &'a str,
}

impl<'a> Signature<'a> {
    /// `None`: the form is anonymous. One with only some fields of a signature is refused.
    pub(super) fn of(fields: &'a Fields, region: &str, takes_v2: bool) -> Result<Option<Signature<'a>>, Refusal> {
        let has_any = |names: &[&str]| names.iter().any(|name| fields.get(name).is_some());
        match (has_any(&["x-amz-algorithm", "x-amz-credential", "x-amz-signature"]), has_any(&["awsaccesskeyid", "signature"])) {
            (false, false) => Ok(None),
            (true, false) => Signature::of_v4(fields, region).map(Some),
            (false, true) if takes_v2 => {
                let (access_key, given) = (fields.required("AWSAccessKeyId")?, fields.required("Signature")?);
                Ok(Some(Signature { access_key, scope: None, policy: fields.required("policy")?, given }))
            }
            (false, true) => {
                Err(Refusal::new(S3ErrorCode::InvalidRequest, "Signature version 2 is turned off here. Please use AWS4-HMAC-SHA256."))
            }
            (true, true) => Err(invalid("Signature", "Only one auth mechanism allowed: the form has fields of versions 2 and 4.")),
        }
    }

    fn of_v4(fields: &'a Fields, region: &str) -> Result<Signature<'a>, Refusal> {
        if fields.required("X-Amz-Algorithm")? != ALGORITHM {
            return Err(invalid("X-Amz-Algorithm", "X-Amz-Algorithm only supports AWS4-HMAC-SHA256."));
        }
        let (credential, date) = (fields.required("X-Amz-Credential")?, fields.required("X-Amz-Date")?);
        let (Some(parsed), Some((access_key, scope))) = (Scope::parse(credential), credential.split_once('/')) else {
            return Err(invalid("X-Amz-Credential", "The X-Amz-Credential is mal-formed."));
        };
        parsed.check(region).map_err(|why| invalid("X-Amz-Credential", why).detail("Region", region))?;
        if parse_amz_date(date).is_none() || !date.starts_with(parsed.date) {
            return Err(invalid("X-Amz-Date", "X-Amz-Date must be yyyyMMdd'T'HHmmss'Z', on the day of the X-Amz-Credential."));
        }
        Ok(Signature { access_key, scope: Some(scope), given: fields.required("X-Amz-Signature")?, policy: fields.required("policy")? })
    }

    pub(super) fn mechanism(&self) -> Mechanism {
        if self.scope.is_some() { Mechanism::FormV4 } else { Mechanism::FormV2 }
    }

    /// Whether it was made with `secret_key`, in constant time.
    pub(super) fn verify(&self, secret_key: &str) -> Result<(), Refusal> {
        let expected = match self.scope {
            Some(scope) => signature_v4(secret_key, scope, self.policy),
            None => signature_v2(secret_key, self.policy),
        };
        if bool::from(expected.as_bytes().ct_eq(self.given.as_bytes())) {
            return Ok(());
        }
        // A policy can hold a token or a customer key.
        let conditions = BASE64.decode(self.policy.split_whitespace().collect::<String>());
        let shown = conditions.map_or("", |conditions| redacted(&String::from_utf8_lossy(&conditions), self.policy));
        Err(mismatch(self.access_key, shown, self.given))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// AWS's test vector, of "Example: Browser-Based Upload using HTTP POST (Using AWS Signature Version 4)". Its lines end in CR LF.
    const POLICY: &str = r#"{ "expiration": "2015-12-30T12:00:00.000Z",
  "conditions": [
    {"bucket": "sigv4examplebucket"},
    ["starts-with", "$key", "user/user1/"],
    {"acl": "public-read"},
    {"success_action_redirect": "http://sigv4examplebucket.s3.amazonaws.com/successful_upload.html"},
    ["starts-with", "$Content-Type", "image/"],
    {"x-amz-meta-uuid": "14365123651274"},
    {"x-amz-server-side-encryption": "AES256"},
    ["starts-with", "$x-amz-meta-tag", ""],

    {"x-amz-credential": "AKIAIOSFODNN7EXAMPLE/20151229/us-east-1/s3/aws4_request"},
    {"x-amz-algorithm": "AWS4-HMAC-SHA256"},
    {"x-amz-date": "20151229T000000Z" }
  ]
}"#;

    #[test]
    fn the_form_that_aws_publishes_is_verified_and_meets_its_policy() {
        let policy = BASE64.encode(POLICY.replace('\n', "\r\n"));
        let pairs = [
            ("bucket", "sigv4examplebucket"),
            ("key", "user/user1/${filename}"),
            ("acl", "public-read"),
            ("success_action_redirect", "http://sigv4examplebucket.s3.amazonaws.com/successful_upload.html"),
            ("Content-Type", "image/jpeg"),
            ("x-amz-meta-uuid", "14365123651274"),
            ("x-amz-server-side-encryption", "AES256"),
            ("X-Amz-Credential", "AKIAIOSFODNN7EXAMPLE/20151229/us-east-1/s3/aws4_request"),
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            ("X-Amz-Date", "20151229T000000Z"),
            ("x-amz-meta-tag", ""),
            ("Policy", &policy),
            ("X-Amz-Signature", "8afdbf4008c03f22c2cd3cdb72e4afbb1f6a588f3255ac628749a66d7f09699e"),
        ];
        let fields = Fields::new(pairs.map(|(name, value)| (name.into(), value.into())).into(), Some("a.jpg")).unwrap();
        let signature = Signature::of(&fields, "us-east-1", false).unwrap().unwrap();
        assert_eq!(signature.verify("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"), Ok(()));
        assert_eq!(signature.verify("another").unwrap_err().code, S3ErrorCode::SignatureDoesNotMatch);
        assert!(Signature::of(&fields, "eu-west-1", false).is_err());
        assert!(crate::form::policy::judge(&policy, &fields, parse_amz_date("20151230T120000Z").unwrap()).is_ok());
    }

    #[test]
    fn version_2_can_be_turned_off() {
        let fields = Fields::new(["AWSAccessKeyId", "signature", "policy"].map(|name| (name.into(), "x".into())).into(), None).unwrap();
        assert!(Signature::of(&fields, "r", true).is_ok() && Signature::of(&fields, "r", false).is_err());
    }
}
