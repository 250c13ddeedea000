// `app create|delete`: the user, role and credentials of an application, derived from what it does.

import { randomBytes, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { type ContextFile, endpointsIn, readContext } from "../../../sdk/context.ts";
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { defaultServicePrefix, parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { readTls as loadTls, prefixEnd, rpcMethods } from "../../../sdk/internal.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { PkiDir, writePrivateFile } from "../../pki/pki-dir.ts";
import { caFileOf } from "../../pki/pki-paths.ts";
import { ignoreCodes } from "../../tools/diagnostics/client-errors.ts";
import { certificateList } from "../../tools/diagnostics/credentials.ts";
import { certificateNames } from "../../transport/tls/certificate.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import { readTls, withScheme } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { issueCertificate } from "../credentials/certificates.ts";
import { pkiDirOf } from "../credentials/local-credentials.ts";
import { checkOutputFormat, lines, print, table } from "../printers/report.ts";

interface Grant {
  readonly type: RolePermission["type"];
  readonly key: string;
  readonly isPrefix: boolean;
}

const prefix = (type: RolePermission["type"], name: string): Grant => ({ type, key: `${name}/`, isPrefix: true });

/** What each flag for the application's data grants for a name. The source is docs/guide/permissions.md. */
const needs: { readonly [flag: string]: (name: string) => readonly Grant[] } = {
  config: (name) => [{ type: "read", key: `${name}/current`, isPrefix: false }, prefix("readwrite", `${name}/reports`)],
  keys: (name) => [prefix("readwrite", name)],
  locks: (name) => [prefix("readwrite", name)],
  values: (name) => [{ type: "readwrite", key: name, isPrefix: false }, prefix("readwrite", name)],
};

function checkName(name: string): string {
  // A trailing slash would grant `name//`, which no recipe uses.
  if (/^[^\p{Cc}/](\P{Cc}*[^\p{Cc}/])?$/u.test(name)) return name;
  throw badArguments(`invalid name ${JSON.stringify(name)}: expected a name that neither starts nor ends with a slash`);
}

const rolePrefix = "app:";

/** Whether `other` is the role of an application whose name is a parent or child path of the name in `role`. */
const areNested = (role: string, other: string): boolean =>
  other.startsWith(rolePrefix) && (other.startsWith(`${role}/`) || role.startsWith(`${other}/`));

/** The namespace is part of the user's name, so that each environment has its own user. */
function identityOf(context: CommandContext, verb: string) {
  const name = checkName(context.onlyArgument(`app ${verb} takes one name`));
  const user = `${context.namespace}${name}`;
  return { name, user, role: rolePrefix + user };
}

/** @throws CommandError if a flag for data would grant keys of the registry, which discovery and callers can read. */
function grantsOf({ flags, namespace }: CommandContext, name: string): Grant[] {
  const servicePrefix = parseServicePrefix(flags.string("service-prefix"));
  const calls = flags.list("calls").map((service) => prefix("read", servicePrefix + checkName(service)));
  const data = Object.entries(needs).flatMap(([each, grants]) => flags.list(each).map(checkName).flatMap(grants));
  const inRegistry = data.find(
    ({ key, isPrefix }) => key.startsWith(servicePrefix) || (isPrefix && servicePrefix.startsWith(key)),
  );
  if (servicePrefix !== "" && inRegistry !== undefined) {
    throw badArguments(
      `failed to grant ${inRegistry.key}: it overlaps with the service registry under ${servicePrefix}; choose another name`,
    );
  }
  const all = [...calls, ...data, prefix("readwrite", servicePrefix + name)];
  return onePerRange(all).map((grant) => ({ ...grant, key: namespace + grant.key }));
}

/** A role has one permission per range, so read-write access replaces read access. */
function onePerRange(grants: readonly Grant[]): Grant[] {
  const byRange = new Map<string, Grant>();
  for (const grant of grants) {
    const range = `${grant.isPrefix} ${grant.key}`;
    if (byRange.get(range)?.type !== "readwrite") byRange.set(range, grant);
  }
  return [...byRange.values()];
}

const create: Command = {
  name: "app create",
  usage: "<name>",
  summary: "Creates the user, role and credentials of an application",
  details:
    "The application may register as <name>. It can use no other keys than the flags name. " +
    "Its credentials go into one file; set QUORATECTL_CONTEXT to its path. With managed certificates, run the command on a " +
    "member: the file then has a new certificate, which the SDK renews. Otherwise it has a password. Running the command again " +
    "replaces the permissions; earlier credentials stay valid.\n\n" +
    "Example: quorate app create shop --calls billing,search --config releases/shop --locks jobs/nightly",
  flags: [
    flag.list("calls", "Services that it resolves or calls"),
    flag.list("config", "Configurations whose releases it loads"),
    flag.list("keys", "Prefixes of the keys that it reads and writes, without the final slash"),
    flag.list("locks", "Locks, elections, semaphores, groups, queues and topics that it uses"),
    flag.list("values", "Counters, shared values, barriers, schedules and run-once jobs that it uses"),
    flag.string(
      "output",
      "File for the credentials, or - for stdout; defaults to <name>.context.json, after the namespace",
      "",
      "o",
    ),
    flag.duration("ttl", "Lifetime of the certificate and of each renewal", "2160h"),
  ],
  async run(context) {
    const { name, user, role } = identityOf(context, "create");
    const grants = grantsOf(context, name);
    checkOutputFormat(context);
    const out = context.flags.string("output") || `${encodeURIComponent(user.replaceAll("/", "-"))}.context.json`;
    const path = out === "-" ? undefined : resolve(out);
    const client = await context.client();
    const { users, roles } = client.auth;
    const held = (await users.get(user).catch(ignoreCodes("NOT_FOUND")))?.roles;
    const before = (await roles.get(role).catch(ignoreCodes("NOT_FOUND")))?.permissions;
    // An earlier run that was interrupted leaves the role, and a user that does not have it yet.
    const wasInterrupted = held?.length === 0 && before !== undefined;
    if (held !== undefined && !held.includes(role) && !wasInterrupted) {
      throw new CommandError(`failed to create ${user}: a user of that name exists, and is not an application`);
    }
    const overlapping = (await roles.list()).roles.find((other) => areNested(role, other));
    if (overlapping !== undefined && before === undefined) {
      throw new CommandError(
        `failed to create ${user}: its name is nested with that of ${overlapping.slice(rolePrefix.length)}, so their keys may overlap; choose another name`,
      );
    }
    const file = await credentialsOf(context, client, { user, path, hasUser: held !== undefined });
    const isKept = file === undefined;
    // The file comes first, so that an interrupted run cannot leave a user whose password is lost.
    const text = `${JSON.stringify(file, null, 2)}\n`;
    if (path === undefined) await context.out.write(text);
    else if (file !== undefined) {
      await writePrivateFile(path, text).catch((cause: Error) => {
        throw new CommandError(`failed to write ${path}: ${cause.message}`, exitStatus.io, { cause });
      });
    }
    if (before === undefined) await roles.add(role);
    // Grant before revoking, so that a running application never lacks a permission that it keeps.
    for (const { type, key, isPrefix } of grants)
      await roles.grantPermission(role, type, isPrefix ? { prefix: key } : key);
    for (const { key, keyBytes, rangeEndBytes } of before ?? []) {
      const endOf = ({ isPrefix }: Grant): Uint8Array => (isPrefix ? prefixEnd(keyBytes) : new Uint8Array());
      if (grants.some((grant) => grant.key === key && Buffer.compare(endOf(grant), rangeEndBytes) === 0)) continue;
      await client.raw.call(rpcMethods.auth.roleRevokePermission, { role, key: keyBytes, rangeEnd: rangeEndBytes });
      context.warn(`Revoked the permission for ${JSON.stringify(key)}, which is not among the flags.`);
    }
    if (held === undefined) await users.add(user, (file ?? readContext(path!, {})).password);
    await users.grantRole(user, role);
    if (!(await client.auth.status()).isEnabled)
      context.warn("Auth is disabled, so the permissions have no effect yet.");
    if (path === undefined) return;
    const rows = grants.map(({ type, key, isPrefix }) => [type, isPrefix ? `${key}*` : key]);
    await print(context, { user, role, permissions: grants, context: path, isFileKept: isKept }, () =>
      [
        table(["Permission", "Keys"], rows),
        lines([
          isKept
            ? `Kept the credentials of ${user}. The application uses them with:`
            : `Give the file to the application ${user}, and set:`,
          "",
          `  QUORATECTL_CONTEXT=${shellQuote(path)}`,
        ]),
      ].join("\n"),
    );
  },
};

/**
 * Returns the contents of the file at `path`, or undefined if it already has the user's password and service prefix.
 *
 * @throws CommandError if a file exists that is not this user's in this cluster.
 */
async function credentialsOf(
  context: CommandContext,
  client: Client,
  { user, path, hasUser }: { readonly user: string; readonly path: string | undefined; readonly hasUser: boolean },
): Promise<ContextFile | undefined> {
  const { flags, namespace } = context;
  const own = await loadTls(readTls(flags, ""));
  const isTls = own !== undefined || !flags.boolean("insecure-transport");
  const endpoints = withScheme(await context.endpoints(), isTls);
  const setting = flags.string("service-prefix");
  const servicePrefix = setting === defaultServicePrefix ? undefined : setting;
  const common = {
    version: 1,
    endpoints,
    ...(namespace && { namespace }),
    ...(servicePrefix && { servicePrefix }),
  } as const;
  const old = path !== undefined && existsSync(path) ? readContext(path, {}) : undefined;
  const foreign = new CommandError(
    `failed to use ${path}: it is not the file of ${user} in this cluster; delete it, or set --output`,
  );
  const dirPath = pkiDirOf(flags, context.io.environment);
  // The directory may belong to another cluster than the flags name.
  if (dirPath !== undefined && flags.string("cacert") === caFileOf(dirPath, "client")) {
    const dir = new PkiDir(dirPath);
    const held = old?.tls?.cert === undefined ? undefined : new X509Certificate(old.tls.cert);
    const isOwn =
      held &&
      certificateNames(held).commonName === user &&
      dir.trusted("client").some((ca) => held.verify(ca.publicKey));
    if (old !== undefined && !isOwn) throw foreign;
    const { ca, cert, key } = await issueCertificate(context, dir, user, true);
    return { ...common, tls: { ca, cert, key } };
  }
  if ((await client.raw.call(certificateList, {}).catch(ignoreCodes("UNIMPLEMENTED")))?.hasManagedCertificates) {
    throw new CommandError(
      "failed to issue the certificate: it needs the CA key; run this command on a member, without a context",
    );
  }
  if (flags.isSet("ttl")) throw badArguments("--ttl requires a cluster with managed certificates");
  if (old !== undefined) {
    if (old.username !== user || !endpoints.some((endpoint) => endpointsIn(old, [endpoint]))) throw foreign;
    if (old.servicePrefix === servicePrefix) return undefined;
    // The role is about to change, and the application must use the prefix that it grants.
    const { name: _name, path: _path, servicePrefix: _previous, ...kept } = old;
    return { ...kept, ...(servicePrefix && { servicePrefix }) };
  }
  if (hasUser) {
    throw new CommandError(
      `failed to write the credentials of ${user}: its password cannot be read. Set --output to its existing file, or run app delete first`,
    );
  }
  if (own?.cert !== undefined)
    context.warn("The file has no client certificate. Add one with `quorate context set FILE --cert --key`.");
  const ca = [own?.ca ?? []]
    .flat()
    .map((pem) => Buffer.from(pem))
    .join("");
  return { ...common, ...(ca && { tls: { ca } }), username: user, password: randomBytes(24).toString("base64url") };
}

const remove: Command = {
  name: "app delete",
  usage: "<name>",
  summary: "Deletes the user and role of an application, which locks it out",
  details:
    "Its keys stay. Its certificates work again if you create an application of the same name before they expire.",
  async run(context) {
    const { user, role } = identityOf(context, "delete");
    checkOutputFormat(context);
    const { users, roles } = (await context.client()).auth;
    if ((await roles.get(role).catch(ignoreCodes("NOT_FOUND"))) === undefined) {
      throw new CommandError(`failed to delete ${user}: it is not an application; see quorate user list`);
    }
    await users.delete(user).catch(ignoreCodes("NOT_FOUND"));
    await roles.delete(role);
    await print(context, { user, role, isDeleted: true }, () =>
      lines([`Deleted the user ${user} and the role ${role}`]),
    );
  },
};

export const commands: readonly Command[] = [create, remove];
