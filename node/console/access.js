// The Access screen: its tabs for operators, and what a user sees of its own key and account.

import { accountKeys } from "./account_keys.js";
import { accounts, users } from "./accounts.js";
import { login } from "./api.js";
import { policyBadges } from "./directory.js";
import { div, element, small } from "./dom.js";
import { keys } from "./keys.js";
import { operators } from "./operators.js";
import { policies, roles } from "./policies.js";
import { policyTest } from "./policy_test.js";
import { accountUsage } from "./quota.js";
import { address, parameter } from "./route.js";
import { changePassword } from "./session.js";
import { tokens } from "./tokens.js";
import { button, card, facts, heading, prose, tab } from "./widgets.js";

const TABS = /** @type {const} */ ([
  { name: "keys", title: "Keys", draw: keys },
  { name: "users", title: "Users", draw: users },
  { name: "accounts", title: "Accounts", draw: accounts },
  { name: "roles", title: "Roles", draw: roles },
  { name: "policies", title: "Policies", draw: policies },
  { name: "operators", title: "Operators", draw: operators },
  { name: "tokens", title: "Tokens", draw: tokens },
  { name: "test", title: "Test", draw: policyTest },
]);

export function access() {
  if (login.session?.scope === "user")
    return [heading("Access"), div("columns", ownKey(login.session), accountUsage(login.session.account ?? "")), ...accountKeys()];
  const shown = TABS.find(({ name }) => name === parameter("tab")) ?? TABS[0];
  const links = TABS.map(({ name, title }) => tab(title, address("access", { tab: name }), name === shown.name));
  const password = login.session?.method === "password" && button("Change password", changePassword);
  return [heading("Access", password), element("nav", "tabs", links), shown.draw()];
}

/** @param {import("./answers.js").Session} session */
function ownKey(session) {
  const known = facts({
    [session.role ? "Role and session" : "Access key"]: session.name,
    "Other keys": session.keys?.filter((key) => key !== session.name).join(", "),
    Account: session.account_name,
    User: !session.role && (session.user ?? "The account's root"),
    Policies: (session.user ?? session.role) && policyBadges(session.policies ?? []),
    "S3 endpoint": session.s3_url,
    Region: session.region,
  });
  return card(
    session.role ? "Your role" : "Your key",
    known,
    small(prose("Health, hardware and the keys of an account's root need an operator's sign-in.")),
  );
}
