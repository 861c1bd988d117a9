//! The keys that `status --json` of a release printed, compared with today's, and what today's must say after an upgrade.

use serde_json::{Value, json};

/// The paths of the keys of `released` that `today` lacks. Numbers as keys, as in `by_spare`, are measurements and may differ.
pub(super) fn missing(released: &Value, today: &Value) -> Vec<String> {
    match released {
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, _)| key.parse::<i64>().is_err())
            .flat_map(|(key, field)| match today.get(key) {
                Some(now) => missing(field, now).iter().map(|below| format!("{key}.{below}")).collect(),
                None => vec![key.clone()],
            })
            .collect(),
        Value::Array(_) => missing(&released[0], &today[0]),
        _ => Vec::new(),
    }
}

/// Panics unless the first level that the status names is the base level, or a later one. Call it once the store serves S3.
/// `ask` gives the output of `status --json`.
pub(super) fn assert_has_risen(ask: impl Fn() -> String) {
    crate::machines::eventually(|| {
        let status: Value = serde_json::from_str(&ask()).map_err(|error| error.to_string())?;
        // The status has no level while the root group does not answer.
        let level = status["level"].as_u64().ok_or_else(|| status.to_string())?;
        assert!(level >= u64::from(control::level::BASE_LEVEL), "the store serves below the base level: {status}");
        Ok(())
    });
}

/// Waits until the store has the highest level and has compared its notes. An upgrade loses nothing, so no doubt may stand then.
/// `ask` gives the output of `status --json`.
pub(super) fn assert_no_doubt(ask: impl Fn() -> String) {
    crate::machines::eventually(|| {
        let status: Value = serde_json::from_str(&ask()).map_err(|error| error.to_string())?;
        let passes = |code: &str| status["checks"].as_array().unwrap().iter().any(|row| row["code"] == code && row["result"] == "passed");
        // A doubt stays until it is confirmed, so the wait hides none.
        let is_trusted = ["notes-compared", "metadata-trusted"].into_iter().all(passes);
        if status["level"] == control::level::LEVEL && is_trusted { Ok(()) } else { Err(status.to_string()) }
    });
}

#[test]
fn a_key_that_is_gone_is_named_at_any_depth() {
    let released = json!({ "by_spare": { "2": 4 }, "level": null, "nodes": [{ "node": 1, "zone": "a" }] });
    let today = json!({ "by_spare": {}, "new": 1, "nodes": [{ "node": 2 }] });
    assert_eq!(missing(&released, &today), ["level", "nodes.zone"]);
}
