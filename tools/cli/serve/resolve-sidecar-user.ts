// Derives the registry sidecar's user, and its permissions, from a member's flags.

import { createHash } from "node:crypto";
import { byteStringFrom, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { variableText } from "../../../lib/text/value-syntax.ts";
import { parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import type { Permission } from "../../../server/core/state/auth/user-role-codec.ts";
import type { SidecarUser } from "../../../server/pki/sidecar-user.ts";
import { defaultSkyDnsPrefix } from "../../discovery/dns/records.ts";
import type { Environment } from "../client/flag-values.ts";
import { variablesOf } from "../client/global-flags.ts";
import { hasRegistry } from "./resolve-sidecars.ts";
import type { SettingsTable } from "./settings-table.ts";

/**
 * Returns the user that the registry sidecar needs, or undefined if there is no such sidecar or the environment gives it
 * credentials. It reads the registry and the SkyDNS records; only the health checker writes, and only to the registry.
 */
export function sidecarUserOf(table: SettingsTable, environment: Environment): SidecarUser | undefined {
  const hasCredentials = ["user", "auth-jwt-token"]
    .flatMap(variablesOf)
    .some((name) => variableText(environment[name]));
  if (!hasRegistry(table) || hasCredentials) return undefined;
  const served = table.setting("registry-namespace")?.text ?? variableText(environment["QUORATECTL_NAMESPACE"]) ?? "";
  const setting = table.setting("service-prefix")?.text ?? variableText(environment["QUORATECTL_SERVICE_PREFIX"]);
  const prefix = served + parseServicePrefix(setting);
  // The name must fit in a certificate.
  const label = /^[\w./-]{0,40}$/.test(prefix)
    ? prefix
    : createHash("sha256").update(prefix).digest("hex").slice(0, 40);
  const suffix = prefix === "" ? "" : `@${label}`;
  const skydns = permissionOn("read", `${served}${defaultSkyDnsPrefix}/`);
  return table.string("registry-check-allow") === ""
    ? { name: `sidecar-discovery${suffix}`, permissions: [permissionOn("read", prefix), skydns] }
    : { name: `sidecar-checker${suffix}`, permissions: [permissionOn("read-write", prefix), skydns] };
}

function permissionOn(type: Permission["type"], prefix: string): Permission {
  const from = byteStringFrom(Buffer.from(prefix));
  return { type, range: { kind: "interval", from: from || "\0", to: endOfPrefix(from) } };
}
