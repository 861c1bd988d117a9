//! Compares a plan with the limits of a store, so that a run that cannot succeed fails before its first change, and a dry run fails too.

use super::Plan;
use crate::cli::commands::getting_started::apply::step::Step;
use control::Row;
use control::directory::accounts::{Account, KeyOwner, StoredPolicy, User};
use keys::event_target::Target;

impl Plan<'_> {
    /// Adds a conflict for each kind of thing of which the store would have too many.
    pub(super) fn check_limits(&mut self) {
        let directory = &self.directory;
        let count = |is_counted: &dyn Fn(&Step<'_>) -> bool| self.steps.iter().filter(|(_, step)| is_counted(step)).count();
        let accounts = count(&|step| matches!(step, Step::CreateAccount(_)));
        let policies = count(&|step| matches!(step, Step::PutPolicy(policy) if directory.get::<StoredPolicy>(&policy.name).is_none()));
        let users = count(&|step| matches!(step, Step::CreateUser(_)));
        let keys = count(&|step| matches!(step, Step::CreateKey(key) if !self.identities.contains_key(&key.access_key)));
        let is_new = |declared| self.stored_webhook(declared).is_ok_and(|stored| stored.is_none());
        let webhooks = self.steps.iter().filter(|(_, step)| matches!(step, Step::PutWebhook(declared) if is_new(*declared))).count();
        self.check_limit::<Account>("accounts", accounts);
        self.check_limit::<StoredPolicy>("policies", policies);
        self.check_limit::<User>("users", users);
        self.check_limit::<KeyOwner>("access keys", keys);
        self.check_limit::<Target>("webhooks", webhooks);
    }

    fn check_limit<R: Row>(&mut self, things: &str, added: usize) {
        let limit = R::ROWS_MAX;
        let present = self.directory.all::<R>().len();
        if added > 0 && present + added > limit {
            self.conflicts.push(format!(
                "a store can have {limit} {things}, and this would add {added} to its {present}: declare fewer, or remove some first"
            ));
        }
    }
}
