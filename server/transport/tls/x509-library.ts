// ECDSA P-256 keys and the X.509 library. It is loaded lazily, because importing it takes several hundred milliseconds
// and most starts issue nothing.
import { generateKeyPairSync, type KeyObject, webcrypto } from "node:crypto";

export const dayMs = 24 * 3600_000;
export const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

export const generateKeys = (): { privateKey: KeyObject; publicKey: KeyObject } =>
  generateKeyPairSync("ec", { namedCurve: "P-256" });

export const keyPem = (key: KeyObject): string => key.export({ format: "pem", type: "pkcs8" }) as string;
export const spkiOf = (publicKey: KeyObject): Buffer<ArrayBuffer> => publicKey.export({ format: "der", type: "spki" });

export async function library() {
  await import("reflect-metadata");
  return import("@peculiar/x509");
}

export const signingKeyOf = (key: KeyObject) =>
  webcrypto.subtle.importKey("pkcs8", key.export({ format: "der", type: "pkcs8" }), algorithm, false, ["sign"]);
