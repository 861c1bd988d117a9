// The sign-in screen. Always holds: a secret key is sent once and stored nowhere.

import { call, login, setToken } from "./api.js";
import { form } from "./dialogs.js";
import { div, element, paragraph } from "./dom.js";
import { capitalized, count } from "./format.js";
import { redraw } from "./route.js";
import { brand, field, input, notice, prose } from "./widgets.js";

export function signIn() {
  const accessKey = input({ required: true, autocomplete: "username", autofocus: true });
  const secretKey = input({ required: true, type: "password", autocomplete: "current-password" });
  const byKey = form(
    [field("Access key", accessKey), field("Secret key", secretKey)],
    element("button", "primary", "Sign in"),
    async () => {
      setToken((await call("POST", "session", { access_key: accessKey.value.trim(), secret_key: secretKey.value })).token);
      redraw();
    },
  );
  const token = input({ required: true, type: "password" });
  const hint = "Or run `keepstone console` on a node. It prints a link that signs you in.";
  const byToken = form(field("Operator token", token, hint), element("button", {}, "Use token"), async () => {
    setToken(token.value.trim());
    redraw();
  });
  const left = login.filesLeft ? element("strong", {}, `${count(login.filesLeft, "file")} did not finish uploading.`) : null;
  const ended = login.ended && notice("warn", paragraph(prose(capitalized(login.ended))), left);
  document.title = "Sign in · Keepstone";
  return element("main", "login stack", brand(), ended, div("card stack", element("h1", {}, "Sign in"), byKey), div("card", byToken));
}
