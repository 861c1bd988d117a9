// Accounts and their users.

import { call, path } from "./api.js";
import { policyChoice } from "./choices.js";
import { ask } from "./dialogs.js";
import { actions, directory, policyBadges, removeButton } from "./directory.js";
import { div, element, small } from "./dom.js";
import { count } from "./format.js";
import { addKey, createKey, findUser } from "./keys.js";
import { bytesUsed, editQuota, objectsUsed, USAGE_NOTE } from "./quota.js";
import { redraw } from "./route.js";
import { addButton, button, field, figure, nameInput } from "./widgets.js";

export function accounts() {
  const effect = "Its users and quota go with it. An account that has buckets, keys or roles is not removed.";
  const list = directory({
    route: "accounts",
    advice: "An account owns buckets and users.",
    create: addButton("Create account", createAccount),
    titles: ["Account", "Size", "Objects", "Keys", ""],
    row: (one) => [
      div("row", element("strong", {}, one.name), small(one.account)),
      bytesUsed(one),
      objectsUsed(one),
      figure(count(one.keys, "key")),
      actions(
        button("Set quota", () => editQuota(one, path`accounts/${one.account}/quota`), "quiet"),
        removeButton(`account ${one.name}`, effect, () => path`accounts/${one.account}`),
      ),
    ],
  });
  return div("stack", list, small(USAGE_NOTE));
}

function createAccount() {
  const name = nameInput();
  const content = field("Name", name, "An account owns buckets and users. Other accounts reach them only by a grant.");
  ask({ title: "Create account", content, verb: "Create", submit: () => call("POST", "accounts", { name: name.value }), done: redraw });
}

export function users() {
  const effect = "It loses its policies, and what buckets grant it. A user that has a key is not removed.";
  return directory({
    route: "users",
    advice: "A user is created with its first key.",
    create: addButton("Create user", createKey),
    titles: ["User", "Account", "Policies", "Keys", ""],
    row: (user, account) => [
      element("strong", {}, user.name),
      account,
      policyBadges(user.policies),
      figure(count(user.keys.length, "key")),
      actions(
        button("Policies", () => editPolicies(user), "quiet"),
        button("Add key", () => addKey(user), "quiet"),
        removeButton(`user ${user.name}`, effect, () => path`accounts/${user.account}/users/${user.name}`),
      ),
    ],
  });
}

/** @param {import("./answers.js").User} user */
async function editPolicies({ account, name, policies }) {
  const choice = await policyChoice(account, policies);
  const route = (/** @type {string} */ policy) => path`accounts/${account}/users/${name}/policies/${policy}`;
  async function submit() {
    const chosen = await choice.chosen();
    const added = chosen.filter((policy) => !policies.includes(policy));
    // A policy that was attached meanwhile would stay unseen.
    if (JSON.stringify((await findUser(account, name))?.policies) !== JSON.stringify(policies))
      throw new Error("The user's policies have changed meanwhile. Nothing was done. Reload the page, and try again.");
    // A mistyped name changes nothing. Attaching comes first, so that a Deny is never gone before its successor holds.
    for (const policy of added) await call("GET", path`policies/${policy}`);
    for (const policy of added) await call("PUT", route(policy));
    for (const policy of policies.filter((policy) => !chosen.includes(policy))) await call("DELETE", route(policy));
  }
  ask({ title: `Policies of ${name}`, content: choice, verb: "Save", submit, done: redraw });
}
