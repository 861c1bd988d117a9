// A tenant's view of its account's users and their keys. Every action is offered; a refusal shows the IAM API's reason.

/** @import { Content } from "./dom.js" */
import { get, login, Refusal, tolerate } from "./api.js";
import { ask } from "./dialogs.js";
import { policyBadges } from "./directory.js";
import { div, element, literal, paragraph, small } from "./dom.js";
import { AT_ONCE, expiryChoice, expiryLabel, nearestSpan } from "./expiry.js";
import { date, reason } from "./format.js";
import * as iam from "./iam.js";
import { creation, describeButton, descriptionField, KEY_UNSEEN, newUserName, showSecret } from "./keys.js";
import { paged } from "./loading.js";
import { redraw } from "./route.js";
import { changeRights } from "./user_rights.js";
import { addButton, badge, button, empty, field, iconButton, input, nameInput, notice, prose, select } from "./widgets.js";
import * as xml from "./xml.js";

/** @typedef {{user: string, id: string, isActive: boolean, created: string, expiration: string, description: string}} Key */

/** Each user takes four more calls, and each key one. */
const PAGE_USERS = 10;
const ADVICE = "The account's root or an operator can grant this, for example with the policy `iam-admin`.";

export function accountKeys() {
  const listing = paged(async (marker) => {
    const page = await iam.page("ListUsers", { MaxItems: `${PAGE_USERS}`, Marker: marker || undefined }).catch(denial);
    if (page instanceof Refusal) {
      const own = login.session?.user;
      return { content: [notice("warn", paragraph(page.message), paragraph(prose(ADVICE))), own && (await userCard(own))] };
    }
    const cards = await Promise.all(page.members.map((member) => userCard(xml.text(member, "UserName"))));
    return {
      content: cards.length ? cards : empty("key", "No users", "Give each application a user and key of its own."),
      next: page.next,
    };
  });
  return [div("spread", element("h2", {}, "Users and keys"), addButton("Create user", createUser)), listing];
}

/** For `catch`: gives a denial as a value. @param {unknown} error */
function denial(error) {
  if (error instanceof Refusal && error.status === 403) return error;
  throw error;
}

/** Null if the user was removed meanwhile. @param {string} user */
async function userCard(user) {
  const found = await Promise.all([iam.ofUser("ListAccessKeys", user).catch(denial), iam.rightsOf(user).catch(denial)]).catch(
    tolerate(404),
  );
  if (!found) return null;
  const [keys, rights] = found;
  const policies =
    !(rights instanceof Refusal) &&
    policyBadges([...rights.attached.map(({ name }) => name), ...rights.inline, ...rights.groups.map((name) => `group ${name}`)]);
  const rows = keys instanceof Refusal ? [small(keys.message)] : keys.map((member) => keyRow(readKey(user, member)));
  const remove = rows.length === 0 && iconButton("remove", "Remove user", () => removeUser(user));
  const add = button("Add key", () => addKey(user));
  const change = button("Change rights", () => changeRights(user));
  const head = div("spread", div("row", element("h3", {}, user), policies), div("row", change, add, remove));
  return element("section", { className: "card stack", ariaLabel: user }, head, rows.length ? rows : small("No key"));
}

/** @param {string} user @param {Element} member @returns {Key} */
function readKey(user, member) {
  const isActive = xml.text(member, "Status") === "Active";
  return {
    user,
    id: xml.text(member, "AccessKeyId"),
    isActive,
    created: xml.text(member, "CreateDate"),
    expiration: xml.text(member, "Expiration"),
    description: xml.text(member, "Description"),
  };
}

/** @param {Key} key */
const isOwn = (key) => key.id === login.session?.name;

/** @param {Key} key @param {iam.Parameters} change */
const update = (key, change) => iam.call("UpdateAccessKey", { UserName: key.user, AccessKeyId: key.id, ...change });

/** @param {Key} key */
const remove = (key) => iam.call("DeleteAccessKey", { UserName: key.user, AccessKeyId: key.id });

/** It is filled in later, because the answer waits for every node. @param {Key} key */
function lastUse(key) {
  const label = small("");
  iam
    .call("GetAccessKeyLastUsed", { AccessKeyId: key.id })
    .then((answer) => xml.text(answer, "LastUsedDate"))
    .then((time) => label.append(time ? `Last used ${date(time)}` : "No use recorded"))
    .catch(() => label.append("Last use unknown"));
  return label;
}

/** @param {Key} key */
function keyRow(key) {
  const state = [isOwn(key) && badge("accent", "Signed in"), !key.isActive && badge("bad", "Disabled"), expiryLabel(key.expiration)];
  /** @param {string} verb @param {string} effect @param {() => Promise<unknown>} submit */
  function confirm(verb, effect, submit) {
    const content = [paragraph(effect), isOwn(key) && notice("warn", "You are signed in with this key, and will be signed out.")];
    ask({ title: `${verb} key ${key.id}?`, content, verb, danger: true, submit, done: redraw });
  }
  const disable = () =>
    confirm("Disable", "Its requests are refused until you enable it again.", () => update(key, { Status: "Inactive" }));
  const end = () => confirm("Remove", "It stops working permanently, with its sessions and shared links. Objects stay.", () => remove(key));
  const actions = [
    describeButton(key.id, key.description, (text) => update(key, { Description: text })),
    key.isActive && button("Rotate", () => rotate(key), "quiet"),
    button("Expiry", () => setExpiry(key), "quiet"),
    key.isActive ? button("Disable", disable, "quiet") : button("Enable", () => update(key, { Status: "Active" }).then(redraw), "quiet"),
    iconButton("remove", "Remove", end),
  ];
  const history = div("row", small(creation(Date.parse(key.created))), lastUse(key));
  const named = div("tight", div("row", element("code", {}, key.id), state, literal(key.description)), history);
  return element("div", { className: "spread", role: "group", ariaLabel: key.id }, named, div("actions", actions));
}

function createUser() {
  const [name, expiry] = [nameInput(), expiryChoice()];
  const description = input();
  const rights = select([
    ["", "None yet"],
    ["read-only", "Read all buckets"],
    ["read-write", "Read and write all buckets"],
  ]);
  ask({
    title: "Create user",
    content: [
      field("Name", name, "Up to 64 letters, digits and characters of `+=,.@_-`."),
      field("Rights", rights, "For a single bucket, open it and choose “A key for this bucket”."),
      field("Key expires", expiry),
      descriptionField(description),
    ],
    verb: "Create",
    ifLost: KEY_UNSEEN,
    submit: async () => iam.createUserWithKey(newUserName(name.value), rights.value, expiry.moment(), description.value),
    done: showSecret,
  });
}

/** @param {string} user */
function removeUser(user) {
  const content = paragraph("It loses its policies and groups. A later user of this name starts with none.");
  ask({ title: `Remove user ${user}?`, content, verb: "Remove", danger: true, submit: () => iam.removeUser(user), done: redraw });
}

/** @param {string} user */
function addKey(user) {
  const expiry = expiryChoice();
  const description = input();
  const content = [paragraph("The key has all the rights of its user."), field("Expires", expiry), descriptionField(description)];
  const submit = () => iam.createKey(user, expiry.moment(), description.value);
  ask({ title: `Add a key for ${user}`, content, verb: "Create", ifLost: KEY_UNSEEN, submit, done: showSecret });
}

/** @param {Key} key */
function setExpiry(key) {
  const expiry = expiryChoice(undefined, "720");
  const now = paragraph(key.expiration ? `Its expiry is ${date(key.expiration)}.` : "It has no expiry.");
  const content = [now, field("Expires", expiry, "Its sessions and shared links end with it. A later expiry makes it work again.")];
  ask({
    title: `Expiry of key ${key.id}`,
    content,
    verb: "Save",
    submit: () => update(key, { Expiration: expiry.moment() }),
    done: redraw,
  });
}

/** The other keys of its user that have expired by the node's clock. @param {Key} key */
async function expiredBeside({ user, id }) {
  const [{ now_ms }, members] = await Promise.all([get("session"), iam.ofUser("ListAccessKeys", user)]);
  return members.map((member) => readKey(user, member)).filter((other) => other.id !== id && Date.parse(other.expiration) <= now_ms);
}

/** The new key is shown even if the old one cannot be ended: its secret would be lost otherwise. @param {Key} key */
async function rotate(key) {
  const expired = (await expiredBeside(key)).map(({ id }) => id);
  const lifetime = key.expiration && nearestSpan(Date.parse(key.expiration) - Date.parse(key.created));
  // The end of this session would take the new secret key off the screen.
  const [grace, expiry] = [expiryChoice(isOwn(key) ? [] : [AT_ONCE], "24"), expiryChoice(undefined, lifetime)];
  async function endOld() {
    if (grace.value === AT_ONCE[0]) return remove(key);
    const endsSooner = Date.parse(key.expiration) <= Date.parse(grace.moment());
    return endsSooner || update(key, { Expiration: grace.moment() });
  }
  async function submit() {
    // One may have been prolonged while the dialog was open.
    for (const other of await expiredBeside(key)) if (expired.includes(other.id)) await remove(other);
    const pair = await iam.createKey(key.user, expiry.moment(), key.description);
    /** @type {Content} */
    const warning = await endOld().then(
      () => null,
      (error) => notice("bad", paragraph(`The old key ${key.id} may still work. ${reason(error)}`)),
    );
    return { pair, warning };
  }
  ask({
    title: `Rotate key ${key.id}?`,
    content: [
      paragraph(`${key.user} gets a new key with the same rights.`),
      ...expired.map((id) => notice("warn", `The expired key ${id} is removed first, because a user has at most two keys.`)),
      field("Old key stops", grace, "Leave time to give its applications the new key. End a leaked key at once."),
      field("New key expires", expiry),
    ],
    verb: "Rotate",
    ifLost: `The old key still works. ${KEY_UNSEEN}`,
    submit,
    done: ({ pair, warning }) => showSecret(pair, warning),
  });
}
