import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { rootCertificates } from "node:tls";
import { trustedIn } from "../dist/authorities.js";

const [one, other] = rootCertificates.slice(0, 2).map((pem) => new X509Certificate(pem).toString());
const directory = mkdtempSync(join(tmpdir(), "onevalue-"));
after(() => rmSync(directory, { recursive: true }));

function read(content) {
  const path = join(directory, "ca.pem");
  writeFileSync(path, content);
  return trustedIn(path);
}

test("a CA file has the same certificates however it was saved", () => {
  const text = `Unsere Beh\u00f6rde\n${one}\n# and a new one\n${other}`;
  const saved = {
    notepad: `\ufeff${text.replaceAll("\n", "\r\n")}`,
    indented: text.replaceAll("\n", "\n  "),
    "joined without line ends": one.trim() + other.trim(),
    "appended by PowerShell": Buffer.concat([Buffer.from(one), Buffer.from(`\ufeff${other}`, "utf16le")]),
  };
  for (const [how, content] of Object.entries(saved)) assert.deepEqual(read(content), [one, other], how);
});

test("an empty, binary or truncated CA file is refused", () => {
  for (const content of ["", new X509Certificate(one).raw, one + other.slice(0, 200)]) {
    assert.throws(() => read(content), /no PEM certificate.*openssl storeutl/);
  }
});
