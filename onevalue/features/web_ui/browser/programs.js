// The count of programs, the applications, and the programs that lack the value.

import { byId, element, refresh, setText } from "./dom.js";
import { counted } from "./words.js";

/** The programs in the count and those of them that have the value, including the ones that are missing. */
export function totalsOf(programs) {
  const { connected = 0, have = 0, missing = 0, missing_have: missingHave = 0 } = programs ?? {};
  return { total: connected + missing, have: have + missingHave };
}

export function renderPrograms(programs, members, faulty = [], ended = []) {
  const isShown = Boolean(programs?.text);
  const isPending = isShown && awaitsReceipts(programs, members);
  setText("programs", isShown ? summaryOf(programs, isPending) : "");
  byId("programs").classList.toggle("fault", isShown && hasLateProgram(programs));

  fillTable("applications", isShown ? applicationRows(programs, isPending) : []);

  const listed = isShown ? programs.lacking : [];
  let lacking = listed.filter((_, index) => !ended.includes(index));
  if (isPending) lacking = hasLateProgram(programs) ? listed.filter((_, index) => faulty.includes(index)) : [];
  fillTable("programs-lacking", lacking.map(problemRow));

  const gone = listed.filter((_, index) => ended.includes(index));
  fillTable("programs-ended", gone.map(problemRow));
  setText("ended-count", `${counted(gone.length, "program")} recently disconnected`);
  byId("ended-box").hidden = gone.length === 0;
}

function fillTable(id, rows) {
  refresh(byId(id).tBodies[0], rows);
  byId(id).hidden = rows.length === 0;
}

function summaryOf(programs, isPending) {
  if (isPending) return pendingSummaryOf(programs);
  const { text, disconnected, incomplete } = programs;
  const { total, have } = totalsOf(programs);
  const isEmpty = total === 0;
  const isExplainedByTable = !isEmpty && programs.lacking.length > 0 && incomplete.length === 0;
  if (isExplainedByTable) return `Programs: ${have} of ${total} have the value`;
  const clauses = [isEmpty ? "No programs are connected" : `Programs: ${text}`];
  if (isEmpty && disconnected > 0) clauses.push(`${disconnected} recently disconnected`);
  if (isEmpty && incomplete.length > 0) clauses.push(`some may be uncounted, because ${incomplete.join(" and ")}`);
  const summary = clauses.join("; ");
  return incomplete.length > 0 ? `${summary}. An uncounted program may lack the latest change` : summary;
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

/** The applications with a program that lacks the value come first. */
function applicationRows(programs, isPending) {
  const lagging = [];
  const others = [];
  let unlisted = totalsOf(programs).total;
  for (const { name, selector, replicas, programs: count, have } of programs.applications ?? []) {
    const isLagging = !isPending && have < count;
    const row = element(
      "tr",
      {},
      nameCell(name, selector ? `selects ${selector}` : ""),
      element("td", { text: replicas }),
      element("td", { class: isLagging && "lagging", text: `${isPending ? "…" : have} of ${count}` }),
    );
    (isLagging ? lagging : others).push(row);
    unlisted -= count;
  }
  if (unlisted > 0) {
    const text = `${counted(unlisted, "program")} not listed here`;
    others.push(element("tr", {}, element("td", { colspan: 3, text })));
  }
  return [...lagging, ...others];
}

function problemRow({ name, address, host, pid, member, why }) {
  const place = `on ${host || address}, node ${member}`;
  const who = name === "" ? nameCell(`programs of ${member}`, "") : nameCell(name, place);
  if (pid) who.lastChild.append(element("span", { class: "detail", text: `, pid ${pid}` }));
  return element("tr", {}, who, element("td", { text: why }));
}

function nameCell(name, detail) {
  return element("th", { scope: "row" }, element("b", { text: name }), element("p", { class: "muted", text: detail }));
}
