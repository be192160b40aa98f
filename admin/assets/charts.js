
// Charts: values on hover, and drag to zoom. The listeners are on the document, because live sections are replaced.
const overlay = (plot, name) => {
  let element = plot.querySelector(`.${name}`);
  if (element === null) {
    element = plot.appendChild(document.createElement("div"));
    element.className = name;
  }
  return element;
};
const fraction = (plot, event) => {
  const box = plot.getBoundingClientRect();
  return Math.min(1, Math.max(0, (event.clientX - box.left) / box.width));
};
const dataOf = (plot) => JSON.parse(plot.closest("[data-chart]").dataset.chart);
const utc = (seconds) => new Date(seconds * 1000).toISOString().slice(0, 19);

const showValues = (plot, event) => {
  const { from, to, step, lines } = dataOf(plot);
  const x = fraction(plot, event);
  const index = Math.floor(Math.min(to - 1, from + x * (to - from)) / step);
  const tooltip = overlay(plot, "tooltip");
  const row = (text, className) => Object.assign(document.createElement("div"), { textContent: text, className });
  const isNear = (marker) => Math.abs(marker.getBoundingClientRect().left - event.clientX) <= 6;
  tooltip.replaceChildren(
    row(utc(Math.max(from, index * step)).replace("T", " "), "small"),
    ...lines.map(([name, values], n) => row(`${name}: ${values[index - Math.floor(from / step)] ?? "no data"}`, `line${n}`)),
    ...[...plot.querySelectorAll(".marker")].filter(isNear).slice(0, 5).map((marker) => row(marker.dataset.text, "event")),
  );
  tooltip.style.left = x < 0.5 ? `calc(${100 * x}% + .75rem)` : "auto";
  tooltip.style.right = x < 0.5 ? "auto" : `calc(${100 * (1 - x)}% + .75rem)`;
  overlay(plot, "cursor").style.left = `${100 * x}%`;
};

let drag = null;
document.addEventListener("pointerdown", (event) => {
  const plot = event.target.closest(".plot");
  if (plot === null || event.button !== 0) return;
  drag = { plot, start: fraction(plot, event) };
  plot.setPointerCapture(event.pointerId);
});
const dragged = (event) => [drag.start, fraction(drag.plot, event)].sort((a, b) => a - b);
const endDrag = () => {
  drag?.plot.querySelector(".selection")?.remove();
  drag = null;
};
document.addEventListener("pointermove", (event) => {
  const plot = event.target.closest?.(".plot");
  if (plot) showValues(plot, event);
  if (drag === null) return;
  const [left, right] = dragged(event);
  Object.assign(overlay(drag.plot, "selection").style, { left: `${100 * left}%`, width: `${100 * (right - left)}%` });
});
document.addEventListener("pointercancel", endDrag);
document.addEventListener("pointerup", (event) => {
  if (drag === null) return;
  const [[left, right], { from, to }] = [dragged(event), dataOf(drag.plot)];
  endDrag();
  // A click is no zoom.
  if (right - left < 0.01) return;
  const minutes = (x) => (from + x * (to - from)) / 60;
  const url = new URL(window.location);
  url.searchParams.set("from", utc(60 * Math.floor(minutes(left))).slice(0, 16));
  url.searchParams.set("to", utc(60 * Math.ceil(minutes(right))).slice(0, 16));
  window.location = url;
});

// A page that shows the default range gets it into its URL, so that the URL can be shared.
const range = document.querySelector("[data-range]");
if (range !== null && !new URLSearchParams(window.location.search).has("from")) {
  history.replaceState(null, "", range.dataset.range + window.location.search.replace("?", "&"));
}
