//! The actions of the IAM API, and sets of them.

macro_rules! iam_actions {
    ($($name:ident)*) => {
        /// A call of the IAM API, and the permission of the same name. Never stored.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum IamAction { $($name,)* }

        impl IamAction {
            /// Every call that is served.
            pub const ALL: &'static [IamAction] = &[$(IamAction::$name,)*];

            /// As calls spell it: `CreateUser`. Policies put `iam:` before it.
            pub fn name(self) -> &'static str {
                match self { $(IamAction::$name => stringify!($name),)* }
            }
        }
    };
}

iam_actions! {
    CreateUser GetUser ListUsers UpdateUser DeleteUser TagUser UntagUser ListUserTags
    AttachUserPolicy DetachUserPolicy ListAttachedUserPolicies PutUserPolicy GetUserPolicy DeleteUserPolicy ListUserPolicies
    CreateGroup GetGroup ListGroups UpdateGroup DeleteGroup AddUserToGroup RemoveUserFromGroup ListGroupsForUser
    AttachGroupPolicy DetachGroupPolicy ListAttachedGroupPolicies PutGroupPolicy GetGroupPolicy DeleteGroupPolicy ListGroupPolicies
    CreateRole GetRole ListRoles UpdateRole DeleteRole UpdateAssumeRolePolicy UpdateRoleDescription TagRole UntagRole ListRoleTags
    AttachRolePolicy DetachRolePolicy ListAttachedRolePolicies PutRolePolicy GetRolePolicy DeleteRolePolicy ListRolePolicies
    CreateAccessKey ListAccessKeys UpdateAccessKey DeleteAccessKey
    CreatePolicy GetPolicy ListPolicies DeletePolicy ListEntitiesForPolicy TagPolicy UntagPolicy ListPolicyTags
    CreatePolicyVersion GetPolicyVersion ListPolicyVersions DeletePolicyVersion SetDefaultPolicyVersion
    GetOpenIDConnectProvider ListOpenIDConnectProviders
    ListInstanceProfilesForRole ListSSHPublicKeys ListMFADevices ListVirtualMFADevices ListSigningCertificates
    ListServiceSpecificCredentials GetLoginProfile DeleteLoginProfile GetAccessKeyLastUsed
}

/// Actions of AWS that are not served. Policies written for AWS may deny them; any other name is a mistake.
const NEVER_ASKED: &str = "
    PassRole ChangePassword CreateLoginProfile UpdateLoginProfile GetAccountSummary GetAccountAuthorizationDetails
    PutUserPermissionsBoundary DeleteUserPermissionsBoundary PutRolePermissionsBoundary DeleteRolePermissionsBoundary
    CreateServiceLinkedRole DeleteServiceLinkedRole CreateInstanceProfile DeleteInstanceProfile AddRoleToInstanceProfile
    CreateOpenIDConnectProvider DeleteOpenIDConnectProvider CreateSAMLProvider UpdateSAMLProvider DeleteSAMLProvider
    CreateVirtualMFADevice DeleteVirtualMFADevice EnableMFADevice DeactivateMFADevice ResyncMFADevice CreateAccountAlias DeleteAccountAlias
    GetAccountPasswordPolicy UpdateAccountPasswordPolicy DeleteAccountPasswordPolicy";
/// More of them, which releases before cluster level 9 refuse.
pub(crate) const NEVER_ASKED_LATER: &str = "
    AcceptDelegationRequest AddClientIDToOpenIDConnectProvider AssociateDelegationRequest CreateDelegationRequest
    CreateServiceSpecificCredential DeleteCloudFrontPublicKey DeleteSSHPublicKey DeleteServerCertificate DeleteServiceSpecificCredential
    DeleteSigningCertificate DisableOrganizationsRootCredentialsManagement DisableOrganizationsRootSessions
    DisableOutboundWebIdentityFederation EnableOrganizationsRootCredentialsManagement EnableOrganizationsRootSessions
    EnableOutboundWebIdentityFederation GenerateCredentialReport GenerateOrganizationsAccessReport GenerateServiceLastAccessedDetails
    GetAccountEmailAddress GetAccountName GetAccountProperties GetCloudFrontPublicKey GetContextKeysForCustomPolicy
    GetContextKeysForPrincipalPolicy GetCredentialReport GetDelegationRequest GetHumanReadableSummary GetInstanceProfile GetMFADevice
    GetOrganizationsAccessReport GetOutboundWebIdentityFederationInfo GetRoleTemplateVersion GetSAMLProvider GetSSHPublicKey
    GetServerCertificate GetServiceLastAccessedDetails GetServiceLastAccessedDetailsWithEntities GetServiceLinkedRoleDeletionStatus
    ListAccountAliases ListCloudFrontPublicKeys ListDelegationRequests ListInstanceProfileTags ListInstanceProfiles ListMFADeviceTags
    ListOpenIDConnectProviderTags ListOrganizationsFeatures ListPoliciesGrantingServiceAccess ListSAMLProviderTags ListSAMLProviders
    ListSTSRegionalEndpointsStatus ListServerCertificateTags ListServerCertificates PutAccountProperties RejectDelegationRequest
    RemoveClientIDFromOpenIDConnectProvider RemoveRoleFromInstanceProfile ResetServiceSpecificCredential SendDelegationToken
    SetSTSRegionalEndpointStatus SetSecurityTokenServicePreferences SimulateCustomPolicy SimulatePrincipalPolicy TagInstanceProfile
    TagMFADevice TagOpenIDConnectProvider TagSAMLProvider TagServerCertificate UntagInstanceProfile UntagMFADevice
    UntagOpenIDConnectProvider UntagSAMLProvider UntagServerCertificate UpdateAccountEmailAddress UpdateAccountName
    UpdateCloudFrontPublicKey UpdateOpenIDConnectProviderThumbprint UpdateSSHPublicKey UpdateServerCertificate
    UpdateServiceSpecificCredential UpdateSigningCertificate UploadCloudFrontPublicKey UploadSSHPublicKey UploadServerCertificate
    UploadSigningCertificate";

impl IamAction {
    /// The inverse of [`IamAction::name`].
    pub fn parse(name: &str) -> Option<IamAction> {
        IamAction::ALL.iter().copied().find(|action| action.name() == name)
    }
}

/// One bit for each action.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IamActionSet(u128);

const _: () = assert!(IamAction::ALL.len() < u128::BITS as usize);

impl IamActionSet {
    pub(crate) const ALL: IamActionSet = IamActionSet((1 << IamAction::ALL.len()) - 1);

    /// Adds the actions whose names, in lower case and without `iam:`, are `wanted`. False unless one is, or one of [`NEVER_ASKED`].
    pub(crate) fn insert_matching(&mut self, wanted: impl Fn(&str) -> bool) -> bool {
        let matches = |name: &str| wanted(&name.to_ascii_lowercase());
        let found = IamAction::ALL.iter().filter(|action| matches(action.name())).fold(0, |bits, action| bits | (1u128 << *action as u32));
        self.0 |= found;
        found != 0 || NEVER_ASKED.split_ascii_whitespace().any(matches)
    }

    pub(crate) fn contains(self, action: IamAction) -> bool {
        self.0 & (1 << action as u32) != 0
    }

    pub(crate) fn complement(self) -> IamActionSet {
        IamActionSet(!self.0 & IamActionSet::ALL.0)
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}
