// Line icons on a grid of 24 units.

import { svg } from "./dom.js";

const RING = "M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0";
const PATHS = {
  overview: "M3 13h4l3-8 4 14 3-6h4",
  node: "M4 4h16v7H4zM4 13h16v7H4zM7 7.5h1M7 16.5h1",
  drive: "M3 13l3-8h12l3 8v6H3zM3 13h18M16 16h2",
  bucket: "M4 6c0-4 16-4 16 0S4 10 4 6l2 13c1 3 11 3 12 0l2-13",
  key: "M3 16a4.5 4.5 0 1 0 9 0 4.5 4.5 0 1 0-9 0M11 13l9-9M17 7l3 3",
  sliders: "M4 7h16M4 17h16M9 4v6M15 14v6",
  folder: "M3 5h6l2 3h10v11H3z",
  file: "M6 3h8l5 5v13H6zM14 3v5h5",
  upload: "M12 15V4M7 9l5-5 5 5M4 16v4h16v-4",
  download: "M12 4v11M7 10l5 5 5-5M4 16v4h16v-4",
  share: "M10 5H4v15h15v-6M14 4h6v6M20 4l-9 9",
  remove: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  more: "M4.5 12h1M11.5 12h1M18.5 12h1",
  copy: "M9 9h11v11H9zM15 5V4H4v11h1",
  move: "M4 12h16M14 6l6 6-6 6",
  rename: "M4 20l1-5L16 4l4 4L9 19zM13 7l4 4",
  time: `${RING}M12 7v5l3 3`,
  add: "M12 5v14M5 12h14",
  close: "M6 6l12 12M18 6 6 18",
  theme: `${RING}M12 3v18M12 8h4M12 12h5M12 16h4`,
  leave: "M10 4H4v16h6M10 12h11M17 8l4 4-4 4",
  check: `${RING}M8 12l3 3 5-6`,
  alert: `${RING}M12 7v6M12 16v.5`,
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export const icon = (name) => svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
