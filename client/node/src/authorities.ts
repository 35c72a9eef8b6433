// Read a CA file in the formats of onevalue/common/text/decoding.py.
import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";

const FILE_SIZE_MAX = 16 * 1024 * 1024;
const DER_START = "\x30\x82";
const CERTIFICATE = /-----BEGIN (?:\w+ )?CERTIFICATE-----[^-]*-----END (?:\w+ )?CERTIFICATE-----/g;

/** Returns a file's certificates as PEM. Throws if it has none, because Node.js would then trust its own CAs. */
export function trustedIn(path: string): string[] {
  if (statSync(path).size > FILE_SIZE_MAX) throw new Error(`the CA file ${path} exceeds ${FILE_SIZE_MAX} bytes`);
  const data = readFileSync(path);
  const text = data.toString("latin1");
  if (text.startsWith(DER_START)) return [new X509Certificate(data).toString()];
  // PEM is ASCII, to which UTF-16 and UTF-32 only add zeros.
  const lines = text.replaceAll("\0", "").split(/\r\n?|\n/);
  const unindented = lines.map((line) => line.trim()).join("\n");
  const certificates = unindented.match(CERTIFICATE);
  if (!certificates) throw new Error(`${path} contains no certificate`);
  return certificates;
}
