//! The table of health checks. The verdict, the status text and JSON, the metrics, `ok-to-stop` and the reference page derive from it.
//!
//! Always holds: a released code stays, and keeps its meaning. The order is that of the status text.

use super::Overview;
use super::judging::Input::{Drives, Links, Nodes, Partitions, RootGroup, Rows, Splits, Volumes};
use super::judging::Judge::{EachNode, EachOpenDrive, Whole, WithRoot};
use super::judging::{Check, JudgedCheck};
use crate::check::Severity::{self, Critical, Notice, Problem, Warning};
use crate::check::{CheckResult, CheckRow};

pub(super) static CHECKS: &[Check] = &[
    Check::new("mirror-runs", Critical, Whole(Overview::mirror_troubles))
        .needs(&[Nodes])
        .says("no mirror of two drives has stopped", "bring the missing drive back, or run `keepstone recover`")
        .see("recover.md#one-of-two-drives-fails"),
    Check::new("mirror-takes-writes", Critical, Whole(Overview::paused_writes))
        .needs(&[Nodes])
        .says("no mirror serves only reads", "bring the missing drive back or replace it, or run `keepstone drive failover`")
        .see("recover.md#one-of-two-drives-fails"),
    Check::new("metadata-current", Critical, Whole(Overview::waiting_groups))
        .needs(&[RootGroup, Nodes, Partitions])
        .counts("such node")
        .says("no metadata group waits because it was set back", "bring the absent drive or node back, or run `keepstone recover`")
        .see("lost-writes.md#a-group-waits"),
    Check::new("root-answers", Critical, Whole(Overview::silent_root))
        .says("the root group has a majority", "bring back the nodes and drives that are away, or run `keepstone recover`")
        .see("recover.md#a-group-has-no-quorum"),
    Check::new("objects-readable", Critical, Whole(Overview::lost_objects))
        .needs(&[Nodes, Partitions])
        .says(
            "no object is known to be unreadable, and no search for such objects is owed",
            "wipe no drive, bring lost drives back, and see `keepstone lost-objects list`",
        )
        .see("recover.md#objects-cannot-be-read"),
    Check::new("objects-whole", Problem, Whole(Overview::short_objects))
        .needs(&[Partitions])
        .forbids_stopping("some objects lack shards, and may not be readable without these nodes: see `keepstone status`")
        .says("no readable object is known to lack shards that a rebuild cannot restore", "confirm any recovery, keep 10% free, and wait")
        .see("self-repair.md#objects-that-lack-shards"),
    Check::new("recovery-confirmed", Problem, WithRoot(Overview::unconfirmed_recoveries))
        .says("no recovery of a metadata group waits for confirmation", "run `keepstone recover --finish`")
        .see("recover.md#finish"),
    Check::new("orphans-few", Problem, EachNode(Overview::held_orphans))
        .counts("such node")
        .says(
            "no node has found many blobs that no object references",
            "check that no metadata is lost, then run `keepstone recover --finish`",
        )
        .see("recover.md#finish"),
    Check::new("restore-reached-all", Critical, WithRoot(Overview::missed_restores))
        .counts("such node")
        .needs(&[Rows])
        .says("no node has missed a restore", "run `keepstone recover --finish`")
        .see("lost-writes.md#former-replicas"),
    Check::new("replicas-agree", Critical, WithRoot(Overview::diverged_replicas))
        .see("lost-writes.md#a-replica-has-diverged")
        .needs(&[Nodes, Rows])
        .counts("such replica")
        .says("no replica that has diverged from its group waits for confirmation", "run `keepstone recover --finish`"),
    Check::new("copy-not-ahead", Critical, WithRoot(Overview::copies_ahead))
        .needs(&[Rows])
        .counts("such drive")
        .says("no metadata copy is known to have changes that the store has lost", "run `keepstone recover`")
        .see("lost-writes.md#a-copy-is-ahead"),
    Check::new("metadata-trusted", Critical, WithRoot(Overview::doubts))
        .needs(&[Rows])
        .counts("such doubt")
        .says("no evidence of lost writes waits for confirmation", "run `keepstone recover`")
        .see("lost-writes.md"),
    Check::new("raft-log-present", Problem, EachOpenDrive(Overview::lost_log))
        .counts("such drive")
        .says("no metadata group lacks a replica because a drive lost its Raft log", "wipe no drive, and run `keepstone recover`")
        .see("recover.md#other-problems"),
    Check::new("permissions-confirmed", Critical, WithRoot(Overview::unconfirmed_permissions))
        .says("no recovered permissions wait for confirmation", "run `keepstone recover --finish`")
        .see("recover.md#finish"),
    Check::new("fingerprint-matches", Critical, EachNode(Overview::wrong_store_secret))
        .forbids_stopping("is not known to have the store secret, so it may serve no S3: see `keepstone status`")
        .counts("such node")
        .says("every node has the store's secret", "copy the store secret from another node, and restart the node"),
    Check::new("secret-copied", Problem, EachOpenDrive(Overview::missing_secret_copy))
        .counts("such drive")
        .says(
            "each folder of `keepstone server` with an open drive has the store's secret, keys and lists of drives",
            "let the store write to the folder, or move the wrong file to a safe place",
        )
        .see("folders.md#what-each-folder-holds"),
    Check::new("keys-usable", Critical, WithRoot(Overview::undecryptable_objects))
        .counts("such key")
        .needs(&[Rows])
        .says(
            "no encryption key has objects under a lost store secret, or others that its move or retirement could not decrypt",
            "bring the former key back, or delete the objects that `keepstone encryption-key retire` lists, and run it again",
        )
        .see("../s3/encryption.md#commands"),
    Check::new("transit-keys-usable", Critical, Whole(Overview::unusable_transit_keys))
        .needs(&[Nodes])
        .counts("such cause")
        .says("no node lacks a master key that the Transit engine wraps", "start or unseal the service, or replace the token")
        .see("../s3/encryption.md"),
    Check::new("caller-satisfied", Problem, Whole(Overview::callers_troubles))
        .says("the program that asked has added no problem, such as a missing secret file", "follow the advice in the line"),
    Check::new("store-writable", Critical, WithRoot(Overview::refused_writes))
        .says("a scheme fits the drives that are online and have space", "bring drives back, add some, or free space"),
    Check::new("node-answers", Problem, Whole(Overview::silent_nodes)).needs(&[RootGroup]).counts("such outage").says(
        "every node answers, and is connected to the root leader both ways",
        "start the node, or check its machine, the network and the firewall; if it is dead, run `keepstone recover`",
    ),
    Check::new("node-reports", Problem, Whole(Overview::unreported_nodes))
        .needs(&[Nodes])
        .counts("such node")
        .says("every node sends a report that can be read", "wait until the node has started, or see its log"),
    Check::new("nodes-connected", Problem, WithRoot(Overview::broken_links))
        .counts("such link")
        .says("no node fails to connect to another", "allow TCP between the nodes"),
    Check::new("drive-reported", Problem, Whole(Overview::unreported_drives))
        .needs(&[RootGroup, Nodes])
        .counts("such drive")
        .says("every drive in use is in its node's report", "check the node's list of drives, and see its log"),
    Check::new("drive-online", Problem, Whole(Overview::offline_drives))
        .needs(&[RootGroup, Drives])
        .counts("offline drive")
        .says(
            "no drive is closed or hangs",
            "fix the cause, and restart the node only if the drive stays offline. If the disk is dead, swap it and run `keepstone recover`",
        )
        .see("recover.md#a-drive-is-dead"),
    Check::new("replica-runs", Problem, Whole(Overview::stopped_replicas))
        .needs(&[Nodes])
        .counts("such replica")
        .says("no voter on an open drive has stopped", "keep all other drives and nodes online until it is replaced"),
    Check::new("voter-follows", Problem, WithRoot(Overview::lagging_voters))
        .see("lost-writes.md#a-replica-has-diverged")
        .needs(&[Nodes])
        .counts("such replica")
        .says(
            "every running voter answers its leader, and has what was committed a few seconds ago",
            "keep all other drives and nodes online; if it lasts, check the voter's drive and network",
        ),
    Check::new("leader-reports", Problem, WithRoot(Overview::leaderless_groups))
        .needs(&[Nodes, Partitions])
        .counts("such group")
        .forbids_stopping("a metadata group is electing a leader: ask again")
        .says("the leader of every metadata group says which voters follow it", "ask again"),
    Check::new("drive-writes", Problem, EachOpenDrive(Overview::failing))
        .counts("failing drive")
        .forbids_stopping("takes no writes: see `keepstone status`")
        .says("every open drive answers and takes writes", "check the disk and the kernel's log")
        .see("drives.md#drives-that-hang"),
    Check::new("state-folder-writes", Problem, EachNode(Overview::unwritable_state))
        .counts("such node")
        .says("every state folder that a node has answers and takes writes", "check its disk and its free space, or replace the disk")
        .see("drives.md#the-state-folder"),
    Check::new("drive-scrubbed", Problem, EachOpenDrive(Overview::scrubbing))
        .counts("such drive")
        .says("no drive is being scrubbed because it had damage", "wait, and follow it with `keepstone scrub`")
        .see("drives.md#scrub"),
    Check::new("slots-opened", Problem, EachOpenDrive(Overview::unread))
        .counts("such drive")
        .forbids_stopping("has slots that it has not opened, and writes may need them: see `keepstone status`")
        .says("every drive has opened all its slots", "wait after a start; otherwise check the files' owner and the open-file limit")
        .see("production.md#open-files"),
    Check::new("drive-compared", Problem, Whole(Overview::uncompared))
        .needs(&[Drives])
        .counts("such drive")
        .says("every drive was compared with the others since it was mounted", "wait before you stop another node"),
    Check::new("copy-compared", Problem, WithRoot(Overview::uncompared_copies))
        .needs(&[Nodes, Partitions])
        .counts("such drive")
        .says("every metadata copy was compared with the store since its drive was mounted", "ask again"),
    Check::new("notes-compared", Problem, WithRoot(Overview::uncompared_notes))
        .needs(&[Nodes, Partitions])
        .counts("such node")
        .says("every node has checked that the metadata is as new as its drives and its state folder remember", "ask again")
        .see("lost-writes.md#what-the-store-notices"),
    Check::new("volumes-whole", Problem, WithRoot(Overview::lacking_volumes))
        .needs(&[Volumes, Drives])
        .says("every volume has all its slots", "bring drives back, or wait for the rebuild"),
    Check::new("groups-whole", Problem, WithRoot(Overview::lacking_groups))
        .needs(&[Drives])
        .says("all voters of every metadata group run", "bring drives back, or wait until the voters are replaced"),
    Check::new("voters-spread", Problem, WithRoot(Overview::crowded_voters)).needs(&[Drives]).says(
        "no group depends on one failure domain, where that can be avoided",
        "keep that domain online, and see `keepstone metadata-group status`",
    ),
    Check::new("partition-answers", Critical, WithRoot(Overview::silent_partitions))
        .counts("such group")
        .forbids_stopping("a metadata group does not answer: see `keepstone status`")
        .says("every partition answers", "bring back the nodes and drives that are away, or run `keepstone recover`")
        .see("recover.md#a-group-has-no-quorum"),
    Check::new("rows-decoded", Problem, WithRoot(Overview::undecodable_rows)).needs(&[Nodes]).says(
        "every row of the root group that a node or a check has read could be decoded",
        "use the cluster's release, or report the bug",
    ),
    Check::new("splits-read", Problem, WithRoot(Overview::unread_splits))
        .says("the state of splits was read, if a partition may be due for one", "run the command again"),
    Check::new("split-advances", Problem, WithRoot(Overview::stuck_splits))
        .needs(&[Splits])
        .counts("such split")
        .says("no split is stuck", "see `keepstone partition list`, and the log of the partition's leader")
        .see("partitions.md"),
    Check::new("volumes-counted", Problem, WithRoot(Overview::uncounted_volumes))
        .forbids_stopping("the volumes could not all be counted in time: ask again")
        .says("all volumes were counted", "run the command again"),
    Check::new("drive-rebuilt", Problem, WithRoot(Overview::leaving_drives))
        .counts("such drive")
        .says("all that lost and offline drives held is on other drives", "wait for the rebuild, or bring the drive back"),
    Check::new("slots-settled", Problem, WithRoot(Overview::running_rebuilds))
        .forbids_stopping("slots are being rebuilt or moved: wait until that has ended. `keepstone balance pause` stops optional moves")
        .says("no slot is being rebuilt or moved", "wait"),
    Check::new("rebuilds-unblocked", Problem, WithRoot(Overview::waiting_rebuilds))
        .needs(&[Volumes])
        .counts("such reason")
        .says("no rebuild waits", "remove the obstacle that the line names"),
    Check::new("slots-sound", Problem, WithRoot(Overview::damaged_slots))
        .needs(&[Volumes, Drives])
        .counts("damaged drive")
        .says("no slot of a volume is known to be damaged", "wait for the rebuild"),
    Check::new("drive-sound", Problem, EachOpenDrive(Overview::damaged))
        .counts("damaged drive")
        .says("no drive has known damage", "wait for the rebuild, and replace the disk if damage recurs"),
    Check::new("drive-has-space", Problem, EachOpenDrive(Overview::full))
        .counts("full drive")
        .says("no drive is known to be full", "delete objects, free space on the disk, or add drives"),
    Check::new("volumes-spread", Problem, WithRoot(Overview::volumes_at_risk))
        .says("no volume has too many slots in one zone or node", "bring drives back, or add some"),
    Check::new("drives-admitted", Problem, WithRoot(Overview::waiting_drives))
        .says("no new drive waits to be used", "add the drives or machines that the line names")
        .see("grow.md"),
    Check::new("moved-node-checked", Problem, WithRoot(Overview::moved_nodes))
        .counts("such node")
        .says("every node with a new address has checked its volumes", "start the node there, and wait"),
    Check::new("promise-kept", Problem, WithRoot(Overview::broken_promise))
        .says("the drives suffice for what each class promises", "add machines or drives"),
    Check::new("spread-checked", Problem, WithRoot(Overview::unchecked_spread))
        .says("all volumes were checked since the cluster last changed", "wait"),
    Check::new("drains-ended", Problem, WithRoot(Overview::draining_drives))
        .says("no drive is draining", "see `keepstone node list`, and finish with `remove` or `drain --cancel`"),
    Check::new("voter-count-settled", Problem, WithRoot(Overview::resized_groups))
        .says("the number of voters is not about to change", "keep all drives online, and wait")
        .see("grow.md#voters"),
    Check::new("backup-on-schedule", Problem, WithRoot(Overview::failing_backups))
        .needs(&[Rows])
        .says("no scheduled backup has failed or is late", "see `keepstone backup list`, and check the remote")
        .see("backup.md#watch-backups"),
    Check::new("backup-leaves-space", Problem, WithRoot(Overview::crowding_backups))
        .needs(&[Rows, Partitions, Drives])
        .says("backups hold no deleted data while a drive is full", "see `keepstone backup release`"),
    Check::new("objects-in-class", Problem, WithRoot(Overview::weak_objects))
        .needs(&[Volumes, Drives])
        .says("no object waits to be re-encoded to the safety of its class", "keep all drives online, and wait"),
    Check::new("class-writable", Critical, WithRoot(Overview::unwritable_classes))
        .says("every further storage class takes writes", "bring that class's drives back, add some, or free space"),
    Check::new("voters-enough", Problem, WithRoot(Overview::short_groups))
        .says("every metadata group has its number of voters", "see `keepstone metadata-group status`"),
    Check::new("clocks-agree", Problem, WithRoot(Overview::held_time))
        .says("enough clocks agree for cluster time to advance", "synchronize the clocks"),
    Check::new("cluster-time-trusted", Problem, WithRoot(Overview::doubted_time))
        .says(
            "the clocks show 2025 or later, and cluster time is neither ahead of them nor stopped far behind",
            "set the clocks if they are wrong; otherwise run `keepstone clock accept`",
        )
        .see("clocks.md"),
    Check::new("cluster-time-current", Warning, WithRoot(Overview::hurried_time))
        .says("cluster time is not catching up by over an hour", "set the clocks if they are wrong; otherwise wait")
        .see("clocks.md"),
    Check::new("transit-keys-renewed", Warning, Whole(Overview::unrenewed_transit_keys))
        .needs(&[Nodes])
        .counts("such cause")
        .says("no node fails to renew a master key that it holds", "start or unseal the service, or replace the token")
        .see("../s3/encryption.md"),
    Check::new("locked-objects-readable", Warning, Whole(Overview::acknowledged_losses))
        .needs(&[RootGroup, Partitions, Rows])
        .says("no locked version is acknowledged as lost", "delete these versions once their locks have ended")
        .see("recover.md#a-lost-version-is-locked"),
    Check::new("key-moves-finished", Warning, WithRoot(Overview::unfinished_key_moves))
        .needs(&[Rows])
        .counts("such key")
        .says("no encryption key is partly moved to the Transit engine, or back", "run `keepstone encryption-key retire`")
        .see("../s3/encryption.md"),
    Check::new("orphans-small", Warning, Whole(Overview::large_orphans))
        .needs(&[Nodes])
        .counts("such node")
        .says(
            "no node keeps unreferenced data that is too much to delete unasked",
            "check that no object is missing, then run `keepstone metadata-group confirm`",
        )
        .see("../reference/recovery.md#deletion"),
    Check::new("state-folder-present", Warning, EachNode(Overview::missing_state))
        .counts("such node")
        .says("no node has started without a state folder", "give the node a folder that it can write to, and restart it")
        .see("drives.md#the-state-folder"),
    Check::new("settings-agree", Problem, WithRoot(Overview::unsettled_settings))
        .needs(&[Rows])
        .counts("unsettled setting")
        .says(
            "each setting, and the root key, has one value on all nodes",
            "choose the value with `keepstone settings set` or `keepstone settings take`",
        )
        .see("settings.md#when-the-nodes-differ"),
    Check::new("s3-ports-open", Problem, EachNode(Overview::closed_s3_port))
        .counts("such node")
        .says(
            "no node keeps its S3 port closed for lack of a certificate",
            "give the node a certificate or `[s3] plain = true`, and restart it",
        )
        .see("tls.md#nodes-without-a-certificate"),
    Check::new("tls-everywhere", Warning, WithRoot(Overview::plain_nodes))
        .needs(&[Rows])
        .counts("such node")
        .says(
            "if one node has a certificate, each has one or says `[s3] plain = true`",
            "give the node a certificate or `[s3] plain = true`, and restart it",
        )
        .see("tls.md#nodes-without-a-certificate"),
    Check::new("single-copy-agrees", Warning, Whole(Overview::differing_single_copy)).needs(&[Nodes]).says(
        "all nodes have the same `single_copy_writes`",
        "run `keepstone settings set`; during an upgrade, make the files alike and restart the nodes",
    ),
    Check::new("stand-ins-agree", Problem, Whole(Overview::differing_stand_ins)).needs(&[Nodes]).says(
        "all nodes have the same `stand_ins`",
        "run `keepstone settings set`; during an upgrade, make the files alike and restart the nodes",
    ),
    Check::new("leading-slash-agrees", Problem, Whole(Overview::differing_slash_rules))
        .needs(&[Nodes])
        .says(
            "all nodes have the same `drop_leading_slash`",
            "run `keepstone settings set`; during an upgrade, make the files alike and restart the nodes",
        )
        .see("leading-slash.md#several-nodes"),
    Check::new("leading-slash-served", Problem, Whole(Overview::unserved_slashes))
        .needs(&[Nodes])
        .counts("such node")
        .says(
            "every node with `drop_leading_slash` has found no stored key or policy with a leading slash",
            "turn the setting off, rename or remove what it names, and turn it on again",
        )
        .see("leading-slash.md#the-scan"),
    Check::new("clock-near-median", Problem, Whole(Overview::wild_clocks))
        .needs(&[Nodes])
        .counts("such clock")
        .says("every node's clock is within a minute of the median", "synchronize that clock"),
    Check::new("replication-read", Problem, Whole(Overview::unread_links))
        .needs(&[RootGroup])
        .counts("replication problem")
        .says("all partitions have reported on all replication links", "run the command again"),
    Check::new("replication-current", Problem, Whole(Overview::late_links))
        .needs(&[Links])
        .counts("replication problem")
        .says(
            "no link is stranded, stalled, an hour behind, or paused by a recovery",
            "check the remote and the network, or run `keepstone replication resume`",
        )
        .see("replication-checks.md#watch"),
    Check::new("replication-complete", Problem, Whole(Overview::failing_links))
        .needs(&[Links])
        .counts("replication problem")
        .says("no version has failed to replicate", "see `keepstone replication failed`"),
    Check::new("replication-verified", Problem, Whole(Overview::unverified_links))
        .needs(&[Rows, Links])
        .counts("replication problem")
        .says("no link has a known difference or an overdue verification", "run `keepstone replication verify`"),
    Check::new("declaration-applied", Problem, Whole(Overview::unapplied_declarations))
        .needs(&[Nodes])
        .counts("such difference")
        .says("no start has left a part of its `--apply` file undone", "correct the file, and run `keepstone apply`")
        .see("apply.md#at-a-start"),
    Check::new("minio-converted", Problem, Whole(Overview::minio_gaps))
        .needs(&[Nodes])
        .says(
            "no conversion of MinIO's drives is under way, and MinIO has not run on them since this start",
            "wait for the conversion, or stop MinIO and restart the store",
        )
        .see("switch-from-minio.md"),
    Check::new("minio-files-freed", Notice, Whole(Overview::minio_files))
        .needs(&[Nodes])
        .says("no files of a converted MinIO hold space", "once you no longer need the way back, start with `--minio-files delete`")
        .see("switch-from-minio.md"),
    Check::new("requests-succeed", Problem, Whole(Overview::failing_requests))
        .needs(&[Nodes])
        .counts("such failure")
        .says(
            "no kind of request has kept failing on a node in the last two minutes, for the store's own reasons",
            "fix the other problems first, then see the node's log",
        )
        .see("status.md#failing-requests"),
    Check::new("requests-resumed", Warning, Whole(Overview::unresumed_requests))
        .needs(&[Nodes])
        .counts("such failure")
        .says("every kind of request that kept failing on a node in the hour before has succeeded since", "send such a request to the node")
        .see("status.md#failing-requests"),
    Check::new("events-kept", Warning, EachNode(Overview::dropped_events))
        .counts("such node")
        .says("no node has dropped an event in the last hour", "check the receiver, and see `keepstone webhook list`")
        .see("status.md#drops-and-full-quotas"),
    Check::new("access-logs-kept", Warning, EachNode(Overview::dropped_log_lines))
        .counts("such node")
        .says("no node has dropped a line of an access log in the last hour", "remove the cause that the line names")
        .see("status.md#drops-and-full-quotas"),
    Check::new("quotas-have-room", Warning, Whole(Overview::full_quotas))
        .needs(&[RootGroup, Partitions, Rows])
        .counts("such quota")
        .says("no account or bucket has used over 90% of its quota", "delete objects, or raise the quota with `keepstone quota set`")
        .see("status.md#drops-and-full-quotas"),
    Check::new("job-stable", Problem, Whole(Overview::panicked_jobs))
        .needs(&[Nodes])
        .counts("such job")
        .says("no background job has panicked in the last day", "report the bug with the node's log"),
    Check::new("job-succeeds", Problem, WithRoot(Overview::failing_jobs))
        .needs(&[Nodes])
        .counts("such job")
        .says("no background job keeps failing, except during an upgrade", "fix the other problems first, then see the node's log")
        .see("status.md#background-jobs"),
    Check::new("jobs-current", Warning, WithRoot(Overview::stalled_jobs))
        .needs(&[Nodes])
        .counts("such job")
        .says(
            "no background job hangs, keeps skipping its work, or is far overdue",
            "fix the other problems first, and leave the node running",
        )
        .see("status.md#background-jobs"),
    Check::new("voters-settled", Notice, WithRoot(Overview::moving_voters))
        .forbids_stopping("the voters of a metadata group are changing: wait until that has ended")
        .says("no voter is being replaced or moved", "wait before you stop a node"),
    Check::new("records-checked", Notice, Whole(Overview::unchecked_records))
        .needs(&[Nodes])
        .says("no node of a large store is still checking the records after its start", "if drives were restored, run `keepstone scrub`")
        .see("status.md#what-the-status-misses"),
    // The handshake refuses that release, so the reports of all nodes are proof enough.
    Check::new("release-reports", Notice, Whole(|_| Vec::new()))
        .needs(&[Nodes])
        .says("no node runs the first release, which sends no reports", "upgrade the node"),
    Check::new("drive-keeps-pace", Warning, EachOpenDrive(Overview::slow))
        .counts("slow drive")
        .says("no open drive is known to sync ten times slower than the others", "check the disk, and what else uses it")
        .see("drives.md#slow-drives"),
    Check::new("metadata-reads-quick", Notice, EachOpenDrive(Overview::uncached_metadata))
        .counts("such drive")
        .says("no open drive is known to delay writes by its reads of metadata", "keep the metadata on SSDs")
        .see("sizing.md#ssds-for-metadata"),
    Check::new("drive-size-known", Warning, EachOpenDrive(Overview::sizeless))
        .counts("such drive")
        .says("every open drive tells its size and free space", "watch the free space of its disk by other means"),
    Check::new("disks-known", Notice, EachNode(Overview::untraced_drives))
        .needs(&[Drives])
        .see("production.md#drives-that-share-a-disk")
        .counts("such node")
        .says("the kernel shows the disks below every open drive", "make sure that each drive has disks of its own"),
    Check::new("file-system-supported", Warning, EachNode(Overview::unsupported_file_systems))
        .needs(&[Drives])
        .see("production.md#file-systems")
        .counts("such node")
        .says(
            "no open drive is known to have an unsupported file system",
            "replace the drives one by one with some on ext4, XFS, btrfs or ZFS",
        ),
    Check::new("backup-held", Warning, WithRoot(Overview::ending_hold))
        .needs(&[Rows])
        .says("the last backup's hold, if there is a backup, is not near its end", "take a new backup")
        .see("backup.md#watch-backups"),
    Check::new("metadata-copied", Warning, WithRoot(Overview::overdue_copy))
        .needs(&[Nodes, Rows])
        .says("the metadata copy on the data drives is neither gone nor overdue", "run `keepstone backup copy`, or take a backup")
        .see("backup.md#the-metadata-copy"),
    Check::new("audit-complete", Warning, EachNode(Overview::audit_gap))
        .counts("such node")
        .says("no node has had a gap in its audit stream in the last hour", "run `keepstone audit --since 1h` to see when and why")
        .see("audit.md#gaps"),
    Check::new("audit-delivered", Warning, EachNode(Overview::failing_audit_webhook))
        .counts("such node")
        .says("no node has failed to post to an audit webhook for a minute", "mend the receiver; the node's log says why the posts fail")
        .see("audit.md#send-records-to-a-webhook"),
    Check::new("session-names-unique", Warning, WithRoot(Overview::shared_session_names))
        .needs(&[Rows])
        .counts("such sign-on")
        .says("every sign-on derives session names from `sub`", "repeat its `keepstone sign-on put` with `--session-names sub`")
        .see("sign-in.md#private-folders"),
    Check::new("address-recorded", Warning, WithRoot(Overview::unrecorded_addresses))
        .needs(&[Nodes])
        .counts("such node")
        .says("the map has each address that most nodes list under `[rpc] peers`", "run `keepstone recover --apply`")
        .see("move.md"),
    Check::new("names-distinct", Warning, Whole(Overview::look_alikes))
        .says("no two zones or racks have similar names", "if they are one place, correct one with `keepstone node set`")
        .see("configuration.md#names-of-zones-and-racks"),
    Check::new("configuration-in-force", Notice, Whole(Overview::ignored_settings))
        .needs(&[Nodes])
        .counts("ignored value")
        .says("no value in a configuration file is ignored", "bring the file into line with the cluster")
        .see("configuration.md#editing-the-files-later"),
];

impl Overview {
    /// Every required check has passed.
    pub fn is_well(&self) -> bool {
        self.judged(Severity::is_required).all(|judged| judged.result() == CheckResult::Passed)
    }

    /// The results of all checks.
    pub fn checks(&self) -> Vec<CheckRow> {
        self.judged(|_| true).flat_map(|judged| judged.rows()).collect()
    }

    /// The lines of the required checks.
    pub(super) fn troubles(&self) -> Vec<String> {
        self.judged(Severity::is_required).flat_map(|judged| judged.lines()).collect()
    }

    pub(super) fn judged(&self, is_wanted: fn(Severity) -> bool) -> impl Iterator<Item = JudgedCheck> {
        CHECKS.iter().filter(move |check| is_wanted(check.severity)).map(|check| check.run(self))
    }
}
