//! Plans what deletes or sends data by itself: lifecycles, links, notifications, and the schedule of backups.

use super::buckets::BucketPair;
use super::plan::{NO_ACCOUNT, Planner, RowWrite, Step, UNREADABLE};
use super::{Automation, ItemState};
use control::directory::backups::{BackupCatalog, BackupSchedule};
use control::{AccessPart, BucketAccess};
use gateway::takeover::{BucketChange, LinkRules};
use keys::event_target::Target;
use keys::remotes::{Remote, RemoteOptions};
use metadata::events::EventRules;
use node_local::plural::count;
use node_local::units::lasting;
use protocol::lifecycle::{Expiration, Rule, VARIES_ID};
use protocol::{Lifecycle, wire};
use std::time::Duration;

impl<'a> Planner<'a> {
    /// Lists as off all that enabling would concern, and plans no write.
    pub(super) fn list_automation(&mut self) {
        let (items, steps) = (self.items.len(), self.steps.len());
        [Automation::Lifecycles, Automation::Links, Automation::Notifications, Automation::Schedule]
            .into_iter()
            .for_each(|kind| self.plan_automation(kind));
        self.steps.truncate(steps);
        for item in self.items[items..].iter_mut().filter(|item| matches!(item.state, ItemState::Add | ItemState::Conflict)) {
            (item.state, item.reason) = (ItemState::Off, None);
        }
    }

    pub(super) fn plan_automation(&mut self, kind: Automation) {
        let saved = self.saved;
        match kind {
            Automation::Lifecycles => saved.buckets.keys().for_each(|name| self.plan_lifecycle(name)),
            Automation::Links => {
                let remotes = saved.directory.all::<Remote>();
                remotes
                    .iter()
                    .filter(|(row, _)| !row.starts_with(&Remote::backup_row_name("")))
                    .for_each(|(row, it)| self.plan_remote(row, it));
                saved.buckets.keys().for_each(|name| self.plan_links(name));
            }
            Automation::Notifications => {
                self.plan_targets();
                saved.buckets.keys().for_each(|name| self.plan_notifications(name));
            }
            Automation::Schedule => self.plan_schedule(),
        }
    }

    fn existing_pair(&self, name: &'a str) -> Result<BucketPair<'a>, String> {
        let pair = self.pair(name)?;
        if pair.here.is_some() { Ok(pair) } else { Err("this cluster lacks the bucket: first run the command without --enable".into()) }
    }

    /// The backup's rules join those that the bucket has here.
    fn plan_lifecycle(&mut self, name: &'a str) {
        let (saved, pair) = (&self.saved.buckets[name].lifecycle, self.existing_pair(name));
        let own = pair.as_ref().ok().and_then(|pair| pair.here).map(|here| &here.lifecycle).filter(|own| !own.rules.is_empty());
        let mut joined = own.cloned().unwrap_or(Lifecycle { day_ms: saved.day_ms, rules: Vec::new() });
        let mut added = Vec::new();
        for rule in &saved.rules {
            let what = format!("lifecycle rule {:?} of bucket {name}, which {}", rule.id, effect(rule));
            match (&pair, joined.rules.iter().find(|own| own.id == rule.id)) {
                (Err(why), _) => self.conflict(what, why),
                _ if joined.day_ms != saved.day_ms => self.conflict(what, "a day has another length here"),
                (_, Some(own)) if own == rule => self.same(what),
                (_, Some(_)) => self.conflict(what, "another rule has its id here"),
                (_, None) => {
                    joined.rules.push(rule.clone());
                    added.push(what);
                }
            }
        }
        let Some((pair, last)) = pair.ok().zip(added.pop()) else { return };
        if let Some(why) = joined.unsound() {
            return self.conflict(pair.what("lifecycle"), why);
        }
        self.items.extend(added.into_iter().map(|what| super::TakeoverItem { state: ItemState::Add, what, reason: None }));
        self.add(last, pair.step(BucketChange::Lifecycle(joined)));
    }

    /// The name here of an account's row, if that account exists already.
    fn existing_row(&self, saved: &str) -> Option<String> {
        self.translation.row(saved).filter(|name| name.get(..12).and_then(|number| self.here.directory.account_named(number)).is_some())
    }

    fn plan_targets(&mut self) {
        let keys = self.keys;
        for (row, target) in self.saved.directory.all::<Target>() {
            let what = format!("{}, which posts to {}", self.label("target", &row), target.host);
            let plain = |target: &Target| target.webhook(keys).ok().map(|webhook| wire::encode(&webhook));
            match (self.existing_row(&row), target.webhook(self.saved_keys).and_then(|webhook| Target::new(&webhook, keys))) {
                (Some(name), Ok(target)) => self.offer_row(what, (&row, name), target, |one, other| plain(one) == plain(other)),
                (name, _) => self.refuse_row::<Target>(what, &row, if name.is_some() { UNREADABLE } else { NO_ACCOUNT }),
            }
        }
    }

    fn plan_notifications(&mut self, name: &'a str) {
        let stored = |access: &BucketAccess| access.notification.clone().filter(|bytes| !bytes.is_empty());
        let Some(bytes) = stored(&self.saved.buckets[name].view.access) else { return };
        let what = format!("notifications of bucket {name}");
        match (self.existing_pair(name), self.event_rules(&bytes)) {
            (Err(why), _) => self.conflict(what, &why),
            (_, None) => self.conflict(what, "one of their webhooks is left out"),
            (Ok(pair), Some(rules)) => {
                let is_same = stored(&pair.access_here()).map(|own| own == rules);
                self.offer(what, is_same, pair.step(BucketChange::Access(AccessPart::Notification(Some(rules)))));
            }
        }
    }

    /// `None` if events could reach another target than they did.
    fn event_rules(&self, stored: &[u8]) -> Option<Vec<u8>> {
        let mut rules: EventRules = wire::decode(stored).ok()?;
        for rule in &mut rules.rules {
            let name = self.translation.row(&rule.target).filter(|_| !self.is_left_out::<Target>(&rule.target))?;
            if self.saved.directory.get::<Target>(&rule.target).is_none() && self.here.directory.get::<Target>(&name).is_some() {
                return None;
            }
            rule.target = name;
        }
        Some(wire::encode(&rules))
    }

    fn is_this_cluster(&self, remote: &Remote) -> bool {
        remote.peer.is_some_and(|(cluster, _)| cluster.to_be_bytes() == *self.here.directory.cluster())
    }

    fn plan_remote(&mut self, row: &str, saved: &Remote) {
        let (what, keys) = (format!("{} at {}/{}", self.label("remote", row), saved.host, saved.bucket), self.keys);
        if self.is_this_cluster(saved) {
            self.leave_out::<Remote>(row);
            return self.note(format!("{what} is this cluster, so nothing is sent to it"));
        }
        let name = if row.starts_with(&Remote::backup_row_name("")) { Some(row.to_owned()) } else { self.existing_row(row) };
        match (name, saved.endpoint(self.saved_keys)) {
            (Some(name), Ok(endpoint)) => {
                let mut remote = Remote::new(&endpoint, &saved.bucket, saved.kind, keys);
                (remote.peer, remote.bytes_per_second) = (saved.peer, saved.bytes_per_second);
                let plain = |it: &Remote| (it.endpoint(keys).ok(), it.bucket.clone(), it.kind, it.peer);
                let (here, options) = (self.here.directory.clone(), RemoteOptions::of(&self.saved.directory, row));
                let is_same =
                    here.get::<Remote>(&name).map(|own| plain(&own) == plain(&remote) && RemoteOptions::of(&here, &name) == options);
                let write = RowWrite::new(name.clone(), remote, None).and(move |edit| edit.put_unless_default(&here, &name, &options));
                if !self.offer(what, is_same, Step::Row(write)) {
                    self.leave_out::<Remote>(row);
                }
            }
            (name, _) => self.refuse_row::<Remote>(what, row, if name.is_some() { UNREADABLE } else { NO_ACCOUNT }),
        }
    }

    fn plan_links(&mut self, name: &'a str) {
        let (view, directory) = (&self.saved.buckets[name].view, &self.saved.directory);
        let is_elsewhere = |row: &str| directory.get::<Remote>(row).is_some_and(|remote| !self.is_this_cluster(&remote));
        let rows = view.access.replication.iter().flat_map(|replication| &replication.remotes);
        let rows: Vec<&String> = rows.filter(|row| is_elsewhere(row)).collect();
        let names: Vec<&str> = rows.iter().filter_map(|row| Some(row.split_once('/')?.1)).collect();
        let what = format!("replication of bucket {name} to {}", names.join(", "));
        match (LinkRules::of(&view.access, |remote| names.contains(&remote)), self.existing_pair(name)) {
            (Ok(None), _) => {}
            (Err(why), _) | (_, Err(why)) => self.conflict(what, &why),
            _ if rows.iter().any(|row| self.is_left_out::<Remote>(row)) => self.conflict(what, "one of its remotes is left out"),
            (Ok(Some(rules)), Ok(pair)) => {
                let is_same = LinkRules::of(&pair.access_here(), |_| true).transpose().map(|own| own.as_ref() == Ok(&rules));
                self.offer(what, is_same, pair.step(BucketChange::Links(rules)));
            }
        }
    }

    fn plan_schedule(&mut self) {
        let Some(saved) = BackupCatalog::of(&self.saved.directory).schedule else { return };
        let Some(remote) = self.saved.directory.get::<Remote>(&saved.remote) else { return };
        self.plan_remote(&saved.remote, &remote);
        let what = format!("schedule of a backup every {} to {}", lasting(Duration::from_millis(saved.every_ms)), saved.remote);
        if self.is_left_out::<Remote>(&saved.remote) {
            return self.conflict(what, "its remote is left out");
        }
        let is_same =
            BackupCatalog::of(&self.here.directory).schedule.map(|own| BackupSchedule { since_ms: saved.since_ms, ..own } == saved);
        self.offer(what, is_same, Step::Schedule(saved));
    }
}

/// What `rule` does, in short.
fn effect(rule: &Rule) -> String {
    if !rule.enabled {
        return if rule.id == VARIES_ID { "lets small objects be archived" } else { "is disabled" }.to_owned();
    }
    let days = |days: u32| count(days.into(), "day");
    let expiration = rule.expiration.as_ref().map(|expiration| match expiration {
        Expiration::Days(after) => format!("EXPIRES objects after {}", days(*after)),
        Expiration::At(ms) => format!("EXPIRES objects from {}", remote::format_time(*ms)),
        _ => "removes spent delete markers".to_owned(),
    });
    let actions = [
        expiration,
        rule.noncurrent.as_ref().map(|old| format!("EXPIRES old versions after {}", days(old.days))),
        rule.abort_days.map(|after| format!("aborts uploads after {}", days(after))),
        (!rule.transitions.is_empty()).then(|| "changes storage classes".to_owned()),
    ];
    let under = rule.filter.prefix.as_ref().filter(|prefix| !prefix.is_empty()).map(|prefix| format!(" under {prefix:?}"));
    Vec::from_iter(actions.into_iter().flatten()).join(", ") + &under.unwrap_or_default()
}
