// What the page shows, kept in its URL so that every view can be linked: ?key=.shop.checkout, ?q=eu&filter=mine.

const FIELDS = ["view", "key", "q", "filter", "state", "sort", "author", "days"];

let changed = () => {};

/** The fields of the URL; each is "" if it is missing. */
export const route = {};

function read() {
  const query = new URLSearchParams(location.search);
  for (const name of FIELDS) route[name] = query.get(name) ?? "";
  if (route.key !== "" && !route.key.startsWith(".")) route.key = `.${route.key}`;
  if (route.key === ".") route.key = "";
}

/** The relative URL with these fields. */
export const linkTo = (fields) => `?${new URLSearchParams(Object.entries(fields).filter(([, text]) => text))}`;

/** Change some fields without a new entry in the browser's history, as while typing. */
export function adjust(fields) {
  history.replaceState(null, "", linkTo({ ...route, ...fields }));
  read();
  changed(false);
}

/** Go to a relative URL without reloading the page. `link` is the one that the user has followed, if any. */
export function navigate(url, link) {
  const row = link?.closest("[data-path]");
  history.replaceState({ scrollY, path: row?.dataset.path, top: row?.getBoundingClientRect().top }, "");
  history.pushState(null, "", url);
  navigated();
}

/** Scroll to where the user has left this view, or else to its top. The rows above may have changed their height. */
export function restorePlace() {
  const { scrollY: y = 0, path, top } = history.state ?? {};
  const row = path === undefined ? null : document.querySelector(`[data-path="${CSS.escape(path)}"]`);
  if (row === null) return scrollTo(0, y);
  row.querySelector("a").focus({ preventScroll: true });
  scrollBy(0, row.getBoundingClientRect().top - top);
}

function navigated() {
  read();
  changed(true);
}

/** Follow links within the page without reloading it. `onChange(navigated)` is called after each change. */
export function followRoute(onChange) {
  changed = onChange;
  history.scrollRestoration = "manual";
  read();
  window.addEventListener("popstate", navigated);
  document.addEventListener("click", (event) => {
    const link = event.target.closest("a[href^='?']");
    const opensElsewhere = event.ctrlKey || event.metaKey || event.shiftKey || event.button !== 0;
    if (link === null || opensElsewhere) return;
    event.preventDefault();
    navigate(link.getAttribute("href"), link);
  });
}

/** Whether the path `inner` is `outer` or below it. Both are dotted paths; "" and "." contain every key. */
export const isWithin = (inner, outer) => outer === "." || inner === outer || inner.startsWith(`${outer}.`);

/** Whether one of two paths contains the other. */
export const overlap = (one, other) => isWithin(one, other) || isWithin(other, one);

/** Whether a key concerns the key that the URL names, if any. */
export const inView = (path) => overlap(path, route.key);
