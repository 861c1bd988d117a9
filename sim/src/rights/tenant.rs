//! Accounts, users, roles and sessions, as the topics make them.

use super::asker::{Answer, Asker, OK, Signer, soon};
use access::AccountId;
use control::directory::roles::{Role, SessionMark};
use control::{Account, Holder};
use jepsen_like::s3::{Credentials, Request, Tamper};
use serde_json::{Value, json};

/// The headers of a request with a customer's key, through a proxy that has TLS.
pub const CUSTOMER_KEY: [(&str, &str); 4] = [
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    ("x-amz-server-side-encryption-customer-key", "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s="),
    ("x-amz-server-side-encryption-customer-key-md5", "mT2HRsMGJ5IX5C+0rreZ8Q=="),
    ("x-forwarded-proto", "https"),
];

/// An account and its root's key.
#[derive(Clone)]
pub struct Tenant {
    pub id: AccountId,
    pub name: String,
    pub root: Signer,
}

impl Tenant {
    /// Its name is the topic's and `name`, and its email address has that before `@example.test`.
    pub async fn create(asker: &mut Asker, name: &str) -> Option<Tenant> {
        let name = format!("{}-{name}", asker.topic);
        let made = asker.operator.control().create_account(&name, Some(&format!("{name}@example.test")), soon()).await;
        let Account { id, .. } = asker.done("account create", made)?;
        Some(Tenant { id, name, root: key(asker, Holder::Root(id)).await? })
    }

    pub async fn user(&self, asker: &mut Asker, name: &str, policies: &[&str]) -> Option<Signer> {
        key(asker, Holder::User { account: self.id, name: name.to_owned(), policies: Some(names(policies)) }).await
    }

    pub async fn role(&self, asker: &mut Asker, name: &str, trust: &[Value], policies: &[&str]) -> Option<()> {
        let put = asker.operator.control().put_role(self.id, name, &role(policy(trust), policies, 7200), soon()).await;
        asker.done("role put", put)
    }

    /// A statement of a trust policy that admits the account's root.
    pub fn trusted(&self) -> Value {
        json!({ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": self.arn("root") } })
    }

    pub fn arn(&self, path: &str) -> String {
        format!("arn:aws:iam::{}:{path}", self.id)
    }

    /// AssumeRole for one of its roles, with the session name `visit`.
    pub fn assume(&self, role: &str) -> Request {
        call("AssumeRole").query("RoleArn", self.arn(&format!("role/{role}"))).query("RoleSessionName", "visit")
    }

    /// A session of its role `all` that `statements` confine.
    pub async fn confined(&self, asker: &mut Asker, statements: &[Value]) -> Signer {
        asker.note = format!("The session policy is {}", policy(statements));
        session(asker, &self.root, self.assume("all").query("Policy", policy(statements))).await
    }

    /// An account with a role `all` that may do everything, and a bucket of the account's name with the object `key`, tagged `team=red`.
    pub async fn furnished(asker: &mut Asker) -> Option<Tenant> {
        let tenant = Tenant::create(asker, "home").await?;
        tenant.role(asker, "all", &[tenant.trusted()], &["full"]).await?;
        asker.settle().await;
        asker.expect(&tenant.root, tenant.bucket("PUT"), OK).await;
        asker.expect(&tenant.root, tenant.object("PUT", "key").header("x-amz-tagging", "team=red").source("content"), OK).await;
        Some(tenant)
    }

    /// CreateBucket with object lock, and so with versions, and with ACLs.
    pub fn versioned_bucket(name: &str) -> Request {
        Request::bucket("PUT", name).header("x-amz-bucket-object-lock-enabled", "true").header("x-amz-object-ownership", "ObjectWriter")
    }

    /// A request for the bucket of the account's name.
    pub fn bucket(&self, method: &str) -> Request {
        Request::bucket(method, &self.name)
    }

    pub fn setting(&self, method: &str, name: &str) -> Request {
        self.bucket(method).query(name, "")
    }

    pub fn object(&self, method: &str, key: &str) -> Request {
        Request::object(method, &self.name, key)
    }

    /// The ARN of that bucket, with `rest` behind it.
    pub fn resource(&self, rest: &str) -> String {
        format!("arn:aws:s3:::{}{rest}", self.name)
    }
}

impl Signer {
    /// Empty unless it has one of its own.
    pub fn access_key(&self) -> &str {
        match self {
            Signer::Key(keys) | Signer::Session(keys, _) => &keys.access_key,
            Signer::Anonymous | Signer::Node => "",
        }
    }
}

pub async fn key(asker: &mut Asker, holder: Holder) -> Option<Signer> {
    let issued = asker.operator.issue_key(asker.topic, |_| holder, soon()).await;
    asker.done("identity create", issued).map(|issued| Signer::Key(Credentials::new(issued.identity.access_key, issued.secret_key)))
}

pub fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub fn role(trust: String, policies: &[&str], duration_s_max: u32) -> Role {
    Role { trust, policies: names(policies), duration_s_max, mark: SessionMark::default() }
}

pub fn policy(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

/// A statement of a user's or a session's policy.
pub fn statement(effect: &str, action: &str, resource: &str) -> Value {
    json!({ "Effect": effect, "Action": action, "Resource": resource })
}

/// `statement` with one more element.
pub fn with(mut statement: Value, name: &str, element: Value) -> Value {
    statement[name] = element;
    statement
}

/// A call of STS, whose parameters go into the query.
pub fn call(action: &str) -> Request {
    Request::new("GET", "/").query("Action", action).tamper(Tamper { service: Some("sts".to_owned()), ..Tamper::default() })
}

/// The temporary credentials that `request` must get.
pub async fn session(asker: &mut Asker, signer: &Signer, request: Request) -> Signer {
    credentials(&asker.expect(signer, request, OK).await)
}

pub fn credentials(answer: &Answer) -> Signer {
    let field = |name| result(answer, &["Credentials", name]).to_owned();
    Signer::Session(Credentials::new(field("AccessKeyId"), field("SecretAccessKey")), field("SessionToken"))
}

/// The text at `path` in the result of a call of STS.
pub fn result<'a>(answer: &'a Answer, path: &[&str]) -> &'a str {
    let name = answer.xml.name.replace("Response", "Result");
    answer.text(&[&[name.as_str()], path].concat())
}

/// A Tagging document with one tag.
pub fn tagging(name: &str, value: &str) -> String {
    format!("<Tagging><TagSet><Tag><Key>{name}</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
}
