//! The callers and the bucket of the drawn requests, and how their permissions are drawn and set.

use super::model::{
    self, Bucket, Caller, EXISTING_TAG, FIRST, FULL_CONTROL, GUEST, Grant, Grantee, HOME, Listed, Object, REQUEST_TAG, Statement,
};
use crate::rights::asker::{Answer, Asker, DENIED, DONE, OK, Outcome, Signer, soon};
use crate::rights::tenant::{Tenant, call, policy, session};
use access::{AccountId, PublicAccessBlock};
use jepsen_like::s3::Request;
use std::collections::BTreeMap;

pub(super) const KEYS: [&str; 5] = ["a/one", "a/two", "b/one", "b/c/two", "top"];
pub(super) const TEAMS: [&str; 2] = ["red", "blue"];
pub(super) const REFERER: &str = "https://page.test/";
const SWITCHES: [&str; 4] = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
const OWNERSHIPS: [&str; 3] = ["ObjectWriter", "BucketOwnerPreferred", "BucketOwnerEnforced"];
const PERMISSIONS: [&str; 5] = ["READ", "WRITE", "READ_ACP", "WRITE_ACP", FULL_CONTROL];
const ACTIONS: &str = "* * * Get* Put* List* Delete* *Object *Object* *Acl *Tagging *Version* ?etObject GetObject PutObject ListBucket";
const CANNED: &str = "private public-read public-read-write authenticated-read aws-exec-read bucket-owner-read bucket-owner-full-control \
    bucket-owner-full-control log-delivery-write";
/// The stored policy of the users and the role that have a drawn one.
const STORED: &str = "drawn";

pub(super) struct World {
    /// [`HOME`] and [`GUEST`].
    pub tenants: [Tenant; 2],
    /// Canonical id and display name, by account.
    pub owners: Vec<(String, String)>,
    pub callers: Vec<(Signer, Caller)>,
    pub bucket: Bucket,
    pub objects: BTreeMap<&'static str, Object>,
    /// Callers that have the policy [`STORED`].
    holders: Vec<usize>,
}

/// An ACL as a request states it.
#[derive(Clone, Debug)]
pub(super) enum StatedAcl {
    Canned(&'static str),
    /// In the order of [`PERMISSIONS`], as headers keep no other.
    Listed(Vec<Grant>),
}

impl World {
    pub(super) async fn create(asker: &mut Asker) -> Option<World> {
        let (home, guest) = (Tenant::create(asker, "home").await?, Tenant::create(asker, "guest").await?);
        let put = asker.operator.control().put_policy(STORED, &policy(&[allow_all().to_json()]), soon()).await;
        asker.done("policy put", put)?;
        let (ann, bob) = (home.user(asker, "ann", &[STORED]).await?, home.user(asker, "bob", &[]).await?);
        let (gus, of_role) = (guest.user(asker, "gus", &[STORED]).await?, asker.one(&[HOME, GUEST]));
        let tenants = [home, guest];
        tenants[of_role].role(asker, "worker", &[tenants[of_role].trusted()], &[STORED]).await?;
        asker.settle().await;

        let (mut owners, roots) = (Vec::new(), [tenants[HOME].root.clone(), tenants[GUEST].root.clone(), Signer::Node]);
        for (root, name) in roots.iter().zip([&tenants[HOME].name, &tenants[GUEST].name, "keepstone"]) {
            let listed = asker.expect(root, Request::new("GET", "/").query("prefix", "drawn"), OK).await;
            owners.push((listed.text(&["Owner", "ID"]).to_owned(), name.to_owned()));
        }
        let ids = [tenants[HOME].id, tenants[GUEST].id, AccountId::FIRST];
        let caller = |account: usize, kind: &str, names: Vec<String>| Caller {
            account: Some(account),
            is_root: kind == "Account",
            names,
            account_names: vec![format!("arn:aws:iam::{}:root", ids[account]), ids[account].to_string(), owners[account].0.clone()],
            values: [("aws:PrincipalAccount", ids[account].to_string()), ("aws:PrincipalType", kind.to_owned())].into(),
            ..Caller::default()
        };
        let root =
            |account: usize| (roots[account].clone(), caller(account, "Account", vec![format!("arn:aws:iam::{}:root", ids[account])]));
        let user = |account: usize, name: &str| caller(account, "User", vec![tenants[account].arn(&format!("user/{name}"))]);
        let names = vec![format!("arn:aws:sts::{}:assumed-role/worker/visit", ids[of_role]), tenants[of_role].arn("role/worker")];
        let worker = Caller { is_session: true, ..caller(of_role, "AssumedRole", names) };
        let of_anonymous = [("aws:PrincipalAccount", "anonymous".to_owned()), ("aws:PrincipalType", "Anonymous".to_owned())];
        let callers = vec![
            (ann.clone(), user(HOME, "ann")),
            (gus, user(GUEST, "gus")),
            (session(asker, &ann, call("GetSessionToken")).await, Caller { is_session: true, ..user(HOME, "ann") }),
            (bob, user(HOME, "bob")),
            (Signer::Anonymous, Caller { values: of_anonymous.into(), ..Caller::default() }),
            root(HOME),
            root(GUEST),
            root(FIRST),
        ];
        let arn = tenants[HOME].resource("");
        let (grants, blocks) = (model::private(HOME), Vec::new());
        let bucket = Bucket { arn, ownership: Some(OWNERSHIPS[2]), grants, policy: Vec::new(), blocks, account_blocks: Vec::new() };
        let mut world = World { tenants, owners, callers, bucket, objects: BTreeMap::new(), holders: vec![0, 1, 2, 8] };

        let session_policy = asker.draws.once_in(2).then(|| world.draw_policy(asker, false));
        let mut assume = world.tenants[of_role].assume("worker");
        assume.query.extend(session_policy.iter().map(|statements| ("Policy".to_owned(), document(statements))));
        world.callers.push((session(asker, &roots[of_role], assume).await, Caller { session_policy, ..worker }));
        asker.pin();
        asker.expect(&roots[HOME], world.home().bucket("PUT"), OK).await;
        for key in asker.some(3, KEYS) {
            let team = asker.one(&TEAMS);
            asker.expect(&roots[HOME], world.home().object("PUT", key).header("x-amz-tagging", format!("team={team}")), OK).await;
            world.objects.insert(key, Object { owner: HOME, grants: model::private(HOME), team: Some(team) });
        }
        Some(world)
    }

    pub(super) fn home(&self) -> &Tenant {
        &self.tenants[HOME]
    }

    /// Draw all permissions anew, and wait until they hold.
    pub(super) async fn change(&mut self, asker: &mut Asker) -> Option<()> {
        let stored = self.draw_policy(asker, false);
        let put = asker.operator.control().put_policy(STORED, &document(&stored), soon()).await;
        asker.done("policy put", put)?;
        self.holders.iter().for_each(|holder| self.callers[*holder].1.policies.clone_from(&stored));

        let (home, on_account) = (self.home().clone(), SWITCHES.map(|_| asker.draws.once_in(8)));
        if asker.pinned.is_none() {
            asker.pin();
        }
        asker.expect(&home.root, home.setting("DELETE", "policy"), DONE).await;
        self.bucket.policy.clear();
        let mut on_bucket = Vec::new();
        for step in asker.some(5, [0, 0, 1, 1, 2]) {
            match step {
                0 => self.set_ownership(asker).await,
                1 => self.set_acl(asker).await,
                _ => on_bucket = self.set_block(asker).await,
            }
        }
        let shown = asker.expect(&home.root, home.setting("GET", "acl"), OK).await;
        self.shows_acl(asker, &shown, HOME, &self.bucket.grants);

        let drawn = self.draw_policy(asker, true);
        let is_blocked = model::is_public(&drawn) && self.bucket.blocks.contains(&"BlockPublicPolicy");
        asker.note = format!("The policy is {}, and {:?} are on", document(&drawn), self.bucket.blocks);
        if !asker.draws.once_in(5) {
            asker.expect(&home.root, home.setting("PUT", "policy").source(document(&drawn)), if is_blocked { DENIED } else { DONE }).await;
            self.bucket.policy = if is_blocked { Vec::new() } else { drawn };
        }
        // Last, because gateways hear of it late.
        let [block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets] = on_account;
        let block = PublicAccessBlock { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets };
        let set = asker.operator.control().change_account(home.id, move |account| account.block = block, soon()).await;
        asker.done("account set", set)?;
        self.bucket.account_blocks = SWITCHES.into_iter().zip(on_account).filter_map(|(name, on)| on.then_some(name)).collect();
        self.bucket.blocks = [on_bucket, self.bucket.account_blocks.clone()].concat();
        asker.settle().await;
        Some(())
    }

    async fn set_ownership(&mut self, asker: &mut Asker) {
        let (home, ownership) =
            (self.home().clone(), asker.one(&[None, Some(0), Some(1), Some(1), Some(2)]).map(|index| OWNERSHIPS[index]));
        let is_shared = self.bucket.grants.iter().any(|(grantee, _)| *grantee != Grantee::Account(HOME));
        let put = |mode| {
            let body = format!("<OwnershipControls><Rule><ObjectOwnership>{mode}</ObjectOwnership></Rule></OwnershipControls>");
            home.setting("PUT", "ownershipControls").source(body)
        };
        let (request, outcome) = match ownership {
            None => (home.setting("DELETE", "ownershipControls"), DONE),
            Some(mode @ "BucketOwnerEnforced") if is_shared => (put(mode), (400, "InvalidBucketAclWithObjectOwnership")),
            Some(mode) => (put(mode), OK),
        };
        if asker.expect(&home.root, request, outcome).await.status < 300 {
            self.bucket.ownership = ownership;
        }
        let outcome = if self.bucket.ownership.is_some() { OK } else { (404, "OwnershipControlsNotFoundError") };
        let shown = asker.expect(&home.root, home.setting("GET", "ownershipControls"), outcome).await;
        asker.same(&shown, "the ownership", shown.text(&["Rule", "ObjectOwnership"]), self.bucket.ownership.unwrap_or_default());
    }

    async fn set_acl(&mut self, asker: &mut Asker) {
        let stated = if asker.draws.once_in(3) { StatedAcl::Canned("public-read-write") } else { draw_acl(asker) };
        let request = self.state(asker, self.home().setting("PUT", "acl"), &stated, Some(HOME));
        let accepted =
            if self.bucket.acls_count() { self.accept(&stated, HOME, false) } else { Err((400, "AccessControlListNotSupported")) };
        asker.note = format!("{stated:?} in {:?}", self.bucket);
        asker.expect(&self.home().root, request, accepted.as_ref().map_or_else(|refusal| *refusal, |_| OK)).await;
        if let Ok(grants) = accepted {
            self.bucket.grants = grants;
        }
    }

    /// Returns the switches that are on for the bucket itself.
    async fn set_block(&mut self, asker: &mut Asker) -> Vec<&'static str> {
        let (home, mut on) = (self.home().clone(), Vec::new());
        if asker.draws.once_in(3) {
            asker.expect(&home.root, home.setting("DELETE", "publicAccessBlock"), DONE).await;
            asker.expect(&home.root, home.setting("GET", "publicAccessBlock"), (404, "NoSuchPublicAccessBlockConfiguration")).await;
        } else {
            on.extend(SWITCHES.into_iter().filter(|_| asker.draws.once_in(3)));
            let switches = SWITCHES.map(|name| format!("<{name}>{}</{name}>", on.contains(&name))).concat();
            let body = format!("<PublicAccessBlockConfiguration>{switches}</PublicAccessBlockConfiguration>");
            asker.expect(&home.root, home.setting("PUT", "publicAccessBlock").source(body), OK).await;
            let shown = asker.expect(&home.root, home.setting("GET", "publicAccessBlock"), OK).await;
            asker.same(&shown, "what is on", &SWITCHES.into_iter().filter(|name| shown.text(&[name]) == "true").collect(), &on);
        }
        self.bucket.blocks = [on.clone(), self.bucket.account_blocks.clone()].concat();
        on
    }

    fn draw_policy(&self, asker: &mut Asker, of_bucket: bool) -> Vec<Statement> {
        let mut drawn: Vec<Statement> = (0..asker.draws.between(1, 5)).map(|_| self.draw_statement(asker, of_bucket)).collect();
        drawn.extend((!of_bucket && asker.draws.once_in(2)).then(allow_all));
        drawn
    }

    fn draw_statement(&self, asker: &mut Asker, of_bucket: bool) -> Statement {
        let denies = asker.draws.once_in(4);
        let names = self.callers.iter().flat_map(|(_, caller)| caller.names.iter().chain(&caller.account_names)).cloned();
        let entries = if asker.draws.once_in(3) { vec!["*".to_owned()] } else { asker.some(4, names) };
        let principals = of_bucket.then(|| Listed { negated: denies && asker.draws.once_in(3), entries });
        let entries: Vec<String> = asker.some(2, ACTIONS.split(' ')).into_iter().map(|action| format!("s3:{action}")).collect();
        let is_all = entries.iter().any(|entry| entry == "s3:*");
        let actions = Listed { negated: !is_all && asker.draws.once_in(5), entries };
        let objects = self.home().resource(asker.one(&["/*", "/*", "/*", "/a/*", "/b/*", "/*/one", "/?/t*o", "/*/*/*"]));
        let negated = asker.draws.once_in(8);
        // With the bucket itself, so that every action has a resource of its kind.
        let resources = Listed { negated, entries: [objects].into_iter().chain((!negated).then(|| self.bucket.arn.clone())).collect() };
        let (team, account) = (asker.one(&TEAMS), self.tenants[asker.draws.one_of(2)].id.to_string());
        let mut keys = vec![(REQUEST_TAG, team), ("s3:x-amz-acl", "bucket-owner-full-control"), ("s3:prefix", "a/"), ("s3:prefix", "top")];
        keys.extend([("aws:Referer", REFERER), ("aws:PrincipalAccount", account.as_str()), ("aws:PrincipalType", "User")]);
        keys.extend([(EXISTING_TAG, team); 3].into_iter().filter(|_| actions.covers("s3:GetObject")));
        let count = asker.one(&[0, 0, 0, 1, 1, 2]);
        let keys: BTreeMap<&'static str, &str> = asker.some(count, keys).into_iter().collect();
        let operators = ["StringEquals", "StringNotEquals", "StringEqualsIfExists"];
        let conditions = keys.into_iter().map(|(key, value)| (asker.one(&operators), key, value.to_owned())).collect();
        Statement { denies, principals, actions, resources, conditions }
    }

    /// The grants that something of `owner` gets, or the refusal. `by_guest`: another account than the bucket's stated the ACL.
    pub(super) fn accept(&self, stated: &StatedAcl, owner: usize, by_guest: bool) -> Result<Vec<Grant>, Outcome> {
        let beside = |grants: &[Grant]| {
            model::private(owner).into_iter().chain(grants.iter().copied().filter(|(to, _)| *to != Grantee::Account(owner))).collect()
        };
        let grants: Vec<Grant> = match stated {
            StatedAcl::Listed(grants) => grants.clone(),
            StatedAcl::Canned("public-read") => beside(&[(Grantee::AllUsers, "READ")]),
            StatedAcl::Canned("public-read-write") => beside(&[(Grantee::AllUsers, "READ"), (Grantee::AllUsers, "WRITE")]),
            StatedAcl::Canned("authenticated-read") => beside(&[(Grantee::AuthenticatedUsers, "READ")]),
            StatedAcl::Canned("bucket-owner-read") => beside(&[(Grantee::Account(HOME), "READ")]),
            StatedAcl::Canned("bucket-owner-full-control") => beside(&model::private(HOME)),
            StatedAcl::Canned("log-delivery-write") => beside(&[(Grantee::LogDelivery, "WRITE"), (Grantee::LogDelivery, "READ_ACP")]),
            StatedAcl::Canned(_) => beside(&[]),
        };
        if !self.bucket.acls_count() {
            let is_private = grants.iter().all(|grant| [*grant] == model::private(HOME)[..]);
            let withholds = by_guest && matches!(stated, StatedAcl::Canned(name) if *name != "bucket-owner-full-control");
            return if is_private && !withholds { Ok(model::private(HOME)) } else { Err((400, "AccessControlListNotSupported")) };
        }
        let is_public = grants.iter().any(|(to, _)| matches!(to, Grantee::AllUsers | Grantee::AuthenticatedUsers));
        if is_public && self.bucket.blocks.contains(&"BlockPublicAcls") { Err(DENIED) } else { Ok(grants) }
    }

    /// `request` with the ACL: in headers, or perhaps as a document if its `owner` is given.
    pub(super) fn state(&self, asker: &mut Asker, mut request: Request, stated: &StatedAcl, owner: Option<usize>) -> Request {
        let grants = match stated {
            StatedAcl::Canned(name) => return request.header("x-amz-acl", *name),
            StatedAcl::Listed(grants) => grants,
        };
        // As a header calls it, the type and the element in a document, and the name.
        let mut name = |grantee: Grantee| match grantee {
            Grantee::Account(account) if account != FIRST && asker.draws.once_in(2) => {
                ("emailAddress", "AmazonCustomerByEmail", "EmailAddress", format!("{}@Example.test", self.owners[account].1))
            }
            Grantee::Account(FIRST) if asker.draws.once_in(2) => ("id", "CanonicalUser", "ID", "keepstone".to_owned()),
            Grantee::Account(account) => ("id", "CanonicalUser", "ID", self.owners[account].0.clone()),
            group => ("uri", "Group", "URI", uri(group)),
        };
        let named: Vec<_> = grants.iter().map(|(grantee, permission)| (name(*grantee), *permission)).collect();
        if let Some(owner) = owner.filter(|_| asker.draws.once_in(2)) {
            let grants = named.iter().map(|((_, kind, element, name), permission)| {
                let typed = format!(r#"xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="{kind}""#);
                format!("<Grant><Grantee {typed}><{element}>{name}</{element}></Grantee><Permission>{permission}</Permission></Grant>")
            });
            let (id, list) = (&self.owners[owner].0, grants.collect::<Vec<_>>().concat());
            let inner = format!("<Owner><ID>{id}</ID></Owner><AccessControlList>{list}</AccessControlList>");
            return request.source(format!("<AccessControlPolicy>{inner}</AccessControlPolicy>"));
        }
        for permission in PERMISSIONS {
            let own = named.iter().filter(|(_, given)| *given == permission);
            let list: Vec<String> = own.map(|((kind, _, _, name), _)| format!("{kind}=\"{name}\"")).collect();
            if !list.is_empty() {
                request = request.header(&format!("x-amz-grant-{}", permission.to_lowercase().replace('_', "-")), list.join(", "));
            }
        }
        request
    }

    /// `answer` must show this owner and these grants, or what stands for them while ACLs are off.
    pub(super) fn shows_acl(&self, asker: &mut Asker, answer: &Answer, owner: usize, grants: &[Grant]) {
        let (owner, grants) = if self.bucket.acls_count() { (owner, grants.to_vec()) } else { (HOME, model::private(HOME)) };
        let shown = (answer.text(&["Owner", "ID"]).to_owned(), answer.text(&["Owner", "DisplayName"]).to_owned());
        asker.same(answer, "the owner", &shown, &self.owners[owner]);
        let shown = answer.xml.all("AccessControlList").flat_map(|list| list.all("Grant")).map(|grant| {
            let name = grant.child("Grantee").map(|grantee| [grantee.text_of("ID"), grantee.text_of("URI")].concat());
            (name.unwrap_or_default(), grant.text_of("Permission"))
        });
        let expected = grants.into_iter().map(|(grantee, permission)| match grantee {
            Grantee::Account(account) => (self.owners[account].0.clone(), permission),
            group => (uri(group), permission),
        });
        asker.same(answer, "the ACL", shown.collect::<Vec<_>>(), expected.collect());
    }
}

pub(super) fn draw_acl(asker: &mut Asker) -> StatedAcl {
    if asker.draws.once_in(2) {
        return StatedAcl::Canned(asker.one(&CANNED.split_whitespace().collect::<Vec<_>>()));
    }
    let accounts = [HOME, GUEST, GUEST, FIRST].map(Grantee::Account);
    let grantees = [&accounts[..], &[Grantee::AllUsers, Grantee::AuthenticatedUsers, Grantee::LogDelivery]].concat();
    let mut grants: Vec<Grant> = (0..asker.draws.between(1, 4)).map(|_| (asker.one(&grantees), asker.one(&PERMISSIONS))).collect();
    grants.sort_by_key(|(_, permission)| PERMISSIONS.iter().position(|known| known == permission));
    StatedAcl::Listed(grants)
}

pub(super) fn document(statements: &[Statement]) -> String {
    policy(&statements.iter().map(Statement::to_json).collect::<Vec<_>>())
}

fn uri(group: Grantee) -> String {
    format!("http://acs.amazonaws.com/groups/{}/{group:?}", if group == Grantee::LogDelivery { "s3" } else { "global" })
}

fn allow_all() -> Statement {
    let all = Listed { negated: false, entries: vec!["*".to_owned()] };
    Statement { denies: false, principals: None, actions: all.clone(), resources: all, conditions: Vec::new() }
}
