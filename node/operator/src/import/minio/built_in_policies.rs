//! The policies that every MinIO has without a file.

use serde_json::{Value, json};

/// Each with the actions that it allows everywhere.
pub(crate) const BUILT_IN: [(&str, &str); 5] = [
    ("consoleAdmin", "admin:* kms:* s3:*"),
    (
        "diagnostics",
        "admin:BandwidthMonitor admin:ConsoleLog admin:OBDInfo admin:Profiling admin:Prometheus admin:ServerInfo admin:ServerTrace \
         admin:TopLocksInfo",
    ),
    ("readonly", "s3:GetBucketLocation s3:GetObject"),
    ("readwrite", "s3:*"),
    ("writeonly", "s3:PutObject"),
];

/// The document of one of MinIO's built-in policies.
pub(crate) fn built_in(name: &str) -> Option<Value> {
    let (_, actions) = BUILT_IN.into_iter().find(|(known, _)| *known == name)?;
    // MinIO's clients refuse a statement that has actions of several services.
    let statement = |service: &str| {
        let actions = Vec::from_iter(actions.split(' ').filter(|action| action.starts_with(service)));
        let mut statement = json!({ "Effect": "Allow", "Action": actions });
        if service == "s3:" {
            statement["Resource"] = json!(["arn:aws:s3:::*"]);
        }
        (!actions.is_empty()).then_some(statement)
    };
    let statements = Vec::from_iter(["admin:", "kms:", "s3:"].into_iter().filter_map(statement));
    Some(json!({ "Version": "2012-10-17", "Statement": statements }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::StorablePolicy;

    #[test]
    fn every_built_in_policy_is_translated_without_loss() {
        for (name, _) in BUILT_IN {
            assert!(StorablePolicy::parse(&built_in(name).unwrap().to_string()).is_ok(), "{name}");
        }
    }
}
