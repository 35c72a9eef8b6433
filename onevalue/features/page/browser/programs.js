// The count of programs, and the list of those that lack the value.

import { byId, element, refresh, setText } from "./dom.js";

/** The programs in the count and those of them that have the value, including the ones that are missing. */
export function totalsOf(programs) {
  const { connected = 0, have = 0, missing = 0, missing_have: missingHave = 0 } = programs ?? {};
  return { total: connected + missing, have: have + missingHave };
}

export function renderPrograms(programs, members) {
  const isShown = Boolean(programs?.text);
  const isPending = isShown && awaitsReceipts(programs, members);
  const summary = isPending ? `${programs.connected} connected, checking receipts…` : programs?.text;
  setText("programs", isShown ? `Programs: ${summary}` : "");
  byId("programs").classList.toggle("fault", isShown && hasLateProgram(programs));

  const lacking = isShown && !isPending ? programs.lacking : [];
  refresh(byId("programs-lacking"), lacking.map(itemFor));
  byId("programs-lacking").hidden = lacking.length === 0;
}

const hasLateProgram = ({ overdue, missing, missing_have: missingHave }) => overdue > 0 || missing > missingHave;

/** The node counts no receipts from a host that it has not polled since the last write. That is no fault. */
function awaitsReceipts(programs, members) {
  const areHostsInSync = members.every(({ condition }) => condition !== "behind");
  return programs.have < programs.connected && !hasLateProgram(programs) && areHostsInSync;
}

function itemFor({ name, address, member, why }) {
  if (name === "") return element("li", { text: `programs of ${member}: ${why}` });
  return element("li", {}, element("strong", { text: name }), ` on ${address} (member ${member}) ${why}`);
}
