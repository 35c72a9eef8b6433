// The count of programs, the applications, and the programs that lack the value.

import { byId, element, refresh, setText } from "./dom.js";
import { counted } from "./words.js";

/** The programs in the count and those of them that have the value, including the ones that are missing. */
export function totalsOf(programs) {
  const { connected = 0, have = 0, missing = 0, missing_have: missingHave = 0 } = programs ?? {};
  return { total: connected + missing, have: have + missingHave };
}

export function renderPrograms(programs, members, faulty = []) {
  const isShown = Boolean(programs?.text);
  const isPending = isShown && awaitsReceipts(programs, members);
  setText("programs", isShown ? summaryOf(programs, isPending) : "");
  byId("programs").classList.toggle("fault", isShown && hasLateProgram(programs));

  const applications = isShown ? applicationItems(programs, isPending) : [];
  refresh(byId("applications"), applications);
  byId("applications").hidden = applications.length === 0;

  let lacking = isShown ? programs.lacking : [];
  if (isPending) lacking = hasLateProgram(programs) ? lacking.filter((_, index) => faulty.includes(index)) : [];
  refresh(byId("programs-lacking"), lacking.map(itemFor));
  byId("programs-lacking").hidden = lacking.length === 0;
}

function summaryOf(programs, isPending) {
  if (isPending) return pendingSummaryOf(programs);
  const { text, disconnected, incomplete } = programs;
  const isEmpty = totalsOf(programs).total === 0;
  const clauses = [isEmpty ? "No programs are connected" : `Programs: ${text}`];
  if (isEmpty && disconnected > 0) clauses.push(`${disconnected} recently disconnected`);
  if (isEmpty && incomplete.length > 0) clauses.push(`some may be uncounted, because ${incomplete.join(" and ")}`);
  if (incomplete.length > 0) clauses.push("it is unknown whether uncounted programs have the latest change");
  return clauses.join("; ");
}

function pendingSummaryOf({ connected, overdue, missing }) {
  const clauses = [`${connected} connected`];
  if (overdue > 0) clauses.push(`${overdue} behind`);
  if (missing > 0) clauses.push(`${missing} missing`);
  return `Programs: ${clauses.join(", ")}, checking receipts…`;
}

const hasLateProgram = ({ overdue, missing, missing_have: missingHave }) => overdue > 0 || missing > missingHave;

/** The node counts no receipts from a host that it has not polled since the last write. That is no fault. */
function awaitsReceipts(programs, members) {
  const areHostsInSync = members.every(({ condition }) => condition !== "behind");
  return programs.have + programs.overdue < programs.connected && areHostsInSync;
}

function applicationItems(programs, isPending) {
  const items = [];
  let unlisted = totalsOf(programs).total;
  for (const { name, selector, replicas, programs: count, have } of programs.applications ?? []) {
    const selection = selector ? `selects ${selector}` : "all keys";
    const receipts = isPending ? counted(count, "program") : `${have} of ${count} programs have the value`;
    const details = ` (${selection}): ${counted(replicas, "replica")}, ${receipts}`;
    items.push(element("li", {}, element("strong", { text: name }), details));
    unlisted -= count;
  }
  if (unlisted > 0) items.push(element("li", { text: `${counted(unlisted, "program")} not listed here` }));
  return items;
}

function itemFor({ name, address, host = address, pid, member, why }) {
  if (name === "") return element("li", { text: `programs of ${member}: ${why}` });
  const process = pid ? ` (pid ${pid})` : "";
  return element("li", {}, element("strong", { text: name }), ` on ${host} (node ${member}) ${why}${process}`);
}
