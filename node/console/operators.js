// The operators that sign in with a password.

import { path } from "./api.js";
import { actions, directory, removeButton } from "./directory.js";
import { div, small } from "./dom.js";
import { date } from "./format.js";
import { storeFlagNote } from "./verdict.js";
import { badge, figure, prose } from "./widgets.js";

const ADVICE = "Run `keepstone operator create` on a node to add one.";
const EFFECT = "Its sessions and shared links end within 30 seconds. Keys and tokens that it created stay.";

export function operators() {
  const list = directory({
    route: "operators",
    advice: ADVICE,
    create: small(prose(ADVICE)),
    titles: ["Name", "Scope", "Password set", ""],
    row: ({ name, scope, password_set_ms }) => [
      name,
      badge(scope === "admin" ? "warn" : "plain", scope),
      figure(date(password_set_ms)),
      actions(removeButton(`operator ${name}`, EFFECT, () => path`operators/${name}`)),
    ],
  });
  return div("stack", list, storeFlagNote());
}
