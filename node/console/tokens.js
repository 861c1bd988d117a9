// The stored tokens of operators. Always holds: a token is shown once, and leaves the page with its dialog.

import { call, path } from "./api.js";
import { ask, copyable, openDialog } from "./dialogs.js";
import { actions, directory, removeButton } from "./directory.js";
import { div } from "./dom.js";
import { date } from "./format.js";
import { redraw } from "./route.js";
import { addButton, badge, field, figure, input, nameInput, notice, select } from "./widgets.js";

const DAY_S = 86_400;

export function tokens() {
  return directory({
    route: "tokens",
    advice: "A token signs an operator or a script in to the console and the admin API.",
    create: addButton("Create token", createToken),
    titles: ["Name", "Scope", "Created", "Expires", ""],
    row: ({ name, scope, created_ms, expires_ms }) => [
      div("row", name, typeof expires_ms === "number" && expires_ms < Date.now() && badge("bad", "Expired")),
      badge(scope === "admin" ? "warn" : "plain", scope),
      figure(date(created_ms)),
      figure(expires_ms ? date(expires_ms) : "Never"),
      actions(
        removeButton(
          `token ${name}`,
          "It stops working within 30 seconds, with the links that it shared. Keys and tokens that it created stay.",
          () => path`tokens/${name}`,
        ),
      ),
    ],
  });
}

function createToken() {
  const [name, scope] = [nameInput(), select(["view", "admin"])];
  const days = input({ type: "number", min: "1", max: "36500", value: "90", placeholder: "Never" });
  ask({
    title: "Create token",
    content: [
      field("Name", name),
      field("Scope", scope, "`view` reads state and settings. `admin` also changes them, and reaches the objects of all accounts."),
      field("Expires after days", days),
    ],
    verb: "Create",
    ifLost: "If the token is listed once you close this dialog, remove it: it cannot be shown again.",
    submit: () => call("POST", "tokens", { name: name.value, scope: scope.value, expires_s: Number(days.value) * DAY_S || undefined }),
    done: ({ token }) =>
      openDialog("Save the token", [notice("warn", "It is shown only this once."), copyable("Token", token)]).addEventListener(
        "close",
        redraw,
      ),
  });
}
