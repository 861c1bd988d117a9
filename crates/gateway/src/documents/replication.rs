//! The shape of a `ReplicationConfiguration`. `replication/configuration.rs` reads its meaning.

/// The permitted children of each element.
pub(crate) const PLACES: &[(&str, &[&str])] = &[
    ("", &["ReplicationConfiguration"]),
    ("ReplicationConfiguration", &["Role", "Rule"]),
    (
        "Rule",
        &[
            "ID",
            "Status",
            "Priority",
            "Prefix",
            "Filter",
            "Destination",
            "DeleteMarkerReplication",
            "ExistingObjectReplication",
            "SourceSelectionCriteria",
        ],
    ),
    ("Filter", &["Prefix", "Tag", "And"]),
    ("And", &["Prefix", "Tag"]),
    ("Tag", &["Key", "Value"]),
    ("DeleteMarkerReplication", &["Status"]),
    ("ExistingObjectReplication", &["Status"]),
    ("SourceSelectionCriteria", &["ReplicaModifications", "SseKmsEncryptedObjects"]),
    ("ReplicaModifications", &["Status"]),
    ("SseKmsEncryptedObjects", &["Status"]),
    ("Destination", &["Bucket", "StorageClass", "Metrics", "ReplicationTime"]),
    ("Metrics", &["Status", "EventThreshold"]),
    ("EventThreshold", &["Minutes"]),
    ("ReplicationTime", &["Status", "Time"]),
    ("Time", &["Minutes"]),
];
