// The user that a command's credentials name.
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { readTls } from "./connect.ts";
import type { CommandContext } from "./context.ts";

/** Returns the user of the password or the certificate, or `""` if the credentials name none. */
export function clusterUserOf({ flags }: CommandContext): string {
  const login = flags.string("user").split(":")[0]!;
  if (login !== "") return login;
  const { cert, certFile } = readTls(flags, "") ?? {};
  const pem = certFile === undefined ? cert : readFileSync(certFile);
  return pem === undefined ? "" : certificateNames(new X509Certificate(pem)).commonName;
}
