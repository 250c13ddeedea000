// Maps the first word of each client command to its module, in the order of `quorate help`. Running a command imports only
// its own module.
import type { Command } from "./command.ts";
import type { CommandTable } from "./command-description.ts";

/** The commands under each heading of `quorate --help`. */
export const commandSections: { readonly [title: string]: CommandTable<Command> } = {
  "Keys and leases": new Map([
    ["get", () => import("../commands/get.ts")],
    ["put", () => import("../commands/put.ts")],
    ["del", () => import("../commands/del.ts")],
    ["txn", () => import("../commands/txn.ts")],
    ["watch", () => import("../commands/watch.ts")],
    ["lease", () => import("../commands/lease.ts")],
    ["export", () => import("../commands/export.ts")],
    ["import", () => import("../commands/import.ts")],
    ["undo", () => import("../commands/undo.ts")],
  ]),
  Applications: new Map([
    ["run", () => import("../commands/run.ts")],
    ["lock", () => import("../commands/lock.ts")],
    ["elect", () => import("../commands/elect.ts")],
    ["job", () => import("../commands/job.ts")],
    ["queue", () => import("../commands/queue.ts")],
    ["topic", () => import("../commands/topic.ts")],
    ["service", () => import("../commands/service.ts")],
    ["config", () => import("../commands/config.ts")],
  ]),
  "Cluster setup": new Map([
    ["init", () => import("../commands/init.ts")],
    ["install", () => import("../commands/install.ts")],
    ["uninstall", () => import("../commands/install.ts")],
    ["member", () => import("../commands/member.ts")],
  ]),
  Maintenance: new Map([
    ["snapshot", () => import("../commands/snapshot.ts")],
    ["compaction", () => import("../commands/compaction.ts")],
    ["defrag", () => import("../commands/maintenance.ts")],
    ["alarm", () => import("../commands/maintenance.ts")],
    ["move-leader", () => import("../commands/maintenance.ts")],
    ["downgrade", () => import("../commands/downgrade.ts")],
    ["make-mirror", () => import("../commands/make-mirror.ts")],
  ]),
  Diagnostics: new Map([
    ["doctor", () => import("../commands/doctor.ts")],
    ["endpoint", () => import("../commands/endpoint.ts")],
    ["top", () => import("../commands/top.ts")],
    ["history", () => import("../commands/history.ts")],
    ["explain", () => import("../commands/explain.ts")],
    ["console", () => import("../commands/console.ts")],
    ["check", () => import("../commands/check.ts")],
    ["hashkv", () => import("../commands/snapshot-file.ts")],
  ]),
  "Access and limits": new Map([
    ["auth", () => import("../commands/auth.ts")],
    ["app", () => import("../commands/app.ts")],
    ["user", () => import("../commands/user.ts")],
    ["role", () => import("../commands/role.ts")],
    ["cert", () => import("../commands/cert.ts")],
    ["token", () => import("../commands/token.ts")],
    ["quota", () => import("../commands/quota.ts")],
    ["rate-limit", () => import("../commands/quota.ts")],
  ]),
  Proxies: new Map([
    ["registry", () => import("../commands/registry.ts")],
    ["gateway", () => import("../commands/gateway.ts")],
    ["grpc-proxy", () => import("../commands/grpc-proxy.ts")],
  ]),
  "Command line": new Map([
    ["context", () => import("../commands/context.ts")],
    ["completion", () => import("../commands/completion.ts")],
    ["options", () => import("../commands/options.ts")],
    ["version", () => import("../commands/version.ts")],
  ]),
};

export const commandTable: CommandTable<Command> = new Map(
  Object.values(commandSections).flatMap((table) => [...table]),
);
