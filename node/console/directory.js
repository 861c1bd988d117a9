// What the lists of keys, users, accounts, roles and policies have in common.

/** @import { Lists } from "./answers.js" */
/** @import { Content } from "./dom.js" */
import { call, isAdmin, listAll, PAGE_ITEMS } from "./api.js";
import { accountNames } from "./choices.js";
import { ask } from "./dialogs.js";
import { div, paragraph, small } from "./dom.js";
import { loaded, paged } from "./loading.js";
import { redraw } from "./route.js";
import { badge, empty, iconButton, searchBox, table } from "./widgets.js";

/**
 * A list that is fetched whole, so that the search covers every field. `row` also gets the name of the item's account.
 * `terms` gives the words that a row shows and its fields do not have.
 * @template {keyof Lists} Route
 * @param {{route: Route, advice: string, create: Content, titles: string[], row: (item: Lists[Route], account: string) => Content[],
 *   terms?: (item: Lists[Route], account: string) => string}} list
 */
export function directory({ route, advice, create, titles, row, terms = (_, account) => account }) {
  return loaded(async () => {
    const [items, names] = await Promise.all([listAll(route), accountNames()]);
    const accountOf = (/** @type {object} */ item) => names.get(Reflect.get(item, "account")) ?? "";
    const search = searchBox("Search", () => listing.restart());
    const listing = paged(async (cursor) => {
      const wanted = search.value.trim().toLowerCase();
      const found = items.filter(
        (item) => !wanted || `${Object.values(item)} ${terms(item, accountOf(item))}`.toLowerCase().includes(wanted),
      );
      const end = Number(cursor) + PAGE_ITEMS;
      const rows = found.slice(Number(cursor), end).map((item) => row(item, accountOf(item)));
      const content = rows.length ? table(titles, rows) : empty("key", search.value ? "Nothing matches" : "None yet", advice);
      return { content, next: end < found.length ? `${end}` : "" };
    });
    return [div("spread", search, isAdmin() && create), listing];
  });
}

/** Buttons for administrators. @param {Content[]} buttons */
export const actions = (...buttons) => isAdmin() && div("actions", ...buttons);

/** @param {string[]} names */
export const policyBadges = (names) => div("row", names.length ? names.map((name) => badge("plain", name)) : small("No policy"));

/** @param {string} what @param {string} effect @param {() => string} route */
export function removeButton(what, effect, route) {
  const submit = () => call("DELETE", route());
  return iconButton("remove", "Remove", () =>
    ask({ title: `Remove ${what}?`, content: paragraph(effect), verb: "Remove", danger: true, submit, done: redraw }),
  );
}
