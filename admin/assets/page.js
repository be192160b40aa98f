// Updates the live sections of a page, confirms destructive actions, and stores the theme choice.
"use strict";

// A section is not replaced while one of its controls is hovered or focused.
const controls = ["input", "button", "a", "select", "textarea"];
const inUse = [...controls.flatMap((c) => [`${c}:focus`, `${c}:hover`]), ".plot:hover"].join(", ");
const isInUse = (part) => part.querySelector(inUse) !== null;

const subscribe = (part) => {
  let source = null;
  const start = () => {
    if (source !== null) return;
    source = new EventSource(part.dataset.live);
    // The login has expired or the proxy was replaced: reload to show the login form.
    source.onerror = () => {
      if (source !== null && source.readyState === EventSource.CLOSED) window.location.reload();
    };
    source.onmessage = (event) => {
      if (isInUse(part)) return;
      // The server renders this HTML and escapes all statement text.
      part.innerHTML = event.data;
      for (const badge of part.querySelectorAll("[data-badge]")) {
        document.querySelector(`nav [data-badge="${badge.dataset.badge}"]`).innerHTML = badge.innerHTML;
      }
    };
  };
  const stop = () => {
    if (source !== null) source.close();
    source = null;
  };
  // Disconnect while the page is hidden, so that it causes no load.
  document.addEventListener("visibilitychange", () => (document.hidden ? stop() : start()));
  window.addEventListener("pagehide", stop);
  if (!document.hidden) start();
};
document.querySelectorAll("[data-live]").forEach(subscribe);

document.addEventListener("submit", (event) => {
  const question = event.submitter && event.submitter.dataset.ask;
  if (question && !window.confirm(question)) event.preventDefault();
});

const root = document.documentElement;
const theme = document.getElementById("theme");
const isDark = () =>
  root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
const show = () => {
  if (theme === null) return;
  theme.hidden = false;
  theme.textContent = isDark() ? "Light" : "Dark";
};
const saved = localStorage.getItem("theme");
if (saved === "dark" || saved === "light") root.dataset.theme = saved;
show();
if (theme !== null) {
  theme.addEventListener("click", () => {
    root.dataset.theme = isDark() ? "light" : "dark";
    localStorage.setItem("theme", root.dataset.theme);
    show();
  });
}
