// Access keys. Always holds: a secret key is shown once, and leaves the page with its dialog.

/** @import { Identity, User } from "./answers.js" */
import { call, login, path } from "./api.js";
import { accountChoice, policyChoice } from "./choices.js";
import { ask, copyable, openDialog } from "./dialogs.js";
import { actions, directory, policyBadges, removeButton } from "./directory.js";
import { div, element, fill, literal, paragraph, small } from "./dom.js";
import { expiryLabel } from "./expiry.js";
import { redraw } from "./route.js";
import { addButton, badge, button, checkbox, facts, field, input, notice } from "./widgets.js";

export function keys() {
  return directory({
    route: "identities",
    advice: "Give each application a key of its own. The key in a node's credentials file is not listed.",
    create: addButton("Create key", createKey),
    titles: ["Access key", "Owner", "Policies", ""],
    row: (key, account) => [
      div(
        "row",
        element("code", {}, key.access_key),
        !key.enabled && badge("bad", "Disabled"),
        expiryLabel(key.expires_ms),
        small(literal(key.name)),
      ),
      `${account} / ${key.user ?? "root"}`,
      key.user ? policyBadges(key.policies) : badge("warn", "Whole account"),
      keyActions(key),
    ],
  });
}

/** @param {Identity} key */
function keyActions({ access_key, enabled }) {
  const route = path`identities/${access_key}`;
  /** @param {string} verb @param {string} effect @param {() => ReturnType<typeof call>} submit @param {typeof showSecret} done */
  const asking = (verb, effect, submit, done) =>
    button(verb, () => ask({ title: `${verb} key ${access_key}?`, content: paragraph(effect), verb, danger: true, submit, done }), "quiet");
  const toggle = () => call("PATCH", route, { enabled: !enabled });
  return actions(
    enabled
      ? asking("Disable", "Its requests are refused until you enable it again.", toggle, redraw)
      : button("Enable", () => toggle().then(redraw), "quiet"),
    asking(
      "Rotate",
      "You get a new secret key. The old one stops working, with its shared links.",
      () => call("POST", `${route}/rotate`),
      showSecret,
    ),
    removeButton(`key ${access_key}`, "It stops working permanently, with its sessions and shared links. Objects stay.", () => route),
  );
}

export async function createKey() {
  const account = await accountChoice();
  const policies = await policyChoice(account);
  const [label, user, root] = [input(), input({ required: true }), input()];
  const userFields = [field("User", user, "A new user. For an existing one, choose “Add key” under Users."), policies];
  const rights = div("stack", userFields);
  root.onchange = () => fill(rights, !root.checked && userFields);
  const owner = async () => (root.checked ? { root: true } : { user: user.value, policies: await policies.chosen() });
  ask({
    title: "Create key",
    content: [
      field("Account", account),
      checkbox("Root key: may do everything in the account", root),
      rights,
      field("Label", label, "Optional."),
    ],
    verb: "Create",
    submit: async () => call("POST", "identities", { name: label.value || undefined, account: account.value, ...(await owner()) }),
    done: showSecret,
  });
}

/** It names the policies: a user that was removed meanwhile would otherwise come back with `full`. @param {User} user */
export const addKey = ({ account, name, policies }) => call("POST", "identities", { account, user: name, policies }).then(showSecret);

/** @param {{access_key: string, secret_key: string}} pair @param {import("./dom.js").Content} [warning] */
export function showSecret({ access_key, secret_key }, warning) {
  const dialog = openDialog("Save the secret key", [
    notice("warn", "It is shown only this once."),
    warning && div("", warning),
    copyable("Access key", access_key),
    copyable("Secret key", secret_key),
    facts({ "S3 endpoint": login.session?.s3_url, Region: login.session?.region }),
  ]);
  dialog.addEventListener("close", redraw);
}
