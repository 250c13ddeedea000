// `service drain|resume|set-weight|add-persistent|delete-persistent`: the commands that operators use on instances.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import {
  checkedService,
  type InstanceRequestResult,
  Registry,
  type ServiceInstance,
} from "../../../recipes/for-tools.ts";
import type { CallOptions } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";
import { advise, checked, instanceFlags, instanceOf, readWeight } from "./arguments.ts";
import { probeFlags, readPersistentProbes } from "./checks.ts";

export const noCheckerWarning = (services: readonly string[]): string =>
  `no health checker is running for ${services.join(", ")}, so the status of persistent instances is not updated: ` +
  "run quorate registry serve --check-allow NETWORK:PORT";

const instanceHelp =
  "<instance> is an address or ID, as shown by service show. If several processes share it, all of them are changed.";

/** The instances that a command names, and what it needs to change them. */
interface Selection {
  readonly registry: Registry;
  readonly service: string;
  readonly instances: readonly ServiceInstance[];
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
    throw new CommandError(
      `service ${service} has no instance ${wanted}: run quorate service show ${shellQuotePositional(service)}`,
    );
  }
  return { registry, service, instances, wait };
}

const failures: { readonly [result in InstanceRequestResult]?: string } = {
  unconfirmed:
    "its process did not confirm the request; it is paused or has exited. " +
    "Check its state with quorate service show",
  unsupported: "the library that registered it does not support this; change it through its own process",
  notFound: "it is no longer registered",
};

/** Sends a request to each selected instance, and fails unless all of them carry it out. */
async function request(
  context: CommandContext,
  { service, instances }: Selection,
  [verb, done]: readonly [verb: string, done: string],
  send: (instance: ServiceInstance) => Promise<InstanceRequestResult>,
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
  uses: { declaredIn: ["registers"] },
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
  uses: { declaredIn: ["registers"] },
  summary: "Resumes traffic to a drained instance",
  details: `${instanceHelp} An unhealthy instance receives traffic once its checks pass.`,
  async run(context) {
    const selection = await select(context, resume, 2);
    await request(context, selection, ["resume", "is resumed"], (one) =>
      selection.registry.resume(one, selection.wait),
    );
  },
};

const setWeight: Command = {
  name: "service set-weight",
  usage: "<name> <instance> <weight>",
  uses: { declaredIn: ["registers"] },
  summary: "Sets the load balancing weight of an instance",
  details: `${instanceHelp} A process keeps the weight until it restarts.`,
  async run(context) {
    const value = readWeight(context.args[2] ?? "1", "weight");
    const selection = await select(context, setWeight, 3);
    await request(context, selection, ["set the weight of", `has weight ${value}`], (one) =>
      selection.registry.setWeight(one, value, selection.wait),
    );
  },
};

const addPersistent: Command = {
  name: "service add-persistent",
  usage: "<name>",
  uses: { declaredIn: ["registers"] },
  summary: "Adds or replaces a persistent instance, such as a database",
  details:
    "The instance stays registered until service delete-persistent. With checks, it receives traffic only while all of them " +
    "pass, which requires a checker: see --check-allow of registry serve. A replaced instance keeps its weight unless --weight is given." +
    "\n\nExample: quorate service add-persistent db --address 10.0.0.5:5432 --check-tcp 10.0.0.5:5432",
  flags: [
    ...instanceFlags,
    ...probeFlags,
    flag.string(
      "check-run-on",
      "IP address of the host whose checker must run the checks, as for a check of localhost",
    ),
  ],
  async run(context) {
    context.expectAtMost(1, "service add-persistent takes one name");
    const instance = instanceOf(context, "add-persistent");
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

const deletePersistent: Command = {
  name: "service delete-persistent",
  usage: "<name> <instance>",
  uses: { declaredIn: ["registers"] },
  summary: "Deletes a persistent instance",
  details: "<instance> is an address or ID, as shown by service show.",
  async run(context) {
    const { registry, service, instances, wait } = await select(context, deletePersistent, 2);
    const persistent = instances.filter(({ kind }) => kind === "persistent");
    if (persistent.length === 0) {
      const reason = "it is not a persistent instance; stop its process, or run quorate service drain";
      throw new CommandError(`failed to delete ${service} at ${instances[0]!.address}: ${reason}`);
    }
    for (const { id } of persistent) {
      await registry.persistent.remove({ service, id }, wait).catch(advise(context, "readwrite", `${service}/`));
      await context.out.write(`instance ${id} of ${service} is deleted\n`);
    }
  },
};

export const manageCommands: readonly Command[] = [drain, resume, setWeight, addPersistent, deletePersistent];
