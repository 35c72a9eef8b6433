// Read a CA file as onevalue/common/security/pem_text.py does.
import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";

const FILE_SIZE_MAX = 16 * 1024 * 1024;
const NO_PEM_CERTIFICATE =
  "contains no PEM certificate, or a damaged one." +
  " Convert DER with `openssl storeutl -certs FILE > new.pem`," +
  " a .pfx or .p12 with `openssl pkcs12 -nodes -in FILE -out new.pem`," +
  " and a .p7b with `openssl pkcs7 -print_certs -in FILE -out new.pem` (add `-inform DER` if it is binary)";

/** The last file that was valid. Each request reads the file, and parsing a system's whole bundle is slow. */
let last: { text: string; certificates: string[] } | undefined;

/** Returns a file's certificates as PEM. Throws if it has none, or a damaged one, which TLS would silently skip. */
export function trustedIn(path: string): string[] {
  if (statSync(path).size > FILE_SIZE_MAX) throw new Error(`the CA file ${path} exceeds ${FILE_SIZE_MAX} bytes`);
  const text = readFileSync(path, "latin1").replace(/[^\n\r -~]/g, ""); // UTF-16 only adds zeros to ASCII
  if (last?.text !== text) {
    try {
      last = { text, certificates: certificatesIn(text) };
    } catch (cause) {
      throw new Error(`${path} ${NO_PEM_CERTIFICATE}`, { cause });
    }
  }
  return last.certificates;
}

function certificatesIn(text: string): string[] {
  const unindented = text.replace(/[\r\n]\s*/g, "\n");
  const blocks = unindented.split(/(?=-----BEGIN)/).filter((block) => block.includes("CERTIFICATE-----"));
  if (blocks.length === 0) throw new Error("no certificate");
  return blocks.map((block) => new X509Certificate(block).toString()); // it parses only one at a time
}
