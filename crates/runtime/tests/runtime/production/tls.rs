//! Certificates: what is read from them, and how unusable ones are refused.

use runtime::tls::{Certificate, Pem};

#[test]
fn a_certificate_tells_its_names_and_its_validity() {
    let names = ["s3.test".to_owned(), "::1".to_owned()];
    // 1999 to 2033; and the last second of 2049 to 2050, where years get four digits.
    for valid_ms in [915_148_800_000..2_000_000_000_000, 2_524_607_999_000..2_524_608_000_000] {
        let certificate = Certificate::parse(&Pem::self_signed(&names, valid_ms.clone()).unwrap()).unwrap();
        assert_eq!(certificate.valid_ms(), valid_ms);
        assert_eq!(["s3.test", "::1", "a.s3.test", "127.0.0.1"].map(|name| certificate.covers(name)), [true, true, false, false]);
    }
    assert!(Pem::self_signed(&["s3.test:9000".to_owned()], 0..1000).is_err());
}

#[test]
fn what_is_wrong_is_named_and_no_key_is_quoted() {
    let [own, other] = [(); 2].map(|()| Pem::self_signed(&["s3.test".to_owned()], 0..1000).unwrap());
    let secret = own.key.lines().nth(1).unwrap();
    let short = format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", own.chain.lines().nth(1).unwrap());
    for (chain, key, expected) in [
        (own.key.clone(), own.chain.clone(), "certificate must be PEM"),
        (format!("{}{}", own.chain, &other.chain[..100]), own.key.clone(), "certificate must be PEM"),
        (short, own.key.clone(), "not valid X.509"),
        (format!("{}{}", other.chain, own.chain), own.key.clone(), "does not belong"),
        (own.chain.clone(), own.key.replace('\n', " "), "key must be PEM"),
        (own.chain.clone(), own.key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "without a passphrase"),
        (own.chain.clone(), own.key.replace(secret, "AAAA"), "must be RSA"),
    ] {
        let reason = Certificate::parse(&Pem { chain, key }).err().expect(expected).to_string();
        assert!(reason.contains(expected) && !reason.contains(secret), "{expected}: {reason}");
    }
}
