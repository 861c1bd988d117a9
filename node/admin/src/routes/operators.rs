//! Routes for operators that have a password.
//!
//! Always holds: a wrong password and an unknown name get the same answer, after the same work. No route creates a login or sets
//! another's password, so no token can turn itself into one.

use super::sessions::{OpenedSession, SCOPE};
use crate::audit::{AuditedChange, ChangeAuthor};
use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::Text;
use crate::schema::{COUNT, Fields};
use crate::session::{Credential, Login, unchecked};
use crate::state::ANSWER_WAIT;
use http::StatusCode;
use keys::operators::{OperatorLogin, PasswordHash};
use node_operator::operator::ListedLogin;
use runtime::time::{now, wall_ms};

pub(super) const OPERATOR: Fields = &[("name", Text), SCOPE, ("password_set_ms", COUNT)];

pub(super) async fn log_in_with_password(call: &Call) -> Outcome<OpenedSession> {
    let Some(login) = authenticate(call, call.text("name").trim()).await? else {
        // Not the claimed name: it may be a password in the wrong field.
        ChangeAuthor::unknown(&call.state.audit, call.source).log("login", "failed with 403");
        return Err(Fault::forbidden("the name or the password is wrong"));
    };
    ChangeAuthor::operator(&call.state.audit, format!("operator {}", login.name), call.source).log("login", "done");
    Ok(OpenedSession::new(call, Credential::Login(login), None))
}

pub(super) async fn change_password(call: &Call) -> Outcome<OpenedSession> {
    let audited = AuditedChange::begin(call.session().change_author(&call.state, call.source), "change of password".to_owned());
    let outcome = replace_password(call).await;
    audited.end(outcome.as_ref().map_or_else(|fault| fault.0, |_| StatusCode::OK));
    outcome
}

pub(super) async fn list_operators(call: &Call) -> Outcome<Page<ListedLogin>> {
    Ok(call.page(call.operator().logins(now() + ANSWER_WAIT).await?, |row| row.name.clone()))
}

pub(super) async fn remove_operator(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_login(call.text("operator"), now() + ANSWER_WAIT).await)
}

async fn replace_password(call: &Call) -> Outcome<OpenedSession> {
    let Credential::Login(Login { name, subject: None, .. }) = &call.session().credential else {
        return Err(Fault::invalid("this session did not begin with a password"));
    };
    let login = authenticate(call, name).await?.ok_or_else(|| Fault::forbidden("the present password is wrong"))?;
    call.state.logins.admit_change(&call.session().author(), wall_ms())?;
    let voucher = call.operator().set_password(name, call.text("new_password"), Some(&login.voucher), now() + ANSWER_WAIT).await?;
    Ok(OpenedSession::new(call, Credential::Login(Login { voucher, ..login }), None))
}

/// The login `name`, if the input has its password.
async fn authenticate(call: &Call, name: &str) -> Result<Option<Login>, Fault> {
    let (logins, operator) = (&call.state.logins, call.operator());
    logins.admit(call.source, wall_ms())?;
    // An attempt that the node could not judge is no failure.
    let prepare = async {
        if !call.state.has_first_login().await {
            return Err(Fault::unavailable("the first operator is not stored yet: try again, or see `keepstone status`"));
        }
        operator.check_store_secret(now() + ANSWER_WAIT).await.map_err(unchecked)?;
        let directory = operator.control().directory(now() + ANSWER_WAIT).await.map_err(unchecked)?;
        directory.trusted().map_err(unchecked)?;
        Ok((directory.get::<OperatorLogin>(name), logins.turn().await?))
    };
    let (row, turn) = prepare.await.inspect_err(|_| logins.forgive(call.source))?;
    logins.admit_name(name, call.source, wall_ms())?;
    let hash = row.as_ref().map_or_else(PasswordHash::of_nobody, |row| row.password.clone());
    let (keys, password) = (operator.secret_keys().clone(), call.text("password").to_owned());
    let check = move || {
        // The work goes on if the client leaves, so it keeps the turn.
        let _turn = turn;
        hash.fits(&keys, &password)
    };
    let fits = runtime::task::compute(check).await;
    let Some(row) = row.filter(|_| fits) else { return Ok(None) };
    logins.forgive(call.source);
    logins.forgive_name(name, call.source);
    Ok(Some(Login { name: name.to_owned(), scope: row.scope, voucher: row.voucher(name), subject: None }))
}
