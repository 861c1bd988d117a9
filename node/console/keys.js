// Access keys. Always holds: a secret key is shown once, and leaves the page with its dialog.

/** @import { Identity, User } from "./answers.js" */
import { call, listAll, login, path } from "./api.js";
import { auditButton } from "./audit.js";
import { accountChoice, policyChoice } from "./choices.js";
import { clientSettings } from "./client_settings.js";
import { ask, copyable, openDialog } from "./dialogs.js";
import { actions, directory, policyBadges, removeButton } from "./directory.js";
import { div, element, fill, literal, paragraph, small } from "./dom.js";
import { expiryChoice, expiryLabel } from "./expiry.js";
import { date } from "./format.js";
import { redraw } from "./route.js";
import { addButton, badge, button, checkbox, facts, field, input, nameInput, notice } from "./widgets.js";

const NO_RIGHTS = "Its user has no policy yet. Give it one under Users.";
/** For a dialog that makes a key, if its answer is lost. */
export const KEY_UNSEEN = "If Access lists a new key, remove it: its secret key cannot be shown again.";
/** The IAM API refuses a further one. The admin API does not. */
const KEYS_PER_USER_MAX = 2;

/** A user may be named `root`, and must not pass for the account's root. @param {string | null | undefined} user */
export const ownerName = (user) => (user?.toLowerCase() === "root" ? `user ${user}` : (user ?? "root"));

/** Returns the name, or throws if a new user should not have it. @param {string} name */
export function newUserName(name) {
  if (name.toLowerCase() === "root") throw new Error("A user of this name would be taken for the account's root. Choose another name.");
  return name;
}

export function keys() {
  const list = directory({
    route: "identities",
    advice: "Give each application a key of its own.",
    create: addButton("Create key", createKey),
    titles: ["Access key", "Owner", "Policies", "Last used", ""],
    terms: (key, account) =>
      `${account} / ${ownerName(key.user)} ${key.enabled ? "" : "Disabled"} ${expiryLabel(key.expires_ms)?.textContent ?? ""}`,
    row: (key, account) => [
      div(
        "tight",
        div("row", element("code", {}, key.access_key), !key.enabled && badge("bad", "Disabled"), expiryLabel(key.expires_ms)),
        div("", literal([key.name, key.description].filter(Boolean).join(": "))),
        small(creation(key.created_ms)),
      ),
      `${account} / ${ownerName(key.user)}`,
      keyRights(key),
      lastUse(key),
      keyActions(key),
    ],
  });
  return div("stack", list, small("Each node also accepts the root key, which is not listed here."));
}

/** @param {number} ms 0 for a key from the cluster's first seconds. */
export const creation = (ms) => (ms ? `Created ${date(ms)}` : "Created with the cluster");

/** @param {Identity} key */
function keyRights({ user, policies, service_account }) {
  const isLimited = service_account === "limited";
  const ofOwner = user ? policyBadges(policies) : !isLimited && badge("warn", "Whole account");
  if (!service_account) return ofOwner;
  return div("tight", ofOwner, small(isLimited ? "Service account, limited by a policy of its own" : "Service account"));
}

/** @param {Identity} key */
function lastUse({ last_used_ms, last_use_known }) {
  if (last_used_ms) return `Used ${date(last_used_ms)}${last_use_known ? "" : " or later"}`;
  return small(last_use_known ? "No use recorded" : "Last use unknown");
}

/** @param {HTMLInputElement} box */
export const descriptionField = (box) => field("Description", box, "Optional. Which application or person uses the key.");

/** @param {string} accessKey @param {string} present @param {(text: string) => Promise<unknown>} save */
export function describeButton(accessKey, present, save) {
  function describe() {
    const box = input({ value: present });
    ask({ title: `Describe key ${accessKey}`, content: descriptionField(box), verb: "Save", submit: () => save(box.value), done: redraw });
  }
  return button("Describe", describe, "quiet");
}

/** @param {Identity} key */
function keyActions({ access_key, enabled, description }) {
  const route = path`identities/${access_key}`;
  /** @param {string} verb @param {string} effect @param {() => ReturnType<typeof call>} submit @param {typeof showSecret} done */
  const asking = (verb, effect, submit, done, more = {}) =>
    button(
      verb,
      () => ask({ title: `${verb} key ${access_key}?`, content: paragraph(effect), verb, danger: true, submit, done, ...more }),
      "quiet",
    );
  const toggle = () => call("PATCH", route, { enabled: !enabled });
  return actions(
    auditButton(`key ${access_key}`, { access_key }, "quiet"),
    describeButton(access_key, description, (text) => call("PUT", `${route}/description`, { description: text })),
    enabled
      ? asking("Disable", "Its requests are refused until you enable it again.", toggle, redraw)
      : button("Enable", () => toggle().then(redraw), "quiet"),
    asking(
      "Rotate",
      "You get a new secret key. The old one stops working, with its shared links.",
      () => call("POST", `${route}/rotate`),
      showSecret,
      { ifLost: "The old secret key may have stopped working. Rotate again to get a new one." },
    ),
    removeButton(`key ${access_key}`, "It stops working permanently, with its sessions and shared links. Objects stay.", () => route),
  );
}

export async function createKey() {
  const account = await accountChoice();
  const policies = await policyChoice(account, undefined, "");
  const [description, user, root] = [input(), nameInput(), input()];
  const expiry = expiryChoice();
  const userFields = [field("User", user, "A new user. For an existing one, choose “Add key” under Users."), policies];
  const rights = div("stack", userFields);
  root.onchange = () => fill(rights, !root.checked && userFields);
  async function owner() {
    if (root.checked) return { root: true };
    // The API would give the key to that user, with all that buckets grant it, and replace its policies if it has no key.
    if (await findUser(account.value, user.value))
      throw new Error("The account already has a user of this name. Choose another name, or “Add key” under Users.");
    return { user: newUserName(user.value), policies: await policies.chosen() };
  }
  ask({
    title: "Create key",
    content: [
      field("Account", account),
      checkbox("Root key: may do everything in the account", root),
      rights,
      descriptionField(description),
      field("Expires", expiry, "A key with rights on IAM, such as a root key, can remove its own expiry."),
    ],
    verb: "Create",
    ifLost: KEY_UNSEEN,
    submit: async () =>
      call("POST", "identities", {
        description: description.value,
        account: account.value,
        expires_s: expiry.seconds(),
        ...(await owner()),
      }),
    done: (pair) => showSecret(pair, !root.checked && policies.isEmpty() && notice("warn", NO_RIGHTS)),
  });
}

/** @param {string} account @param {string} name */
export const findUser = async (account, name) => (await listAll("users")).find((user) => user.account === account && user.name === name);

/** @param {User} user */
export function addKey({ account, name }) {
  const [expiry, description] = [expiryChoice(), input()];
  async function submit() {
    const user = await findUser(account, name);
    if (!user) throw new Error(`The user ${name} no longer exists.`);
    if (user.keys.length >= KEYS_PER_USER_MAX) throw new Error("A user has at most two keys, expired ones included. Remove one first.");
    // The policies are named, because a user that is removed meanwhile would otherwise come back with `full`.
    // A user without a key gets them, so those on the screen could give back rights that were taken away since.
    const { policies } = user;
    return call("POST", "identities", { account, user: name, policies, description: description.value, expires_s: expiry.seconds() });
  }
  const content = [paragraph("The key has all the rights of its user."), field("Expires", expiry), descriptionField(description)];
  ask({ title: `Add a key for ${name}`, content, verb: "Create", ifLost: KEY_UNSEEN, submit, done: showSecret });
}

/** @param {{access_key: string, secret_key: string}} pair @param {import("./dom.js").Content} [warning] */
export function showSecret({ access_key, secret_key }, warning) {
  const dialog = openDialog("Save the secret key", [
    notice("warn", "It is shown only this once."),
    warning && div("", warning),
    copyable("Access key", access_key),
    copyable("Secret key", secret_key),
    facts({ "S3 endpoint": login.session?.s3_url, Region: login.session?.region }),
    clientSettings({ access_key, secret_key }),
  ]);
  dialog.addEventListener("close", redraw);
}
