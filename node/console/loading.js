// Regions whose content comes from the server. Always holds: a failure replaces the content, so an old answer never passes for a fresh one.

/** @import { Content } from "./dom.js" */
import { div, element, fill, paragraph, small, update } from "./dom.js";
import { reason } from "./format.js";
import { button, notice, prose } from "./widgets.js";

const POLL_MS = 3000;

/**
 * Shows a placeholder, then what `draw` returns or why it failed. Of overlapping reloads the last one counts.
 * @param {() => Promise<Content>} draw
 */
export function loaded(draw, place = fill) {
  const region = div("stack", element("div", { className: "loading", role: "status", ariaLabel: "Loading" }));
  let latest = 0;
  async function reload() {
    const turn = ++latest;
    const content = await draw().catch((error) =>
      notice("bad", div("spread", paragraph(prose(reason(error))), button("Try again", reload))),
    );
    if (turn === latest) place(region, content);
  }
  return Object.assign(region, { reload, ready: reload() });
}

/** A region that reloads while it is on a visible page. @param {() => Promise<Content>} draw */
export function polled(draw) {
  const region = loaded(draw, updateKeepingFocus);
  async function poll() {
    if (!region.isConnected) return;
    if (!document.hidden) await region.reload();
    setTimeout(poll, POLL_MS);
  }
  void region.ready.then(() => setTimeout(poll, POLL_MS));
  return region;
}

/** If the focused control is drawn anew, its successor gets the focus. @param {Element} region @param {Content[]} content */
function updateKeepingFocus(region, ...content) {
  const focused = document.activeElement;
  const alike = () => [...region.querySelectorAll("a, button")].filter(({ textContent }) => textContent === focused?.textContent);
  const before = alike();
  update(region, ...content);
  const after = alike();
  // With another number of such controls, the one in its place may belong to another row.
  const successor = focused && !focused.isConnected && after.length === before.length && after[before.indexOf(focused)];
  if (successor instanceof HTMLElement) successor.focus({ preventScroll: true });
}

/**
 * A region that holds one page of a list at a time.
 * A last page that `isEmpty` gives way to the one before it, so only the first page can say that the list has nothing.
 * @param {(cursor: string) => Promise<{content: Content, next?: string | null, isEmpty?: boolean}>} draw The first page's cursor is empty.
 */
export function paged(draw) {
  let cursors = [""];
  const region = loaded(drawPage);
  /** @returns {Promise<Content>} */
  async function drawPage() {
    const shown = cursors;
    const { content, next, isEmpty } = await draw(shown.at(-1) ?? "");
    if (!next && shown.length === 1) return content;
    if (!next && isEmpty) {
      if (cursors === shown) cursors = shown.slice(0, -1);
      return drawPage();
    }
    const back = turner("Previous", shown.slice(0, -1));
    return [content, div("spread", small(`Page ${shown.length}`), div("row", back, turner("Next", next ? [...shown, next] : [])))].flat();
  }
  /** @param {string} label @param {string[]} target */
  function turner(label, target) {
    async function turn() {
      cursors = target;
      await region.reload();
      document.getElementById(label)?.focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    return Object.assign(button(label, turn), { id: label, disabled: target.length === 0 });
  }
  function restart() {
    cursors = [""];
    return region.reload();
  }
  return Object.assign(region, { restart });
}
