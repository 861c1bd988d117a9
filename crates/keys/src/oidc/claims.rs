//! What a provider says about a user, in a token and at its UserInfo endpoint. Pure.
//!
//! Always holds: UserInfo replaces or hides no claim of the token, except to mark an address as unverified.

use std::collections::BTreeSet;

use serde_json::Value;

/// Claims that users can often enter freely, each with the claim that says whether the provider has checked it.
const ADDRESSES: [(&str, &str); 2] = [("email", "email_verified"), ("phone_number", "phone_number_verified")];
/// These describe a token or a sign-in, not the user.
const OF_TOKENS: [&str; 14] =
    ["iss", "aud", "azp", "exp", "nbf", "iat", "jti", "nonce", "auth_time", "acr", "amr", "sid", "at_hash", "c_hash"];
/// Names the claims whose values must be fetched from other sources.
const POINTERS: &str = "_claim_names";
const NAMES_MAX: usize = 40;

/// Whether the provider has checked the claim `name`. `None` if it does not say, or if that claim is no address.
pub(super) fn is_verified(claims: &Value, name: &str) -> Option<bool> {
    let (_, flag) = ADDRESSES.iter().find(|(address, _)| address.eq_ignore_ascii_case(name))?;
    let said = Some(&claims[flag]).filter(|said| !said.is_null())?;
    Some(*said == true || said.as_str().is_some_and(|text| text.eq_ignore_ascii_case("true")))
}

/// Whether the provider only points to the claim `name`, as OIDC Core 5.6.2 allows. Entra ID does so for a user with many groups, and in
/// some flows sends just `hasgroups`.
pub(super) fn is_elsewhere(claims: &Value, name: &str) -> bool {
    let mut paths: BTreeSet<String> = claims[POINTERS].as_object().into_iter().flatten().map(|(name, _)| path_of(name)).collect();
    if claims["hasgroups"] == true || claims["hasgroups"] == "true" {
        paths.insert(path_of("groups"));
    }
    overlaps(&paths, name)
}

/// The claims of a verified token, and those of `user_info` that it lacks. Fails unless both have the same subject.
pub(super) fn merge(token: &Value, user_info: &Value) -> Result<Value, &'static str> {
    let added = user_info.as_object().filter(|_| user_info["sub"] == token["sub"]).ok_or("it does not name the ID token's subject")?;
    let mut merged = token.as_object().cloned().unwrap_or_default();
    let own: BTreeSet<String> = merged.iter().filter(|(_, value)| !value.is_null()).map(|(name, _)| path_of(name)).collect();
    for (name, value) in added.iter().filter(|(name, _)| !is_of_tokens(name) && !overlaps(&own, name)) {
        merged.insert(name.clone(), value.clone());
    }
    // Each source may point to other claims.
    if let (Some(Value::Object(pointers)), Some(more)) = (merged.get_mut(POINTERS), user_info[POINTERS].as_object()) {
        pointers.extend(more.clone());
    }
    for (address, flag) in ADDRESSES {
        // A source confirms only the address that it names itself.
        let verdict = |source: &Value| is_verified(source, address).filter(|is_so| !is_so || source.get(address) == merged.get(address));
        match [token, user_info].into_iter().filter_map(verdict).min() {
            Some(true) if overlaps(&own, flag) => continue,
            Some(is_so) => merged.insert(flag.to_owned(), is_so.into()),
            None => merged.remove(flag),
        };
    }
    Ok(merged.into())
}

/// Look-ups ignore case and follow dots. In this form, the name of a claim is a prefix of the names of all within it.
fn path_of(name: &str) -> String {
    name.to_ascii_lowercase() + "."
}

/// Whether one look-up could lead both to the claim `name` and to one of `paths`.
fn overlaps(paths: &BTreeSet<String>, name: &str) -> bool {
    let path = path_of(name);
    path.match_indices('.').any(|(at, _)| paths.contains(&path[..=at]))
        || paths.range(path.clone()..).next().is_some_and(|next| next.starts_with(&path))
}

/// A bounded list of the claims about the user, without their values.
pub(super) fn names(claims: &Value) -> String {
    let all = claims.as_object().into_iter().flatten().filter(|(name, value)| !is_of_tokens(name) && !value.is_null());
    let remark = |name: &str| if is_verified(claims, name) == Some(false) { " (unverified)" } else { "" };
    let mut named = all.map(|(name, _)| format!("{:.100}{}", name.escape_debug().to_string(), remark(name)));
    let listed = Vec::from_iter(named.by_ref().take(NAMES_MAX)).join(", ");
    if named.next().is_some() { listed + ", and more" } else { listed }
}

fn is_of_tokens(name: &str) -> bool {
    OF_TOKENS.iter().any(|own| own.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn user_info_adds_only_claims_about_the_same_user() {
        let token = json!({ "sub": "1", "team": "a" });
        let merged = merge(&token, &json!({ "sub": "1", "team": "b", "groups": ["g"], "azp": "other" }));
        assert_eq!(merged, Ok(json!({ "sub": "1", "team": "a", "groups": ["g"] })));
        for other in [json!({ "sub": "2" }), json!({}), Value::Null] {
            assert!(merge(&token, &other).is_err());
        }
    }

    #[test]
    fn user_info_hides_no_claim_by_another_spelling() {
        let token = json!({ "sub": "1", "Team": "a", "realm": { "roles": "a" }, "a.b": { "c": "a" }, "Email_Verified": false });
        for name in ["team", "Realm", "realm.roles", "REALM.roles", "a", "a.b.c", "email_verified"] {
            assert_eq!(merge(&token, &json!({ "sub": "1", name: true })).unwrap(), token, "{name}");
        }
        for name in ["teams", "real", "a.c"] {
            assert_eq!(merge(&token, &json!({ "sub": "1", name: "b" })).unwrap()[name], "b");
        }
    }

    #[test]
    fn one_address_does_not_confirm_another() {
        let claims = |(email, flag): (Option<&str>, Option<bool>)| json!({ "sub": "1", "email": email, "email_verified": flag });
        for (token, user_info, expected) in [
            ((None, None), (Some("a"), Some(true)), Some(true)),
            ((Some("a"), None), (Some("a"), Some(true)), Some(true)),
            ((Some("a"), None), (Some("b"), Some(true)), None),
            ((None, Some(true)), (Some("b"), None), None),
            ((Some("a"), Some(true)), (Some("a"), Some(false)), Some(false)),
            ((Some("a"), Some(false)), (Some("a"), Some(true)), Some(false)),
        ] {
            assert_eq!(is_verified(&merge(&claims(token), &claims(user_info)).unwrap(), "email"), expected, "{token:?} {user_info:?}");
        }
    }
}
