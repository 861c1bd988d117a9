//! The OIDC providers of an account, read-only. Only the operator makes one, because nodes fetch its URL.

use control::directory::iam::Entity;

use super::call::{Answer, Call, members, missing, within};
use crate::sts::answer::{Fault, elements};
use keys::oidc::Provider;

const PARAMETER: &str = "OpenIDConnectProviderArn";
const ARN_BYTES_MAX: usize = 2048;

/// The ARN that the call names, in any account.
pub(super) fn given_arn(call: &Call<'_>) -> Result<String, Fault> {
    let arn = call.given.peek(PARAMETER).filter(|arn| arn.len() <= ARN_BYTES_MAX && arn.contains(":oidc-provider/"));
    arn.map(str::to_owned).ok_or_else(|| Fault::invalid(format!("{PARAMETER} must look like arn:aws:iam::ACCOUNT:oidc-provider/ISSUER.")))
}

pub(super) fn get(call: &mut Call<'_>, _: &Entity) -> Answer {
    let arn = call.given.required(PARAMETER)?;
    let row = own_rows(call).into_iter().find(|row| Provider::arn(row) == arn);
    let provider = row.and_then(|row| call.directory.get::<Provider>(&row)).ok_or_else(|| missing("The provider cannot be found."))?;
    let audiences: String = provider.audiences.iter().map(|audience| elements(&[("member", audience)])).collect();
    Ok(elements(&[("Url", Provider::name(&provider.issuer))]) + &within("ClientIDList", &audiences) + &within("ThumbprintList", ""))
}

pub(super) fn list(call: &mut Call<'_>, _: &Entity) -> Answer {
    Ok(members("OpenIDConnectProviderList", own_rows(call).iter().map(|row| elements(&[("Arn", &Provider::arn(row))]))))
}

fn own_rows(call: &Call<'_>) -> Vec<String> {
    let own = format!("{}/", call.account);
    call.directory.all::<Provider>().into_iter().map(|(row, _)| row).filter(|row| row.starts_with(&own)).collect()
}
