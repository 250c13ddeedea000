import { isIP } from "node:net";
import { type ConnectionOptions, checkServerIdentity } from "node:tls";

/** Returns the TLS options that expect a certificate for `name`, a host name or IP address, whichever host is dialed. */
export function serverNameOptions(name: string): Pick<ConnectionOptions, "servername" | "checkServerIdentity"> {
  return {
    // SNI does not allow IP addresses, and Node.js 26 throws on one. An empty name disables SNI.
    servername: isIP(name) ? "" : name,
    checkServerIdentity: (_, certificate) => checkServerIdentity(name, certificate),
  };
}
