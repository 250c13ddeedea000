// Maps the first word of each client command to its module, in the order of `quorate help`. Running a command imports only
// its own module.
import type { Command } from "./command.ts";
import type { CommandTable } from "./command-description.ts";

export const commandTable: CommandTable<Command> = new Map([
  ["get", () => import("../commands/get.ts")],
  ["put", () => import("../commands/put.ts")],
  ["del", () => import("../commands/del.ts")],
  ["txn", () => import("../commands/txn.ts")],
  ["watch", () => import("../commands/watch.ts")],
  ["lease", () => import("../commands/lease.ts")],
  ["compaction", () => import("../commands/compaction.ts")],
  ["lock", () => import("../commands/lock.ts")],
  ["elect", () => import("../commands/elect.ts")],
  ["endpoint", () => import("../commands/endpoint.ts")],
  ["member", () => import("../commands/member.ts")],
  ["move-leader", () => import("../commands/maintenance.ts")],
  ["alarm", () => import("../commands/maintenance.ts")],
  ["defrag", () => import("../commands/maintenance.ts")],
  ["downgrade", () => import("../commands/downgrade.ts")],
  ["make-mirror", () => import("../commands/make-mirror.ts")],
  ["check", () => import("../commands/check.ts")],
  ["snapshot", () => import("../commands/snapshot.ts")],
  ["hashkv", () => import("../commands/snapshot-file.ts")],
  ["auth", () => import("../commands/auth.ts")],
  ["user", () => import("../commands/user.ts")],
  ["role", () => import("../commands/role.ts")],
  ["doctor", () => import("../commands/doctor.ts")],
  ["explain", () => import("../commands/explain.ts")],
  ["service", () => import("../commands/service.ts")],
  ["console", () => import("../commands/console.ts")],
  ["discovery", () => import("../commands/discovery.ts")],
  ["gateway", () => import("../commands/gateway.ts")],
  ["grpc-proxy", () => import("../commands/grpc-proxy.ts")],
  ["completion", () => import("../commands/completion.ts")],
  ["options", () => import("../commands/options.ts")],
  ["version", () => import("../commands/version.ts")],
]);
