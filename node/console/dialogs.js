// Modal dialogs, forms and short confirmations.

import { mayBeDone } from "./api.js";
import { div, element, fill, paragraph } from "./dom.js";
import { reason } from "./format.js";
/** @import { Content } from "./dom.js" */
import { redraw } from "./route.js";
import { button, field, iconButton, input, notice, prose } from "./widgets.js";

const MAY_BE_DONE = "The change may have been made all the same.";

/** It leaves the document when it closes. @param {Content} title @param {Content} content */
export function openDialog(title, content, className = "") {
  const opener = document.activeElement?.id;
  const name = element("h2", {}, title);
  const dialog = element("dialog", { className, ariaLabel: name.textContent });
  const close = iconButton("close", "Close", () => dialog.close());
  dialog.append(div("stack", element("header", "spread", name, close), content));
  dialog.onclose = () => {
    dialog.remove();
    if (opener) document.getElementById(opener)?.focus();
  };
  document.body.append(dialog);
  dialog.showModal();
  /** @type {HTMLElement | null} */ (dialog.querySelector("input, select, textarea"))?.focus();
  return dialog;
}

/**
 * A form that keeps its input and shows the reason if `submit` fails.
 * @param {Content} content @param {Content} buttons @param {() => Promise<unknown>} submit
 */
export function form(content, buttons, submit) {
  const failure = div("stack");
  const made = element("form", "stack", content, failure, buttons);
  made.onsubmit = async (event) => {
    event.preventDefault();
    const pressed = event.submitter ?? made;
    if (pressed.ariaBusy) return;
    pressed.ariaBusy = "true";
    fill(failure);
    try {
      await submit();
    } catch (error) {
      if (!made.isConnected) throw error;
      fill(failure, notice("bad", paragraph(prose(reason(error)))));
    } finally {
      pressed.ariaBusy = null;
    }
  };
  return made;
}

/**
 * Asks before a change. `submit` gets a signal that fires when the dialog closes. `done` runs after it has succeeded.
 * If the answer to the change is lost, the dialog says so and adds `ifLost`. The screen is then drawn afresh when the dialog closes.
 * @template Result
 * @param {{title: Content, content: Content, verb: string, danger?: boolean, ifLost?: string,
 *   submit: (closed: AbortSignal) => Promise<Result>, done: (result: Result) => unknown}} question
 */
export function ask({ title, content, verb, danger, ifLost = "Close this dialog to see how things stand.", submit, done }) {
  const closed = new AbortController();
  const cancel = button("Cancel", () => dialog.close());
  const buttons = element("footer", "row", cancel, element("button", danger ? "danger" : "primary", verb));
  async function confirm() {
    const result = await submit(closed.signal).catch((error) => {
      if (!mayBeDone(error)) throw error;
      dialog.addEventListener("close", redraw);
      throw new Error(`${error.message} ${MAY_BE_DONE} ${ifLost}`);
    });
    // A redraw would remove what `done` shows, such as a secret key.
    dialog.removeEventListener("close", redraw);
    dialog.close();
    done(result);
  }
  const dialog = openDialog(title, form(content, buttons, confirm));
  dialog.addEventListener("close", () => closed.abort());
}

/** For an action that has no form to show its failure. @param {unknown} error */
export function showFailure(error) {
  const isLost = mayBeDone(error);
  const content = notice("bad", paragraph(prose(reason(error))), isLost && paragraph(MAY_BE_DONE));
  const dialog = openDialog(isLost ? "No answer" : "The action failed", content);
  if (isLost) dialog.addEventListener("close", redraw);
}

/** A field that blocks its form until `word` is typed. @param {string} word */
export function typedConfirmation(word) {
  const typed = input({ required: true });
  typed.oninput = () => typed.setCustomValidity(typed.value.trim() === word ? "" : `Type ${word}`);
  return field(`Type “${word}” to confirm`, typed);
}

/** @param {string} text @param {boolean} waits It stays until the next click or key, as the reader may be away. */
export function toast(text, waits = false) {
  document.querySelector(".toast")?.remove();
  const shown = element("div", { className: "toast", role: "status", popover: "manual" }, text);
  document.body.append(shown);
  shown.showPopover();
  if (waits) for (const name of ["pointerdown", "keydown"]) addEventListener(name, () => shown.remove(), { once: true });
  else setTimeout(() => shown.remove(), 3000);
}

/** @param {string} label @param {string} value */
export function copyable(label, value) {
  const box = input({ value, readOnly: true });
  return div("copyable", field(label, box), copyButton(box));
}

/** @param {HTMLInputElement | HTMLTextAreaElement} box */
export function copyButton(box) {
  async function copy() {
    box.select();
    // Browsers offer the clipboard only over HTTPS and on loopback.
    await navigator.clipboard?.writeText(box.value);
    toast(navigator.clipboard ? "Copied" : "Selected: copy it with the keyboard");
  }
  return button("Copy", copy);
}
