// The screen and its parameters stand in the fragment, so the console works under any path. Opening an address changes no data.

/** @param {string} screen @param {Record<string, string>} parameters Empty ones are left out. */
export function address(screen, parameters = {}) {
  return `#${new URLSearchParams(Object.entries({ screen, ...parameters }).filter(([, value]) => value))}`;
}

/** @param {string} name */
export const parameter = (name) => new URLSearchParams(location.hash.slice(1)).get(name) ?? "";

/** Draws the present screen again, from fresh answers. */
export const redraw = () => dispatchEvent(new Event("hashchange"));
