// How every search field matches: each word must occur, whatever its case, hyphens and underscores.

/**
 * The form in which texts are compared. It is the same for `gift-cards`, `gift_cards` and `giftCards`.
 * @param {string} text
 */
export const searchable = (text) => text.toLowerCase().replace(/[-_]/g, "");

/**
 * Whether these texts have all words of a query.
 * @param {string} query
 * @param {(string | undefined)[]} texts
 */
export function hasWords(query, texts) {
  if (query === "") return true;
  const text = searchable(texts.join(" "));
  const words = searchable(query).split(/\s+/);
  return words.every((word) => text.includes(word));
}
