// A plot over time. Its legend shows the latest sample, or the one under the pointer.

/** @import { Sample, Traffic } from "./answers.js" */
import { div, element, fill, small, svg } from "./dom.js";
import { card } from "./widgets.js";

/** @typedef {[label: string, figure: keyof Sample, tone: import("./widgets.js").Tone]} Series */

/** @param {number} ms */
const clock = (ms) => new Date(ms).toLocaleTimeString(undefined, { timeStyle: "short" });

/** @param {string} title @param {Traffic} traffic @param {(value: number) => string} format @param {Series[]} series */
export function plot(title, { samples, step_ms }, format, series) {
  const last = samples.at(-1);
  if (!last) return card(title, div("empty", small("Waiting for the first sample")));
  const start = Math.min(samples[0]?.time_ms ?? 0, last.time_ms - 6 * step_ms);
  const peak = Math.max(...series.flatMap(([, figure]) => samples.map((sample) => sample[figure] ?? 0)));
  const x = (/** @type {Sample} */ sample) => (100 * (sample.time_ms - start)) / (last.time_ms - start);
  const curves = series.toReversed().flatMap(([, figure, tone]) =>
    runs(samples, figure).map((run) => {
      const points = run.map((sample) => `${x(sample)},${100 - (100 * (sample[figure] ?? 0)) / (peak || 1)}`);
      const line = `M${points.join("L")}h0`;
      return svg(
        "g",
        { class: tone },
        svg("path", { class: "area", d: `${line}V100H${x(run[0] ?? last)}z` }),
        svg("path", { class: run.length > 1 ? "" : "dot", d: line }),
      );
    }),
  );
  const [rules, cursor] = [svg("path", { class: "rule", d: "M0 0h100M0 50h100M0 100h100" }), svg("path", { class: "rule" })];
  const picture = svg(
    "svg",
    { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": title },
    rules,
    cursor,
    curves,
  );
  const legend = div("row");
  /** @param {Sample} sample */
  function show(sample) {
    const value = (/** @type {Sample["p50_ms"]} */ value) => (typeof value === "number" ? format(value) : "–");
    fill(
      legend,
      series.map(([label, figure, tone]) => element("small", `legend ${tone}`, `${label} ${value(sample[figure])}`)),
    );
    cursor.setAttribute("d", `M${x(sample)} 0v100`);
  }
  picture.onpointermove = (event) => show(samples.find((sample) => x(sample) >= (100 * event.offsetX) / picture.clientWidth) ?? last);
  picture.onpointerleave = () => show(last);
  show(last);
  return card(
    title,
    div("plot tight", small(format(peak)), picture, div("spread", small(clock(start)), small(clock(last.time_ms)))),
    legend,
  );
}

/** The stretches in which `figure` is known. @param {Sample[]} samples @param {keyof Sample} figure */
function runs(samples, figure) {
  /** @type {Sample[][]} */
  const found = [[]];
  for (const sample of samples) {
    if (typeof sample[figure] === "number") found.at(-1)?.push(sample);
    else found.push([]);
  }
  return found.filter((run) => run.length > 0);
}
