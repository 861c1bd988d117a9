// The Copies screen: the metadata copy, metadata backups, replication links and remotes.

import { call, get, isAdmin, listAll, path } from "./api.js";
import { ask } from "./dialogs.js";
import { div, literal, paragraph, small } from "./dom.js";
import { capitalized, count, date, duration, number, size } from "./format.js";
import { loaded, polled } from "./loading.js";
import { redraw } from "./route.js";
/** @import { Backup, Backups, Link, Status } from "./answers.js" */
import { storeFlagNote } from "./verdict.js";
import { badge, button, card, facts, figure, heading, notice, prose, table } from "./widgets.js";

export const LINK_TITLES = ["Bucket", "Remote", "State", "Pending", "Lag"];

export function copies() {
  return [
    heading("Copies"),
    card("Metadata copy", polled(metadataCopy)),
    card(
      "Metadata backups",
      polled(async () => backups(await get("backups"))),
    ),
    card(
      "Replication links",
      polled(async () => links(await listAll("replication"))),
    ),
    card("Remotes", loaded(remotes)),
    storeFlagNote(),
  ];
}

/** The state of the metadata copy, and when the next is due. @param {Status} status */
export function copyState({ summary, metadata_copies: [newest] }) {
  const state = summary.metadata_copy ?? "none known";
  if (!newest || state.startsWith("turned off")) return `${state}.`;
  const left = newest.every_s - newest.age_s;
  return `${state}. The next is due ${left > 0 ? `in ${duration(left)}` : "now"}.`;
}

async function metadataCopy() {
  const status = await get("status");
  const advice =
    "The store copies its names and settings to its data drives, and `keepstone recover` restores from there. " +
    "It renews the copy after about a minute for each MiB of its size, and usually at least hourly. " +
    "`keepstone backup copy` renews the copy now. Unlike a backup, it is lost with those drives.";
  return [paragraph(prose(capitalized(copyState(status)))), small(prose(advice))];
}

/** @param {Backups} list */
function backups({ backups, age_s, held_bytes, remote, every_s, keep, failure }) {
  const advice =
    "A backup has the names and settings, but not the bytes of larger objects. Take one with `keepstone backup create FOLDER`, " +
    "or regularly with `keepstone backup schedule`. `keepstone backup release` frees held space.";
  const known = facts({
    "Last backup": typeof age_s === "number" ? `${duration(age_s)} old` : "None",
    Schedule: remote ? `To ${remote}, every ${duration(every_s ?? 0)}, keeping ${keep}` : "None",
    "Held space": size(held_bytes),
  });
  return [
    failure && notice("bad", paragraph(prose(`The last scheduled backup failed: ${failure}`))),
    known,
    backups.length > 0 && table(["Backup", "State", "Destination", "Size", "Hold"], backups.toReversed().map(backupRow)),
    small(prose(advice)),
  ];
}

/** @param {Backup} backup */
function backupRow({ id, state, failure, destination, bytes, held_bytes, held_until_ms }) {
  const tone = state === "completed" ? "good" : state === "failed" ? "bad" : "warn";
  return [
    figure(id),
    div("row", badge(tone, capitalized(state)), failure && small(failure)),
    literal(destination ?? "Unknown"),
    typeof bytes === "number" && figure(size(bytes)),
    held_until_ms ? `${size(held_bytes)} until ${date(held_until_ms)}` : "Ended",
  ];
}

/** @param {Link[]} all */
function links(all) {
  if (all.length === 0) return paragraph("No bucket is replicated. Add a rule under a bucket's Settings.");
  const rows = all.map((link) => {
    const problem = link.problem && small(prose(capitalized(link.problem)));
    return [
      ...linkRow(link).map((cell, place) => (place === 2 ? div("row", cell, problem) : cell)),
      isAdmin() && div("actions", pausing(link)),
    ];
  });
  const hasFailures = all.some((link) => link.failed_versions);
  return [table([...LINK_TITLES, ""], rows), hasFailures && small(prose("`keepstone replication failed` lists the versions that failed."))];
}

/** @param {Link} link */
function pausing({ bucket, remote, paused }) {
  const verb = paused ? "Resume" : "Pause";
  const effect = paused
    ? "Pending versions are sent. If clients have written to the remote meanwhile, these may hide their newer ones."
    : "New versions wait here, and the remote falls behind until you resume.";
  const submit = () => call("PATCH", path`replication/${bucket}/${remote}`, { paused: !paused });
  return button(
    verb,
    () => ask({ title: `${verb} ${bucket} to ${remote}?`, content: paragraph(effect), verb, submit, done: redraw }),
    "quiet",
  );
}

/** @param {Link} link */
export function linkRow(link) {
  const figures = [`${count(link.pending_versions, "version")}, ${size(link.pending_bytes)}`, link.lag_s ? duration(link.lag_s) : "None"];
  return [link.bucket, link.remote, linkState(link), ...figures.map((text) => figure(link.all_counted ? text : "Unknown"))];
}

/** @param {Link} link */
function linkState(link) {
  if (!link.all_counted) return badge("warn", "Unknown");
  if (link.failed_versions) return badge("bad", `${number(link.failed_versions)} failed`);
  if (link.differing_keys) return badge("bad", "Differs");
  if (link.paused || link.problem) return badge("warn", link.paused ? "Paused" : "Retrying");
  if (link.disabled) return badge("warn", "Disabled");
  if (link.backfilling) return badge("warn", "Backfilling");
  return badge("good", link.pending_versions ? "Sending" : "Up to date");
}

async function remotes() {
  const rows = (await listAll("remotes")).map(({ name, owner, url, buckets }) => [name, literal(url), owner, buckets.join(", ")]);
  return [
    rows.length > 0 && table(["Name", "Address", "Owner", "Used by"], rows),
    small(prose("A remote is a bucket in another store. It lets objects leave the cluster, so only `keepstone remote add` adds one.")),
  ];
}
