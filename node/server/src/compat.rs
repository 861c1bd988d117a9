//! Released names: functions that only forward to their successors, and the paths of items that now live in internal crates.
//! New code uses the successors and those crates.
//!
//! Always holds: items are re-exported by name, so that nothing else of an internal crate becomes a promise.

use crate::start::{Error, Roles};
use node_local::drives::DriveFolder;
use node_local::settings::{LocalSettings, Settings};

impl Roles {
    /// [`Roles::start_configured`] with the default options.
    #[runtime::boxed]
    pub async fn start(settings: Settings, drives: Vec<DriveFolder>, local: LocalSettings) -> Result<Roles, Error> {
        Roles::start_with(settings, drives, local, gateway::Options::default()).await
    }

    /// As [`start`](Self::start), with `options` for the gateway.
    #[runtime::boxed]
    pub async fn start_with(
        settings: Settings,
        drives: Vec<DriveFolder>,
        local: LocalSettings,
        options: gateway::Options,
    ) -> Result<Roles, Error> {
        Roles::start_configured(settings, drives, local, options.into()).await
    }
}

pub mod backup {
    pub use node_backup::{
        Backup, BackupClient, BackupId, BackupList, BackupRanges, BackupRequest, BackupSummary, COPY_FOLDER, DriveCopy, Error,
        FILE_BYTES_MAX, GroupFile, ListedBackup, Manifest, RowReader, Store, TakenBackup,
    };
}

pub mod config {
    pub use node_local::config::{
        ADMIN, AdminSection, ClusterFile, ClusterNode, Credentials, Encryption, Error, METRICS, Metadata, Metrics, MetricsAddress,
        NodeFile, Repair, RpcSection, S3, Website, base_url, default_region, dial_address, domain, host_names, listen_address, metrics_at,
        network, origin, parse,
    };
}

pub mod discovery {
    pub use node_local::discovery::{
        AddressBook, Contacts, NoteReply, ask, connect_rpc, default_listen, fetch_newer, fetch_recent, is_loopback, sample,
    };
}

pub mod drives {
    pub use node_local::drives::{
        DriveFolder, DriveTable, DuplicateDrive, Error, HANGS, MountedDrive, OpenFolder, RefusedDrive, bootstrap, has_had_replicas, ids,
        is_first_start, judge_by, mark_replicas_created, mount, without_label,
    };

    pub mod addition {
        pub use node_local::drives::addition::{AdditionRequest, request};
    }

    pub mod replacement {
        pub use node_local::drives::replacement::{LEFT, LOST, NO_REQUEST, REFUSED, is_begun, is_pending, print};
    }
}

pub mod file_edits {
    pub use node_local::file_edits::advice;
}

pub mod health {
    pub mod check {
        pub use node_health::check::{CheckResult, CheckRow, Severity, Subject};
    }

    pub mod facts {
        pub use node_local::facts::{DriveBacking, DriveCopy, NodeFacts};
    }

    pub mod mirror {
        pub use node_health::mirror::{FailoverAlarm, READS_ONLY};
    }

    pub mod missed_restores {
        pub use node_health::missed_restores::MissedRestore;
    }

    pub mod overview {
        pub use node_health::overview::{
            ClusterView, DriveCondition, ListedDrive, Overview, StopMargin, check_codes, check_reference, reencoding_line,
        };
        pub use node_local::units::{lasting, size};
    }

    pub mod partition_list {
        pub use node_health::partition_list::{PartitionRow, SplitProgress, unlisted_children, unlisted_owners};
    }

    pub mod report {
        pub use node_local::report::{
            Addenda, Addendum, COMMIT, DriveComparison, DriveReport, LostObject, LostObjects, NodeSurvey, Report, ReportAnswer, Reporter,
            StoppedReplica, ask, start_loss_search, start_scrubs, survey,
        };

        use protocol::NodeId;
        use runtime::rpc::Rpc;
        use runtime::time::Instant;
        use std::collections::BTreeMap;

        /// As [`ask`], and also returns the nodes' addenda.
        pub async fn ask_with_addenda(rpc: &Rpc, nodes: &[NodeId], until: Instant) -> (BTreeMap<NodeId, ReportAnswer>, Addenda) {
            let survey = survey(rpc, nodes, until).await;
            (survey.answers, survey.addenda)
        }
    }

    pub mod survival {
        pub use node_health::survival::{Survival, settled_map, shared_disks, traced_shared_disks, unknown_disks};

        use node_local::report::ReportAnswer;
        use protocol::NodeId;
        use std::collections::BTreeMap;

        /// [`traced_shared_disks`] without facts, so it finds only drives that share their free space.
        pub fn reported_shared_disks(nodes: &BTreeMap<NodeId, ReportAnswer>) -> Option<String> {
            traced_shared_disks(nodes, &BTreeMap::new())
        }
    }

    pub mod tolerance {
        pub use node_health::tolerance::{Layout, Tolerance, domains};
    }

    pub mod usage {
        pub use node_health::usage::{AccountUsage, BucketUsage, DetailedUsage, Usage, UsageReport, UsageScope};
    }
}

pub mod look_alikes {
    pub use node_local::look_alikes::warning;
}

pub mod notes {
    pub mod failover_notes {
        pub use node_local::notes::failover_notes::{Failover, Failovers, SeenRecoveries, due_confirmations};
    }

    pub mod fence_note {
        pub use node_local::notes::fence_note::read_blocking;
    }

    pub mod map_note {
        pub use node_local::notes::map_note::{MAP, MapNote, NOTE};
    }

    pub mod state_memory {
        pub use node_local::notes::state_memory::StateMemory;
    }

    pub mod table_note {
        pub use node_local::notes::table_note::{read, read_blocking};
    }

    pub mod waiting_note {
        pub use node_local::notes::waiting_note::{NOTE, cause};
    }
}

pub mod plural {
    pub use node_local::plural::count;
}

pub mod raft_groups {
    pub use node_local::raft_groups::{groups, machine, presumed};
}

pub mod replication {
    pub use node_replication::{
        Difference, DifferenceKind, Gap, GapKind, LinkSummary, LinkVerdict, ReplicationLink, VerifyOptions, VerifyTotals,
    };

    pub mod link {
        pub use node_replication::link::{LinkReview, ReplicationLink};
    }

    pub mod stranded {
        pub use node_replication::stranded::{fetch_forgotten, fetch_problem};
    }

    pub mod verifier {
        pub use node_replication::verifier::{LinkVerifier, PassPurpose};
    }
}

pub mod restore {
    pub mod messages {
        pub use node_recovery::messages::{
            CALL, LEASE, LeaseAction, LeaseCall, LeaseReply, MirrorMemory, MirrorStep, MirrorSurvey, NOT_UNDERSTOOD, NodeSurvey, SERVICE,
            Step,
        };
    }
}

pub mod secrets {
    pub use node_local::secrets::Secrets;
}

pub mod settings {
    pub use node_local::settings::{
        AUDIT_AFTER, Bootstrap, COLLECT_AFTER, CONNECTIONS_MAX, ConsensusSettings, DefaultMemory, Error, GatewaySettings, LIFECYCLE_EVERY,
        ListenPolicy, LocalSettings, NodeOptions, REBUILD_AFTER, RebuildDelays, SCRUB_WITHIN, Settings, bootstrap, cluster_id,
        collect_after, configured, rebuild_after,
    };
}

pub mod table_follower {
    pub use node_local::table_follower::route_by;
}
