import { badArguments } from "./command-error.ts";
import { readPem } from "./connect.ts";
import type { FlagValues } from "./flag-values.ts";

export interface ListenerTls {
  readonly cert: Buffer;
  readonly key: Buffer;
}

/** Reads a listener's certificate and key from --cert-file and --key-file. Returns `undefined` if neither is set. */
export function readListenerTls(flags: FlagValues): ListenerTls | undefined {
  const [cert, key] = [flags.string("cert-file"), flags.string("key-file")];
  if ((cert === "") !== (key === "")) throw badArguments("--cert-file and --key-file must be set together");
  return cert === "" ? undefined : { cert: readPem(cert), key: readPem(key) };
}
