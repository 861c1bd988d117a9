// The answers of the admin API, as far as the console reads them. docs/openapi.json has all fields.

/** @template T @typedef {T | null | undefined} Maybe */
/** @template T @typedef {{items: T[], next: Maybe<string>}} Page */

/**
 * @typedef {{scope: "view" | "admin" | "user", name: string, expires_ms: Maybe<number>, s3_url: Maybe<string>, region: string,
 *   method: string, now_ms: number, node: number, store_flag: Maybe<string[]>, role: Maybe<string>, account: Maybe<string>,
 *   account_name: Maybe<string>, user: Maybe<string>, policies: Maybe<string[]>, keys: Maybe<string[]>}} Session
 *
 * @typedef {{node: number, zone: string, address: Maybe<string>, answers: boolean, version: Maybe<string>, running_s: Maybe<number>,
 *   commit: Maybe<string>, drives: Maybe<{file_system: Maybe<number>}[]>}} ClusterNode
 * @typedef {{counted: boolean, pending_bytes: number, seconds_left: Maybe<number>, waiting: string[]}} Reencoding
 * @typedef {{bucket: string, remote: string, all_counted: boolean, paused: boolean, backfilling: boolean, pending_versions: number,
 *   pending_bytes: number, failed_versions: number, lag_s: number, problem: Maybe<string>, differing_keys: Maybe<number>,
 *   disabled: boolean}} Link
 * @typedef {{partition: number, parent: Maybe<number>, leader_node: Maybe<number>, bytes: Maybe<number>,
 *   split: Maybe<{state: string, stuck: boolean, text: string}>}} Partition
 * @typedef {{text: string, consequences: string[], clients: string, command: Maybe<string>, checks: string[]}} Item
 * @typedef {{verdict: string, objects: string, protection: string, metadata_copy: Maybe<string>, items: Item[], warnings: string[],
 *   notices: string[]}} Summary
 * @typedef {{kind: string, bytes: number, within_s: Maybe<number>, text: string}} SpacePart
 * @typedef {{returning_bytes: number, held_bytes: number, all_counted: boolean, returning: SpacePart[], held: SpacePart[],
 *   other_files_bytes: number}} Space
 * @typedef {{well: boolean, causes: string[], steps: {text: string, commands: string[], losses: string[]}[]}} Plan
 * @typedef {{well: boolean, summary: Summary, metadata_answers: boolean, zones: string[], nodes: ClusterNode[],
 *   stored_bytes: number, metadata_bytes: number, available_bytes: Maybe<number>, objects_lost: number, space: Maybe<Space>,
 *   objects: Maybe<{count: number, bytes: number, all_counted: boolean}>, drives_closed: {drive: number, reason: string}[],
 *   slots_being_rebuilt: Maybe<number>, slots_to_be_rebuilt: Maybe<number>, rebuilt_in_s: Maybe<number>,
 *   replication: Maybe<Link[]>, backup: Maybe<{age_s: Maybe<number>, held_bytes: Maybe<number>}>,
 *   metadata_copies: {age_s: number, every_s: number}[],
 *   partitions: Maybe<{count: number, largest: Partition[], splitting: Partition[]}>,
 *   not_whole_elsewhere: Maybe<{drive: number}[]>, reencoding: Maybe<Reencoding>, level: Maybe<number>}} Status
 *
 * @typedef {{running: boolean, read_bytes: number, total_bytes: number, obstacle: Maybe<string>, ended_ms: Maybe<number>}} Scrub
 * @typedef {{drive: number, node: number, folder: Maybe<string>, state: string, membership: Maybe<string>, scrub: Maybe<Scrub>,
 *   total_bytes: Maybe<number>, free_bytes: Maybe<number>, stored_bytes: Maybe<number>, metadata_bytes: Maybe<number>,
 *   read_us: Maybe<number>, sync_us: Maybe<number>, errors: Maybe<number>}} Drive
 * @typedef {{drive: number, slots: number, voters: number, shard_bytes: number, blocked: string[]}} DriveLoad
 * @typedef {{drives: Drive[], movement: Maybe<{counted: boolean, drives: DriveLoad[], moves: number}>}} Hardware
 *
 * @typedef {{time_ms: number, requests_per_s: number, errors_per_s: number, received_bytes_per_s: number, sent_bytes_per_s: number,
 *   p50_ms: Maybe<number>, p99_ms: Maybe<number>}} Sample
 * @typedef {{step_ms: number, silent_nodes: number[], samples: Sample[]}} Traffic
 *
 * @typedef {{bytes: number, objects: number, noncurrent_bytes: number, part_bytes: number, counting: boolean,
 *   delete_markers: number, metadata_bytes: number, classes: Record<string, {bytes: number}>}} Usage
 * @typedef {{bytes: Maybe<number>, objects: Maybe<number>, buckets: Maybe<number>}} Quota
 * @typedef {{name: string, account: string, account_name: Maybe<string>, created_ms: number, public: Maybe<boolean>,
 *   public_write: Maybe<boolean>, open_statements: Maybe<number[]>, versioning: Maybe<string>, usage: Maybe<Usage>,
 *   quota: Maybe<Quota>}} Bucket
 * @typedef {{account: string, canonical_id: string, name: string, keys: number, usage: Maybe<Usage>, quota: Maybe<Quota>}} Account
 * @typedef {{account: string, name: string, policies: string[], keys: string[]}} User
 * @typedef {{access_key: string, name: string, enabled: boolean, account: Maybe<string>, user: Maybe<string>, policies: string[],
 *   expires_ms: Maybe<number>, created_ms: number, description: string, last_used_ms: Maybe<number>, last_use_known: boolean,
 *   service_account: Maybe<string>}} Identity
 * @typedef {{arn: string, account: string, name: string, trust: string, policies: string[], duration_s_max: number,
 *   warning: Maybe<string>}} Role
 * @typedef {{name: string, scope: string, created_ms: number, expires_ms: Maybe<number>}} Token
 * @typedef {{name: string, scope: string, password_set_ms: number}} Operator
 *
 * @typedef {{id: string, state: string, destination: Maybe<string>, bytes: Maybe<number>, held_until_ms: Maybe<number>,
 *   held_bytes: number, failure: Maybe<string>}} Backup
 * @typedef {{backups: Backup[], age_s: Maybe<number>, held_bytes: Maybe<number>, remote: Maybe<string>, every_s: Maybe<number>,
 *   keep: Maybe<number>, failure: Maybe<string>}} Backups
 * @typedef {{name: string, owner: string, url: string, buckets: string[]}} Remote
 *
 * @typedef {{time_ms: number, node: number, source: string, requester: string, access_key: string, parent_key: string,
 *   user_agent: string, operation: string, bucket: string, key: string, version: string, status: Maybe<number>, error: string,
 *   change: string, outcome: string}} AuditRecord
 * @typedef {{records: AuditRecord[], next: Maybe<string>, gaps: {text: string}[], reaches: {text: string}[]}} AuditAnswer
 *
 * @typedef {{session: Session, status: Status, hardware: Hardware, traffic: Traffic, backups: Backups}} Answers
 * @typedef {{buckets: Bucket, accounts: Account, users: User, identities: Identity, roles: Role, policies: {name: string},
 *   tokens: Token, operators: Operator, replication: Link, remotes: Remote, keys: {name: string}, settings: Setting}} Lists
 * @typedef {{key: string, value?: string | null, source: string, default: string, nodes: Record<string, string>}} Setting
 */

export {};
