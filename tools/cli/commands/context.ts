// `context set|use|list|show|delete`: named clusters, each with its credentials and a namespace.

import { existsSync, readdirSync, rmSync } from "node:fs";
import { dirname, resolve } from "node:path";
import {
  type Context,
  type ContextFile,
  contextPathOf,
  contextsDirOf,
  isContextName,
  parseContext,
  readContext,
} from "../../../sdk/context.ts";
import { readTls } from "../../../sdk/for-recipes.ts";
import { writePrivateFile } from "../../../server/pki/pki-dir.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { globalFlags } from "../client/global-flags.ts";
import { promptPassword } from "../client/prompt.ts";
import { clusterSettingOf, currentContextOf, currentFileOf, labelOf } from "../client/select-context.ts";
import { flag } from "../flag.ts";
import { lines, print, table } from "../printers/report.ts";

const tlsFlags = { cacert: "ca", cert: "cert", key: "key" } as const;
const storedFlags = [
  "endpoints",
  "namespace",
  "service-prefix",
  "user",
  "password",
  "auth-jwt-token",
  ...Object.keys(tlsFlags),
];

/** Rejects the global flags that a `context` command would ignore. */
function checkFlags(context: CommandContext, accepted: readonly string[] = []): void {
  const unused = globalFlags.find(
    ({ name }) => context.flags.isGiven(name) && !["write-out", ...accepted].includes(name),
  );
  if (unused !== undefined) throw badArguments(`this context command does not accept --${unused.name}`);
}

function nameOf(context: CommandContext, verb: string): string {
  const name = context.onlyArgument(`context ${verb} takes one name`);
  if (isContextName(name)) return name;
  throw badArguments("invalid context name: expected letters, digits, dots, dashes and underscores");
}

const write = (path: string, text: string): Promise<void> =>
  writePrivateFile(path, text).catch((cause: Error) => {
    throw new CommandError(`failed to write ${path}: ${cause.message}`, exitStatus.io, { cause });
  });

/** Describes a context without its secrets. */
function describe({ name, path, endpoints, namespace, servicePrefix, tls = {}, username, password, token }: Context) {
  const shown = Object.entries(tls).map(([field, value]) => [
    field,
    /^(ca|cert|key)$/.test(field) ? "(inline)" : value,
  ]);
  const hidden = (secret: string | undefined): string | undefined => secret && "(hidden)";
  const login = { username, password: hidden(password), token: hidden(token) };
  return { name, path, endpoints, namespace, servicePrefix, ...Object.fromEntries(shown), ...login };
}

async function tlsOf({ flags }: CommandContext, old: ContextFile["tls"]): Promise<ContextFile["tls"]> {
  const tls = { ...old };
  for (const [name, field] of Object.entries(tlsFlags).filter(([name]) => flags.isGiven(name))) {
    delete tls[field];
    delete tls[`${field}File`];
    if (flags.string(name) !== "") tls[`${field}File`] = resolve(flags.string(name));
  }
  // Reading validates the files, and that the key matches the certificate.
  const pems = await readTls(() => tls);
  for (const field of flags.boolean("embed-certs") ? Object.values(tlsFlags) : []) {
    delete tls[`${field}File`];
    if (pems?.[field] !== undefined) tls[field] = pems[field].toString();
  }
  return Object.keys(tls).length === 0 ? undefined : tls;
}

/** A new user or token replaces the whole login, so that one user's password is never sent for another. */
async function loginOf({ flags, io }: CommandContext, old: Partial<ContextFile>) {
  const given = (name: string): string | undefined => (flags.isGiven(name) ? flags.string(name) : undefined);
  const [user, token] = [given("user"), given("auth-jwt-token")];
  const password = flags.boolean("prompt-password") ? await promptPassword("Password:", io) : given("password");
  if (user === undefined && token === undefined) {
    return { username: old.username, password: (password ?? old.password) || undefined, token: old.token };
  }
  const [, username = user, inline] = (password === undefined && /^(.*?):(.*)$/s.exec(user ?? "")) || [];
  return { username: username || undefined, password: password || inline || undefined, token: token || undefined };
}

const set: Command = {
  name: "context set",
  usage: "<name|path>",
  summary: "Creates or changes a context: a cluster, the credentials for it and a namespace",
  details:
    `Stores the flags ${storedFlags.map((name) => `--${name}`).join(", ")}; not their variables. Settings that are not ` +
    "given are kept, and an empty value removes one. The file has mode 0600.\n\n" +
    "Example: quorate context set staging --endpoints https://10.0.0.1:2379 --cacert ca.pem --user ann --namespace staging/",
  flags: [
    flag.boolean("embed-certs", "Store the contents of the certificate and key files instead of their paths"),
    flag.boolean("prompt-password", "Prompt for the password and store it; without one, every command prompts"),
  ],
  async run(context) {
    const { flags, io } = context;
    checkFlags(context, storedFlags);
    const name = context.onlyArgument("context set takes one name, or the path of a file");
    const path = contextPathOf(name, io.environment);
    const old: Partial<ContextFile> = existsSync(path) ? readContext(name, io.environment) : {};
    const endpoints = flags.isGiven("endpoints") ? flags.list("endpoints") : old.endpoints;
    if (endpoints === undefined) throw badArguments("a new context requires --endpoints");
    const namespace = flags.isGiven("namespace") ? flags.string("namespace") || undefined : old.namespace;
    const servicePrefix = flags.isGiven("service-prefix")
      ? flags.string("service-prefix") || undefined
      : old.servicePrefix;
    const [tls, login] = [await tlsOf(context, old.tls), await loginOf(context, old)];
    const fallbacks = flags.isGiven("endpoints") ? undefined : old.fallbacks;
    const file = parseContext(
      JSON.stringify({ version: 1, endpoints, namespace, servicePrefix, tls, ...login, fallbacks }),
      dirname(path),
    );
    const isLoginGiven = ["user", "password", "auth-jwt-token", "prompt-password"].some((one) => flags.isGiven(one));
    const keepsSecret = (file.password ?? file.token) !== undefined && !isLoginGiven;
    if (keepsSecret && !file.endpoints.some((url) => old.endpoints?.includes(url))) {
      throw badArguments(
        `failed to set context ${name}: all endpoints are new, so its password or token could go to another cluster; ` +
          "give the login again, or delete the context first",
      );
    }
    await write(path, `${JSON.stringify(file, null, 2)}\n`);
    await print(context, describe({ ...file, name, path }), () => lines([`Saved context ${name} in ${path}`]));
  },
};

const use: Command = {
  name: "context use",
  usage: "<name>",
  summary: 'Makes a context the default of this user\'s commands; "" for none',
  details: "Applications never use the current context. They select one with QUORATECTL_CONTEXT.",
  async run(context) {
    const { flags, io } = context;
    checkFlags(context);
    const name = context.args.join(" ") === "" && context.args.length === 1 ? "" : nameOf(context, "use");
    if (name !== "") readContext(name, io.environment);
    const file = currentFileOf(io.environment);
    if (file !== undefined) await write(file, `${name}\n`);
    const setting = flags.isSet("context") ? "context" : clusterSettingOf(flags);
    if (name !== "" && setting !== undefined) {
      context.warn(`Warning: ${labelOf(setting, flags, io.environment)} is set, and overrides the current context`);
    }
    await print(context, { current: name || null }, () => `The current context is ${name || "unset"}\n`);
  },
};

const list: Command = {
  name: "context list",
  summary: "Lists the contexts, and marks the current one",
  async run(context) {
    const { environment } = context.io;
    checkFlags(context);
    context.expectAtMost(0, "context list takes no arguments");
    const dir = contextsDirOf(environment);
    const current = currentContextOf(environment);
    const names = (dir !== undefined && existsSync(dir) ? readdirSync(dir) : []).map(
      (file) => /^(.*)\.json$/.exec(file)?.[1] ?? "",
    );
    const entries = names
      .filter(isContextName)
      .sort()
      .flatMap((name) => {
        try {
          return [{ ...describe(readContext(name, environment)), isCurrent: name === current }];
        } catch (error) {
          context.warn(`Warning: ${(error as Error).message}`);
          return [];
        }
      });
    const rows = entries.map(({ isCurrent, name, endpoints, namespace = "", username = "" }) => [
      isCurrent ? "*" : "",
      name,
      endpoints.join(),
      namespace,
      username,
    ]);
    await print(context, entries, () =>
      rows.length === 0
        ? "No contexts. Create one with quorate context set.\n"
        : table(["Current", "Name", "Endpoints", "Namespace", "User"], rows),
    );
  },
};

const show: Command = {
  name: "context show",
  usage: "[name|path]",
  summary: "Shows a context without its secrets; by default, the one that commands would use",
  async run(context) {
    const { flags, io, args } = context;
    checkFlags(context, args.length === 0 ? ["context"] : []);
    context.expectAtMost(1, "context show takes one name");
    const setting = flags.isSet("context") ? undefined : clusterSettingOf(flags);
    if (args.length === 0 && setting !== undefined) {
      throw new CommandError(`no context is in use, because ${labelOf(setting, flags, io.environment)} is set`);
    }
    const name = args[0] ?? (flags.isSet("context") ? flags.string("context") : currentContextOf(io.environment));
    if (name === "") throw new CommandError("no context is in use: run quorate context use NAME");
    const shown = describe(readContext(name, io.environment));
    const fields = Object.entries(shown).filter(([, value]) => value !== undefined);
    await print(context, shown, () => lines(fields.map(([field, value]) => `${field}: ${value}`)));
  },
};

const remove: Command = {
  name: "context delete",
  usage: "<name>",
  summary: "Deletes a context, and unsets it if it is the current one",
  async run(context) {
    const { environment } = context.io;
    checkFlags(context);
    const name = nameOf(context, "delete");
    const path = contextPathOf(name, environment);
    if (!existsSync(path)) throw new CommandError(`failed to delete context ${name}: ${path} does not exist`);
    const wasCurrent = currentContextOf(environment) === name;
    rmSync(path);
    if (wasCurrent) rmSync(currentFileOf(environment)!);
    const text = `Deleted context ${name}${wasCurrent ? "; the current context is unset" : ""}\n`;
    await print(context, { name, wasCurrent }, () => text);
  },
};

export const commands: readonly Command[] = [set, use, list, show, remove];
