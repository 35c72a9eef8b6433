// What the page remembers. If the browser blocks site data or its quota is full, that lasts until the page is closed.

function storage(name) {
  const fallback = new Map();
  return {
    get(key) {
      try {
        return fallback.get(key) ?? window[name].getItem(key) ?? "";
      } catch {
        return "";
      }
    },
    /** Store a string, or delete it with "". */
    set(key, text) {
      fallback.delete(key);
      try {
        if (text === "") window[name].removeItem(key);
        else window[name].setItem(key, text);
      } catch {
        fallback.set(key, text);
      }
    },
  };
}

export const forTab = storage("sessionStorage");
export const forDevice = storage("localStorage");

/** The key of the name that the user last gave as the author. */
export const AUTHOR = "onevalue.author";
