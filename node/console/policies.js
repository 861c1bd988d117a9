// Stored policies and roles. Always holds: creating one refuses a name that is listed, although the API would replace it.

import { call, isAdmin, listAll, path } from "./api.js";
import { accountChoice, policyChoice } from "./choices.js";
import { ask, openDialog } from "./dialogs.js";
import { actions, directory, policyBadges, removeButton } from "./directory.js";
import { div, element, small } from "./dom.js";
import { redraw } from "./route.js";
import { addButton, button, editor, field, input, nameInput, notice } from "./widgets.js";

/** @param {object} statement */
const template = (statement) => JSON.stringify({ Version: "2012-10-17", Statement: [{ Effect: "Allow", ...statement }] }, null, 2);

export function policies() {
  const effect = "Its document is deleted, and users without a key lose it. A policy of a role, or of a user with a key, is not removed.";
  return directory({
    route: "policies",
    advice: "Write one where `read-only`, `read-write`, `full` and `bucket:NAME:read-write` do not fit.",
    create: addButton("Create policy", () => editPolicy("")),
    titles: ["Policy", ""],
    row: ({ name }) => [
      button(name, () => editPolicy(name), "name"),
      actions(removeButton(`policy ${name}`, effect, () => path`policies/${name}`)),
    ],
  });
}

/** @param {string} stored Its name; empty for a new one. */
async function editPolicy(stored) {
  const source = stored
    ? (await call("GET", path`policies/${stored}`)).document
    : template({ Action: "s3:GetObject", Resource: "arn:aws:s3:::BUCKET/*" });
  if (!isAdmin()) return void openDialog(stored, element("pre", {}, source));
  const [name, text] = [nameInput(stored), editor(source)];
  async function submit() {
    if (!stored && (await listAll("policies")).some((other) => other.name === name.value))
      throw new Error("A policy has this name. Choose another.");
    if (text.value.includes(":::BUCKET/")) throw new Error("Put a bucket's name in the place of `BUCKET`.");
    await call("PUT", path`policies/${name.value}`, { document: text.value });
  }
  const content = [
    !stored && field("Name", name),
    field("Document", text, "AWS's JSON. It applies to every user and role that has the policy."),
  ];
  ask({ title: stored || "Create policy", content, verb: "Save", submit, done: redraw });
}

export function roles() {
  return directory({
    route: "roles",
    advice: "A role gives temporary credentials to the callers that it trusts.",
    create: addButton("Create role", () => editRole()),
    titles: ["Role", "Account", "Policies", ""],
    row: (role, account) => [
      div(
        "tight",
        div(
          "row",
          button(role.name, () => editRole(role), "name"),
          small(role.arn),
        ),
        role.warning && notice("warn", role.warning),
      ),
      account,
      policyBadges(role.policies),
      actions(
        removeButton(
          `role ${role.name}`,
          "Its trust policy is deleted, and all its sessions end.",
          () => path`accounts/${role.account}/roles/${role.name}`,
        ),
      ),
    ],
  });
}

/** @param {import("./answers.js").Role} [role] */
async function editRole(role) {
  if (!isAdmin()) return void openDialog(role?.name, element("pre", {}, role?.trust));
  const account = await accountChoice(role?.account);
  const policies = await policyChoice(account, role?.policies);
  const name = nameInput(role?.name);
  const trust = editor(role?.trust ?? template({ Principal: { AWS: "arn:aws:iam::NUMBER:user/NAME" }, Action: "sts:AssumeRole" }), 12);
  const seconds = input({ type: "number", required: true, min: "900", max: "43200", value: `${role?.duration_s_max ?? 3600}` });
  async function submit() {
    const stored = (await listAll("roles")).find((other) => other.name === name.value && other.account === account.value);
    if (stored && !role) throw new Error("A role of the account has this name. Choose another.");
    // Saving replaces the whole role, and would give back what was taken from it meanwhile.
    if (role && JSON.stringify([stored?.policies, stored?.trust]) !== JSON.stringify([role.policies, role.trust]))
      throw new Error("The role has changed meanwhile. Nothing was done. Reload the page, and try again.");
    const body = { trust: trust.value, policies: await policies.chosen(), duration_s_max: Number(seconds.value) };
    await call("PUT", path`accounts/${account.value}/roles/${name.value}`, body);
  }
  const identity = role ? [] : [field("Name", name), field("Account", account)];
  const content = [...identity, policies, field("Trust policy", trust), field("Longest session in seconds", seconds)];
  ask({ title: role?.name ?? "Create role", content, verb: "Save", submit, done: redraw });
}
