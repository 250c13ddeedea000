// `service drain|resume|weight|add|remove|checker`: the commands that operators use on instances.

import { type DrainResult, type InstanceInspection, Registry } from "../../../recipes/index.ts";
import { ProbeAllowList } from "../../../recipes/internal.ts";
import { checkedService } from "../../../recipes/registry/records/endpoint-record.ts";
import type { CallOptions } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { runService } from "../client/service.ts";
import { advise, checked, instanceFlags, readInstance, readWeight } from "./arguments.ts";
import { probeFlags, readPersistentProbes } from "./checks.ts";

export const noCheckerWarning = (services: readonly string[]): string =>
  `no health checker is running for ${services.join(", ")}, so the status of persistent instances is not updated: ` +
  "run quorate service checker --check-allow NETWORK:PORT";

const instanceHelp =
  "<instance> is an address or ID, as shown by service show. If several processes share it, all of them are changed.";

/** The instances that a command names, and what it needs to change them. */
interface Selection {
  readonly registry: Registry;
  readonly service: string;
  readonly instances: readonly InstanceInspection[];
  readonly wait: CallOptions;
}

async function select(context: CommandContext, { name: command, usage }: Command, count: number): Promise<Selection> {
  const [name = "", wanted] = context.args;
  if (context.args.length !== count) throw badArguments(`invalid arguments: run quorate ${command} ${usage}`);
  const service = checked(() => checkedService(name));
  const registry = new Registry(await context.client());
  const wait = { timeout: context.flags.durationMs("command-timeout") };
  const all = await registry.inspect(service, wait).catch(advise(context, "readwrite", `${service}/`));
  const byId = all.filter(({ id, key }) => id === wanted || key === wanted);
  const instances = byId.length > 0 ? byId : all.filter(({ address }) => address === wanted);
  if (instances.length === 0) {
    throw new CommandError(`service ${service} has no instance ${wanted}: run quorate service show ${service}`);
  }
  return { registry, service, instances, wait };
}

const failures: { readonly [result in DrainResult]?: string } = {
  unconfirmed:
    "its process did not confirm the request; it is paused, has exited, or uses an older version of the SDK. " +
    "Check its state with quorate service show",
  unsupported: "the library that registered it does not support this; change it through its own process",
  notFound: "it is no longer registered",
};

/** Sends a request to each selected instance, and fails unless all of them carry it out. */
async function request(
  context: CommandContext,
  { service, instances }: Selection,
  [verb, done]: readonly [verb: string, done: string],
  send: (instance: InstanceInspection) => Promise<DrainResult>,
): Promise<void> {
  const results = await Promise.all(instances.map(send)).catch(advise(context, "readwrite", `${service}/`));
  const errors: string[] = [];
  for (const [index, result] of results.entries()) {
    const subject = `${service} at ${instances[index]!.address}`;
    if (failures[result] !== undefined) errors.push(`failed to ${verb} ${subject}: ${failures[result]}`);
    else if (result === "done") await context.out.write(`${subject} ${done}\n`);
    else await context.out.write(`${subject} is deregistered until its process registers it again\n`);
  }
  if (errors.length > 0) throw new CommandError(errors.join("\n"));
}

const drain: Command = {
  name: "service drain",
  usage: "<name> <instance>",
  summary: "Stops traffic to an instance without stopping its process",
  details: `${instanceHelp} The drain lasts until service resume, or until the process restarts.`,
  async run(context) {
    const selection = await select(context, drain, 2);
    await request(context, selection, ["drain", "is drained"], (one) => selection.registry.drain(one, selection.wait));
  },
};

const resume: Command = {
  name: "service resume",
  usage: "<name> <instance>",
  summary: "Resumes traffic to a drained instance",
  details: `${instanceHelp} An unhealthy instance receives traffic once its checks pass.`,
  async run(context) {
    const selection = await select(context, resume, 2);
    await request(context, selection, ["resume", "is resumed"], (one) =>
      selection.registry.resume(one, selection.wait),
    );
  },
};

const weight: Command = {
  name: "service weight",
  usage: "<name> <instance> <weight>",
  summary: "Sets the load balancing weight of an instance",
  details: `${instanceHelp} A process keeps the weight until it restarts.`,
  async run(context) {
    const value = readWeight(context.args[2] ?? "1", "weight");
    const selection = await select(context, weight, 3);
    await request(context, selection, ["set the weight of", `has weight ${value}`], (one) =>
      selection.registry.setWeight(one, value, selection.wait),
    );
  },
};

const add: Command = {
  name: "service add",
  usage: "<name>",
  summary: "Adds or replaces a persistent instance, such as a database",
  details:
    "The instance stays registered until service remove. With checks, it receives traffic only while all of them " +
    "pass, which requires a running service checker. A replaced instance keeps its weight unless --weight is given." +
    "\n\nExample: quorate service add db --address 10.0.0.5:5432 --check-tcp 10.0.0.5:5432",
  flags: [
    ...instanceFlags,
    ...probeFlags,
    flag.string(
      "check-run-on",
      "IP address of the host whose checker must run the checks, as for a check of localhost",
    ),
  ],
  async run(context) {
    context.expectAtMost(1, "service add takes one name");
    const instance = readInstance(context, "add");
    const checks = readPersistentProbes(context.flags, instance.address);
    const registry = new Registry(await context.client());
    const timeout = context.flags.durationMs("command-timeout");
    const { service, id } = await registry.persistent
      .add({ ...instance, checks, timeout })
      .catch(advise(context, "readwrite", `${instance.service}/`));
    const next = checks.length === 0 ? "" : "; it receives traffic while a health checker finds it healthy";
    await context.out.write(`instance ${id} of ${service} is added${next}\n`);
  },
};

const remove: Command = {
  name: "service remove",
  usage: "<name> <instance>",
  summary: "Removes a persistent instance",
  details: "<instance> is an address or ID, as shown by service show.",
  async run(context) {
    const { registry, service, instances, wait } = await select(context, remove, 2);
    const persistent = instances.filter(({ kind }) => kind === "persistent");
    if (persistent.length === 0) {
      const reason = "it is not a persistent instance; stop its process, or run quorate service drain";
      throw new CommandError(`failed to remove ${service} at ${instances[0]!.address}: ${reason}`);
    }
    for (const { id } of persistent) {
      await registry.persistent.remove({ service, id }, wait).catch(advise(context, "readwrite", `${service}/`));
      await context.out.write(`instance ${id} of ${service} is removed\n`);
    }
  },
};

const checker: Command = {
  name: "service checker",
  usage: "[prefix]",
  summary: "Runs the health checks of persistent instances until interrupted",
  details:
    "Run several with the same flags for availability; one is elected for each service. Without [prefix] it checks " +
    "all services.\n\nExample: quorate service checker --check-allow 10.0.0.0/8:5432,10.0.0.0/8:8000-8999",
  flags: [
    flag.list("check-allow", "Networks and ports that probes may connect to, such as 10.0.0.0/8:5432 or [::1]:*"),
    flag.integer("check-max-concurrency", "Maximum number of probes in flight", "64"),
    flag.duration("check-min-interval", "Shortest interval of a check; shorter ones are raised to it", "1s"),
  ],
  async run(context) {
    context.expectAtMost(1, "service checker takes at most a prefix");
    const { args, flags } = context;
    const [prefix = ""] = args;
    const allow = flags.list("check-allow");
    if (allow.length === 0) {
      throw badArguments("service checker requires --check-allow, such as --check-allow 10.0.0.0/8:5432");
    }
    checked(() => new ProbeAllowList(allow));
    const registry = new Registry(await context.client());
    await runService(context, async (root) => {
      const logger = root.child("cli/service");
      const running = await registry
        .startHealthChecker({
          ...{ prefix, allow, minInterval: flags.durationMs("check-min-interval") },
          maxConcurrency: Number(flags.integer("check-max-concurrency")),
        })
        .catch(advise(context, "readwrite", prefix))
        .catch((error: Error) => {
          throw error instanceof CommandError ? error : new CommandError(error.message, 1, { cause: error });
        });
      running.on("warning", (error) =>
        logger.log("warn", "health checker failed; retrying", { error: error as Error }),
      );
      running.on("change", ({ service, id, check: { id: check, status, output } }) =>
        logger.log(status === "passing" ? "info" : "warn", "check changed", { service, id, check, status, output }),
      );
      logger.log("info", "health checker started", { prefix, allow: allow.join(",") });
      return running;
    });
  },
};

export const manageCommands: readonly Command[] = [drain, resume, weight, add, remove, checker];
