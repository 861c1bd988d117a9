//! The table of routes. Routing, authorization, the check of input, the audit log and the OpenAPI document all come from it.

mod audit_records;
mod buckets;
mod classes;
mod cluster;
mod identities;
mod integrations;
mod operators;
mod partitions;
mod permissions;
mod recovery;
mod replication;
mod sessions;
mod settings;
pub(super) mod sign_ons;
mod tenants;

use super::call::{Call, Outcome, encoded};
use super::objects;
use super::schema::Schema::{Described, Flag, List, Object, Page, Secret, Text, Whole};
use super::schema::{COUNT, Fields, Schema, TEXTS};
use super::session::Audience;
use futures::FutureExt;
use futures::future::BoxFuture;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

pub(super) const PREFIX: &str = "/admin/v1";

pub(super) struct Route {
    pub method: &'static str,
    /// Below [`PREFIX`]. `{name}` is a parameter.
    pub path: &'static str,
    pub audience: Audience,
    pub summary: &'static str,
    /// Of the body if the route has one, else of the query.
    pub input: Fields,
    pub output: Schema,
    /// `module::function` of `run`.
    pub name: &'static str,
    pub run: fn(&Call) -> BoxFuture<'_, Outcome>,
}

macro_rules! routes {
    ($($method:ident $path:literal $audience:ident $summary:literal $module:ident::$function:ident($input:expr) -> $output:expr;)*) => {
        &[$(Route {
            method: stringify!($method),
            path: $path,
            audience: Audience::$audience,
            summary: $summary,
            input: $input,
            output: $output,
            name: concat!(stringify!($module), "::", stringify!($function)),
            run: |call| Box::pin($module::$function(call).map(encoded)),
        }),*]
    };
}

const NONE: Fields = &[];
const LIMIT: (&str, Schema) = ("limit?", Whole(1, 1000));
const PAGED: Fields = &[("after?", Text), ("prefix?", Text), LIMIT];
const DONE: Schema = Object(NONE);
const KEY_PAIR: Fields = &[("access_key", Text), ("secret_key", Secret)];
const LINK: Schema = Object(&[("url", Secret), ("expires_ms", COUNT)]);
const ARN: Schema = Object(&[("arn", Text)]);

pub(super) const ROUTES: &[Route] = routes! {
    POST "/session" Public "Exchange a key pair for a session of 12 hours"
        sessions::log_in(KEY_PAIR) -> sessions::OPENED;
    GET "/session" Any "Describe the caller" sessions::get_session(NONE) -> sessions::SESSION;
    DELETE "/session" Any "End the caller's session or console link" sessions::log_out(NONE) -> DONE;
    POST "/session/token" View "Exchange the caller's stored token for a session of 12 hours"
        sessions::log_in_with_token(NONE) -> sessions::OPENED;
    POST "/session/password" Public "Exchange an operator's name and password for a session of 12 hours"
        operators::log_in_with_password(&[("name", Text), ("password", Secret)]) -> sessions::OPENED;
    PUT "/session/password" View "Change the caller's password. That ends its sessions, and returns a new one"
        operators::change_password(&[("password", Secret), ("new_password", Secret)]) -> sessions::OPENED;
    GET "/session/sign-ons" Public "The names of the sign-ons" sign_ons::name_sign_ons(NONE) -> Object(&[("names", TEXTS)]);
    POST "/session/sign-ons/{sign_on}" Public "Begin a login at the provider, for the console at this URL"
        sign_ons::begin_sign_on(&[("console", Text)]) -> Object(&[("url", Secret), ("attempt", Secret)]);
    POST "/session/sign-ons/{sign_on}/code" Public "Exchange the provider's answer for the sessions that its user may choose from"
        sign_ons::finish_sign_on(sign_ons::ANSWER) -> sign_ons::CHOICES;
    GET "/operators" View "List the operators that have a password" operators::list_operators(PAGED) -> Page(operators::OPERATOR);
    DELETE "/operators/{operator}" Admin "Remove an operator, and end its sessions" operators::remove_operator(NONE) -> DONE;
    GET "/sign-ons" View "List the sign-ons" sign_ons::list_sign_ons(PAGED) -> Page(sign_ons::SIGN_ON);
    DELETE "/sign-ons/{sign_on}" Admin "Remove a sign-on, and end its sessions" sign_ons::remove_sign_on(NONE) -> DONE;
    GET "/tokens" View "List the stored tokens" sessions::list_tokens(PAGED) -> Page(sessions::TOKEN);
    POST "/tokens" Admin "Create a token, which is shown only once"
        sessions::create_token(sessions::NEW_TOKEN) -> Object(&[("token", Secret)]);
    DELETE "/tokens/{token}" Admin "Remove the token of this name" sessions::remove_token(NONE) -> DONE;

    GET "/status" View "The health of the cluster" cluster::get_status(NONE) -> cluster::STATUS;
    GET "/recovery" View "The plan of `keepstone recover`, to read" recovery::get_recovery(NONE) -> recovery::PLAN;
    GET "/hardware" View "All drives, and what moves between them" cluster::get_hardware(NONE) -> cluster::HARDWARE;
    GET "/traffic" View "Requests, bytes and latency in the last hour" cluster::get_traffic(NONE) -> cluster::TRAFFIC;
    GET "/audit" Admin "Search the audit stream of all nodes, the newest record first. Records may be missing if any page has `gaps`"
        audit_records::search_audit(audit_records::QUESTION) -> audit_records::ANSWER;
    GET "/nodes" View "List the nodes" cluster::list_nodes(PAGED) -> Page(cluster::NODE);
    GET "/groups" View "List the metadata groups" cluster::list_groups(PAGED) -> Page(cluster::GROUP);
    GET "/partitions" View "List the metadata partitions with their sizes and splits"
        partitions::list_partitions(PAGED) -> Page(partitions::PARTITION);
    POST "/splits" Admin "Ask for the split of a partition. Repeat it with the answer's `last_child` until the answer has a `child`"
        partitions::request_split(&[("partition", COUNT), ("last_child?", COUNT)]) -> partitions::STEP;
    GET "/backups" View "The metadata backups and their schedule" cluster::get_backups(NONE) -> Described("As `keepstone backup list --json`");
    POST "/scrubs" Admin "Start a full scrub of one drive, or of all"
        cluster::start_scrubs(&[("drive?", COUNT)]) -> Object(&[("drives", List(&Described("As in `keepstone scrub --json`")))]);
    POST "/drains" Admin "Begin or cancel the drain of exactly one drive, node or zone"
        cluster::drain(cluster::DRAIN) -> Object(&[("changed", Flag), ("moving_bytes", COUNT), ("side_effects", TEXTS)]);
    PUT "/balance" Admin "Pause or resume optional moves" cluster::set_balance(&[("paused", Flag)]) -> DONE;
    GET "/settings" View "List the settings of the cluster with their sources" settings::list_settings(PAGED) -> Page(settings::SETTING);
    PATCH "/settings" Admin "Change settings, by the texts that `keepstone settings set` takes. Null resets one"
        settings::change_settings(settings::CHANGE) -> settings::CHANGED;
    GET "/classes" View "List the storage classes" classes::list_classes(PAGED) -> Page(classes::CLASS);
    PATCH "/classes/{class}" Admin "Define a class, as `keepstone class set` does. Stored objects follow"
        classes::change_class(classes::CHANGE) -> classes::CHANGED;

    GET "/buckets" Any "List the buckets that the caller may see"
        buckets::list_buckets(&[("account?", Text), ("after?", Text), ("prefix?", Text), LIMIT]) -> Page(buckets::BUCKET);
    GET "/buckets/{bucket}" Any "Describe a bucket" buckets::get_bucket(NONE) -> Object(buckets::BUCKET);
    PUT "/buckets/{bucket}/quota" Admin "Replace a bucket's quota" tenants::set_bucket_quota(tenants::BUCKET_QUOTA) -> DONE;
    POST "/tickets" Objects "A relative URL that downloads one object for 60 seconds"
        objects::create_ticket(&[("bucket", Text), ("key", Text), ("version?", Text)]) -> LINK;
    POST "/shares" Objects "A presigned URL of the S3 port"
        objects::create_share(&[("bucket", Text), ("key", Text), ("version?", Text), ("expires_s", Whole(1, 604_800))]) -> LINK;

    GET "/accounts" View "List the accounts with their usage" tenants::list_accounts(PAGED) -> Page(tenants::ACCOUNT);
    POST "/accounts" Admin "Create an account" tenants::create_account(tenants::NEW_ACCOUNT) -> Object(&[("account", Text)]);
    GET "/accounts/{account}" Any "An account's usage and quota. A user gets only its own, and needs `iam:ListUsers`"
        tenants::get_account(NONE) -> Object(tenants::ALLOWANCE);
    PATCH "/accounts/{account}" Admin "Rename an account, or change its settings" tenants::change_account(tenants::CHANGE) -> DONE;
    DELETE "/accounts/{account}" Admin "Remove an account that owns nothing but users" tenants::remove_account(NONE) -> DONE;
    PUT "/accounts/{account}/quota" Admin "Replace an account's quota" tenants::set_account_quota(tenants::QUOTA) -> DONE;
    PUT "/accounts/{account}/limit" Admin "Replace an account's rate limits" tenants::set_limit(tenants::RATES) -> DONE;

    GET "/users" View "List the users" identities::list_users(PAGED) -> Page(identities::USER);
    DELETE "/accounts/{account}/users/{user}" Admin "Remove a user that has no key" identities::remove_user(NONE) -> DONE;
    GET "/identities" View "List the access keys" identities::list_identities(PAGED) -> Page(identities::IDENTITY);
    POST "/identities" Admin "Create a key pair. Without `policies`, a new user may do everything in its account"
        identities::create_identity(identities::NEW_IDENTITY) -> Object(KEY_PAIR);
    PATCH "/identities/{access_key}" Admin "Enable or disable a key" identities::change_identity(&[("enabled", Flag)]) -> DONE;
    DELETE "/identities/{access_key}" Admin "Remove a key" identities::remove_identity(NONE) -> DONE;
    PUT "/identities/{access_key}/description" Admin "Say what a key is for. An empty text removes the description"
        identities::describe_identity(&[("description", Text)]) -> DONE;
    POST "/identities/{access_key}/rotate" Admin "Replace the secret key" identities::rotate_identity(NONE) -> Object(KEY_PAIR);
    POST "/identities/{access_key}/restrict" Admin "Leave a key only these policies, and every Deny that it had"
        identities::restrict_identity(&[("policies", TEXTS), ("user?", Text)]) -> DONE;
    DELETE "/identities/{access_key}/sessions" Admin "End a key's sessions" identities::end_identity_sessions(NONE) -> DONE;

    GET "/policies" View "List the stored policies" permissions::list_policies(PAGED) -> Page(&[("name", Text)]);
    GET "/policies/{policy}" View "A stored or ready-made policy"
        permissions::get_policy(NONE) -> Object(&[("name", Text), ("document", Text)]);
    PUT "/policies/{policy}" Admin "Create or replace a policy" permissions::put_policy(&[("document", Text)]) -> DONE;
    DELETE "/policies/{policy}" Admin "Remove a policy" permissions::remove_policy(NONE) -> DONE;
    PUT "/accounts/{account}/users/{user}/policies/{policy}" Admin "Attach a policy" permissions::attach_policy(NONE) -> DONE;
    DELETE "/accounts/{account}/users/{user}/policies/{policy}" Admin "Detach a policy" permissions::detach_policy(NONE) -> DONE;
    POST "/policy-tests" View "Whether an action would be allowed, and why. Each of `values` is KEY=VALUE"
        permissions::test_policy(permissions::QUESTION) -> permissions::ANSWER;
    GET "/roles" View "List the roles" permissions::list_roles(PAGED) -> Page(permissions::ROLE);
    PUT "/accounts/{account}/roles/{role}" Admin "Create or replace a role" permissions::put_role(permissions::NEW_ROLE) -> ARN;
    DELETE "/accounts/{account}/roles/{role}" Admin "Remove a role" permissions::remove_role(NONE) -> DONE;
    DELETE "/accounts/{account}/roles/{role}/sessions" Admin "End a role's sessions" permissions::end_role_sessions(NONE) -> DONE;

    GET "/providers" View "List the OpenID Connect providers"
        integrations::list_providers(PAGED) -> Page(&[("arn", Text), ("issuer", Text), ("audiences", TEXTS)]);
    DELETE "/accounts/{account}/providers" Admin "Remove a provider" integrations::remove_provider(&[("issuer", Text)]) -> DONE;
    GET "/targets" View "List the webhooks" integrations::list_targets(PAGED) -> Page(&[("arn", Text), ("host", Text)]);
    PUT "/accounts/{account}/targets/{target}" Admin "Create or replace a webhook"
        integrations::put_target(&[("url", Secret), ("token?", Secret), ("ca_pem?", Text)]) -> ARN;
    DELETE "/accounts/{account}/targets/{target}" Admin "Remove a webhook and its waiting events" integrations::remove_target(NONE) -> DONE;
    GET "/remotes" View "List the remotes" replication::list_remotes(PAGED) -> Page(replication::REMOTE);
    GET "/replication" View "List the replication links with their lag" replication::list_links(PAGED) -> Page(replication::LINK);
    PATCH "/replication/{bucket}/{remote}" Admin "Pause or resume a link" replication::change_link(&[("paused", Flag)]) -> DONE;
    GET "/keys" View "List the keys of server-side encryption"
        cluster::list_keys(PAGED) -> Page(&[("name", Text), ("rotations", COUNT), ("since_ms", COUNT), ("transit_key?", Text)]);
    PUT "/keys/{key}" Admin "Create an encryption key, unless it exists" cluster::create_key(NONE) -> DONE;
    POST "/keys/{key}/rotate" Admin "Begin a new generation of an encryption key" cluster::rotate_key(NONE) -> DONE;
    GET "/transit" View "Show where the Transit engine is" cluster::get_transit(NONE) -> cluster::TRANSIT;
};

impl Route {
    /// The decoded parameters of `path`, if it is this route's.
    pub(crate) fn parameters(&self, path: &str) -> Option<Map<String, Value>> {
        let (mut parts, mut parameters) = (path.split('/'), Map::new());
        for pattern in self.path.split('/') {
            let part = parts.next()?;
            match pattern.strip_circumfix('{', '}') {
                Some(name) if !part.is_empty() => {
                    _ = parameters.insert(name.to_owned(), percent_decode_str(part).decode_utf8().ok()?.into())
                }
                None if part == pattern => {}
                _ => return None,
            }
        }
        parts.next().is_none().then_some(parameters)
    }

    pub(crate) fn has_body(&self) -> bool {
        !matches!(self.method, "GET" | "DELETE") && !self.input.is_empty()
    }

    /// Whether it changes the cluster, hands out access or reads the audit stream.
    pub(crate) fn is_audited(&self) -> bool {
        matches!(self.audience, Audience::Admin | Audience::Objects)
    }
}
