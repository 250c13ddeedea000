// The worker thread of revocations.ts. Parsing a large CRL takes seconds, so it must not run on the main thread.
import "reflect-metadata";
import { parentPort, workerData } from "node:worker_threads";
import { X509Crl } from "@peculiar/x509";
import { issuerKey, normalizeSerial, pemBlocks } from "./certificate.ts";

export interface ParsedCrl {
  /** Undefined if the name cannot be decoded. The serial numbers then apply to every issuer. */
  readonly issuer: string | undefined;
  readonly serials: ReadonlySet<string>;
}

export type CrlResult = { readonly lists: readonly ParsedCrl[] } | { readonly error: string };

function parse(der: Buffer): ParsedCrl {
  // The default limits reject CRLs with a few thousand entries. Neither value can exceed the input size.
  const crl = new X509Crl(new Uint8Array(der), { berOptions: { maxNodes: der.length, maxContentLength: der.length } });
  const values = crl.issuerName.toJSON().flatMap((rdn) => Object.values(rdn).flat());
  return {
    // The parser returns values of unknown types as "#" followed by hexadecimal DER.
    issuer: values.some((value) => value.startsWith("#")) ? undefined : issuerKey(values),
    serials: new Set(crl.entries.map((entry) => normalizeSerial(entry.serialNumber))),
  };
}

function parseFile(file: Buffer): CrlResult {
  try {
    const lists = pemBlocks(file, "X509 CRL").map(parse);
    return lists.length === 0 ? { error: "it contains no revocation list" } : { lists };
  } catch (error) {
    return { error: error instanceof Error ? error.message : String(error) };
  }
}

parentPort?.postMessage(parseFile(Buffer.from(workerData as Uint8Array)));
