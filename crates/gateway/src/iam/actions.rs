//! The table of actions: what each is about, and which function does it. Permission is judged here, once, before that function runs.

use access::{IamAction, IamAsk, Principal, Values, decide_iam};
use control::KeyChange;
use control::directory::iam::{Entity, EntityKind};

use super::call::{Answer, Call, OPERATOR, arn, is_change, missing, path, policy_at};
use super::{attachments, entities, keys, policies, providers, tags};
use crate::sts::answer::Fault;

/// What an action is asked for.
#[derive(Clone, Copy)]
enum Subject {
    /// The entity that the parameter for this kind names. It must exist.
    Named(EntityKind),
    /// The same, but it is to be created.
    New(EntityKind),
    /// The user in `UserName`, or else the caller. A root is a user with an empty name.
    UserOrCaller,
    /// The user or root that has the key in `AccessKeyId`. If the account has no such key, all users.
    KeyHolder,
    /// All of a kind, as an entity with an empty name.
    Every(EntityKind),
    /// The policy in `PolicyArn`. It must exist.
    PolicyArn,
    /// The provider in `OpenIDConnectProviderArn`.
    ProviderArn,
    /// All of this type of resource.
    Others(&'static str),
}

type Verb = fn(&mut Call<'_>, &Entity) -> Answer;

/// The XML of the result, and what is to happen to an identity.
pub(super) fn run(mut call: Call<'_>, values: &dyn Values) -> Result<(String, Option<KeyChange>), Fault> {
    let (subject, verb) = plan(call.action);
    let (entity, resource) = resolve(&mut call, subject)?;
    for path in paths(&call, subject, &entity) {
        authorize(&call, &resource, &path, values)?;
    }
    if entity.account == OPERATOR && is_change(call.action) {
        return Err(Fault::forbidden("AccessDenied", "The operator's policies can be read and attached, but not changed."));
    }
    if !entity.name.is_empty() && !matches!(subject, Subject::New(_)) {
        call.check_exists(&entity)?;
    }
    let result = verb(&mut call, &entity)?;
    call.given.finish(call.action)?;
    Ok((result, call.key))
}

/// The entity that the call is about, and its ARN without a path.
fn resolve(call: &mut Call<'_>, subject: Subject) -> Result<(Entity, String), Fault> {
    let (account, caller) = (call.account, call.caller);
    let unnamed = |resource: String| (Entity::new(account, EntityKind::User, ""), resource);
    let entity = match subject {
        Subject::Named(kind) | Subject::New(kind) => call.named(kind)?,
        Subject::UserOrCaller if call.given.peek("UserName").is_some() => call.named(EntityKind::User)?,
        Subject::UserOrCaller => match &caller.principal {
            Principal::User { name, .. } => Entity::new(account, EntityKind::User, name),
            Principal::Root { .. } => return Ok(unnamed(caller.principal.arn())),
            _ => return Err(Fault::invalid("The parameter UserName is required, because the caller is not a user.")),
        },
        Subject::KeyHolder => match keys::given_owner(call).map(|owner| owner.user.clone()) {
            Some(None) => return Ok(unnamed(Principal::Root { account }.arn())),
            user => Entity::new(account, EntityKind::User, &user.flatten().unwrap_or_default()),
        },
        Subject::Every(kind) => Entity::new(account, kind, ""),
        Subject::PolicyArn => policy_at(&call.given.required("PolicyArn")?)?,
        Subject::ProviderArn => return Ok(unnamed(providers::given_arn(call)?)),
        Subject::Others(kind) => return Ok(unnamed(format!("arn:aws:iam::{account}:{kind}/"))),
    };
    let resource = arn(&entity);
    Ok((entity, resource))
}

/// The path that `entity` has, and the one that the call gives it. The action itself refuses one that is not valid.
fn paths(call: &Call<'_>, subject: Subject, entity: &Entity) -> Vec<String> {
    let given = |name| call.given.clone().path(name).ok().flatten();
    match subject {
        Subject::New(_) => vec![given("Path").unwrap_or_else(|| "/".to_owned())],
        _ => [path(&call.profile(entity)).to_owned()].into_iter().chain(given("NewPath")).collect(),
    }
}

/// A refusal does not show `resource_path`, which the caller may have no right to read.
fn authorize(call: &Call<'_>, resource: &str, resource_path: &str, values: &dyn Values) -> Result<(), Fault> {
    // A call can spell an ARN in one way only, so a condition sees what takes effect.
    let attached = call.given.peek("PolicyArn").filter(|_| ["Attach", "Detach"].iter().any(|verb| call.action.name().starts_with(verb)));
    let policy_arn = attached.map(|given| match policy_at(given) {
        Ok(policy) if policy.account == call.account => given.replacen('/', path(&call.profile(&policy)), 1),
        _ => given.to_owned(),
    });
    let with_path = resource.replacen('/', resource_path, 1);
    let mut ask = IamAsk::new(call.action, &with_path, values);
    ask.policy_arn = policy_arn.as_deref();
    let (decision, who, action) = (decide_iam(call.caller, &ask), call.caller.principal.arn(), call.action.name());
    tracing::debug!(who, action, resource, allowed = decision.allowed, reason = ?decision.reason.to_string(), "IAM");
    if decision.allowed {
        return Ok(());
    }
    // The ARN would tell whether the key exists, and whose it is.
    let resource = if call.action == IamAction::GetAccessKeyLastUsed { "the user of this access key" } else { resource };
    let is_of_key = call.caller.session.is_some() && !matches!(call.caller.principal, Principal::Role { .. });
    let hint = if is_of_key { ". Of temporary credentials, only those of a role can call IAM" } else { "" };
    Err(Fault::forbidden("AccessDenied", format!("User: {who} is not authorized to perform: iam:{action} on resource: {resource}{hint}")))
}

fn plan(action: IamAction) -> (Subject, Verb) {
    use EntityKind::{Group, Policy, Role, User};
    use IamAction::*;
    use Subject::{Every, KeyHolder, Named, New, Others, PolicyArn, ProviderArn, UserOrCaller};
    // For the actions that users, groups and roles share.
    let kind = [("User", User), ("Group", Group), ("Role", Role)].into_iter().find(|(word, _)| action.name().contains(word));
    let kind = kind.map_or(Policy, |(_, kind)| kind);
    let row = |subject: Subject, verb: Verb| (subject, verb);
    match action {
        CreateUser | CreateGroup | CreateRole => row(New(kind), entities::create),
        GetUser => row(UserOrCaller, entities::get),
        GetRole => row(Named(Role), entities::get),
        GetGroup => row(Named(Group), entities::get_group),
        ListUsers | ListGroups | ListRoles => row(Every(kind), entities::list),
        UpdateUser | UpdateGroup => row(Named(kind), entities::update),
        UpdateRole => row(Named(Role), entities::update_role),
        UpdateRoleDescription => row(Named(Role), entities::update_role_description),
        UpdateAssumeRolePolicy => row(Named(Role), entities::update_trust),
        DeleteUser | DeleteGroup | DeleteRole => row(Named(kind), entities::delete),
        ListGroupsForUser => row(Named(User), entities::list_groups_of),

        AddUserToGroup => row(Named(Group), attachments::join),
        RemoveUserFromGroup => row(Named(Group), attachments::leave),
        AttachUserPolicy | AttachGroupPolicy | AttachRolePolicy => row(Named(kind), attachments::attach),
        DetachUserPolicy | DetachGroupPolicy | DetachRolePolicy => row(Named(kind), attachments::detach),
        ListAttachedUserPolicies | ListAttachedGroupPolicies | ListAttachedRolePolicies => row(Named(kind), attachments::list_attached),
        PutUserPolicy | PutGroupPolicy | PutRolePolicy => row(Named(kind), attachments::put_inline),
        GetUserPolicy | GetGroupPolicy | GetRolePolicy => row(Named(kind), attachments::get_inline),
        DeleteUserPolicy | DeleteGroupPolicy | DeleteRolePolicy => row(Named(kind), attachments::delete_inline),
        ListUserPolicies | ListGroupPolicies | ListRolePolicies => row(Named(kind), attachments::list_inline),

        CreateAccessKey => row(UserOrCaller, keys::create),
        ListAccessKeys => row(UserOrCaller, keys::list),
        UpdateAccessKey => row(UserOrCaller, keys::update),
        DeleteAccessKey => row(UserOrCaller, keys::delete),
        GetAccessKeyLastUsed => row(KeyHolder, keys::name_holder),

        CreatePolicy => row(New(Policy), policies::create),
        GetPolicy => row(PolicyArn, policies::get),
        ListPolicies => row(Every(Policy), policies::list),
        DeletePolicy => row(PolicyArn, policies::delete),
        ListEntitiesForPolicy => row(PolicyArn, policies::list_holders),
        CreatePolicyVersion => row(PolicyArn, policies::create_version),
        GetPolicyVersion => row(PolicyArn, policies::get_version),
        ListPolicyVersions => row(PolicyArn, policies::list_versions),
        DeletePolicyVersion => row(PolicyArn, policies::delete_version),
        SetDefaultPolicyVersion => row(PolicyArn, policies::set_default_version),

        TagUser | TagRole => row(Named(kind), tags::add),
        UntagUser | UntagRole => row(Named(kind), tags::remove),
        ListUserTags | ListRoleTags => row(Named(kind), tags::list),
        TagPolicy => row(PolicyArn, tags::add),
        UntagPolicy => row(PolicyArn, tags::remove),
        ListPolicyTags => row(PolicyArn, tags::list),

        GetOpenIDConnectProvider => row(ProviderArn, providers::get),
        ListOpenIDConnectProviders => row(Others("oidc-provider"), providers::list),

        // Nothing here has these. Tools ask for them before they delete a user or role.
        ListInstanceProfilesForRole => row(Named(Role), |call, _| call.listing("InstanceProfiles", Vec::new())),
        ListSSHPublicKeys => row(UserOrCaller, |call, _| call.listing("SSHPublicKeys", Vec::new())),
        ListMFADevices => row(UserOrCaller, |call, _| call.listing("MFADevices", Vec::new())),
        ListSigningCertificates => row(UserOrCaller, |call, _| call.listing("Certificates", Vec::new())),
        ListVirtualMFADevices => row(Others("mfa"), |call, _| {
            call.given.choice("AssignmentStatus", &["Assigned", "Unassigned", "Any"])?;
            call.listing("VirtualMFADevices", Vec::new())
        }),
        ListServiceSpecificCredentials => row(UserOrCaller, |call, _| {
            call.given.take("ServiceName");
            call.listing("ServiceSpecificCredentials", Vec::new())
        }),
        GetLoginProfile | DeleteLoginProfile => row(UserOrCaller, |_, _| Err(missing("No user has a login profile."))),
    }
}
