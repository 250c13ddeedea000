// `service list|show|register|run`: who serves, and keeping an instance on the list, with a program or without.
import { type RegisterOptions, type Registration, Registry } from "../../../recipes/index.ts";
import { advertisedAddress } from "../../../recipes/registry/address.ts";
import { checkedId, checkedService } from "../../../recipes/registry/endpoint-record.ts";
import { type Client, ClientError } from "../../../sdk/index.ts";
import { badArguments, CommandError, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import type { Answer } from "../printers/answer.ts";
import { createPrinter } from "../printers/printer.ts";
import { readCheck } from "../service/checks.ts";
import { startProgram } from "../service/program.ts";
import { StopOrders } from "../service/signals.ts";

export const list = {
  async run(context: CommandContext): Promise<void> {
    context.expectAtMost(1, "service list takes at most a prefix");
    const [prefix = ""] = context.args;
    const registry = new Registry(await context.client());
    const timeout = context.flags.durationMs("command-timeout");
    await using services = await registry.services({ prefix, timeout }).catch(advise("read", prefix));
    await print(context, { kind: "service-list", services: services.services });
  },
};

export const show = {
  async run(context: CommandContext): Promise<void> {
    const [name] = context.args;
    if (name === undefined)
      throw badArguments("service show takes a name: type quorate service list to see what there is");
    context.expectAtMost(1, "service show takes one name");
    const registry = new Registry(await context.client());
    const timeout = context.flags.durationMs("command-timeout");
    const service = checked(() => checkedService(name));
    const instances = await registry.inspect(service, { timeout }).catch(advise("read", `${service}/`));
    if (instances.length === 0) {
      throw new CommandError(`${name} has no instances: type quorate service list to see which services have some`);
    }
    await print(context, { kind: "service-show", name, instances });
  },
};

/** Says what to type to somebody who may not do something with the keys below a prefix. */
const advise =
  (permission: "read" | "readwrite", prefix: string) =>
  (error: unknown): never => {
    if (!(error instanceof ClientError) || error.code !== "PERMISSION_DENIED") throw error;
    const grant = `quorate role grant-permission ROLE ${permission} "${prefix}" --prefix`;
    const other = prefix === "" ? ", or give a prefix that you may read" : "";
    throw new CommandError(`${error.message}: a role of the user needs it: type ${grant}${other}`);
  };

/** People get a table and programs JSON, unless something else is asked for. */
async function print(context: CommandContext, answer: Answer): Promise<void> {
  if (context.flags.isSet("write-out")) return context.print(answer);
  const isTerminal = (context.io.output as Partial<NodeJS.WriteStream>).isTTY === true;
  await context.out.write(createPrinter(isTerminal ? "table" : "json", false).print(answer));
}

export const register = {
  async run(context: CommandContext): Promise<void> {
    context.expectAtMost(1, "service register takes one name");
    const options = readRegistration(context, "register");
    using stop = onStop();
    const registry = registryFor(context, await context.client());
    const registration = await registry.register({ ...options, signal: stop.signal }).catch((error: unknown) => {
      if (stop.signal.aborted) throw new SilentExit(0);
      return advise("readwrite", `${options.service}/`)(error);
    });
    await context.out.write(`${registration.key}\n`);
    tellStates(context, registration);
    const over = new AbortController();
    registration.on("state", (state) => {
      if (isFinal(state)) over.abort();
    });
    await aborted(stop.signal, over.signal);
    const { state } = registration;
    await leave(context, registration);
    if (!stop.signal.aborted) throw new CommandError(`${options.service} at ${registration.address} ${endings[state]}`);
  },
};

export const run = {
  async run(context: CommandContext): Promise<void> {
    const { args, dashAt, flags } = context;
    if (dashAt !== 1 || args.length < 2) {
      throw badArguments(
        "service run takes a name, and a program after --: type quorate service run billing --address HOST:PORT -- PROGRAM",
      );
    }
    const options = readRegistration(context, "run");
    const drainMs = flags.durationMs("drain");
    // The program runs whether the cluster can be reached or not, and is listed as soon as it can.
    const client = await context.connect(await context.endpoints(), { lazy: true });
    using orders = new StopOrders();
    const program = await startProgram(args.slice(1), context.io.environment, (text) => context.warn(text));
    orders.passOthersTo(program);
    const over = new AbortController();
    void program.ended.then(() => over.abort());

    const isOver = AbortSignal.any([over.signal, orders.stop]);
    const registration = await registryFor(context, client)
      .register({ ...options, signal: isOver })
      .catch(async (error: unknown) => {
        if (isOver.aborted) return undefined;
        context.warn("the program is ended, since nobody would ever find it");
        program.signal("SIGTERM");
        await program.ended;
        return advise("readwrite", `${options.service}/`)(error);
      });
    if (registration !== undefined) {
      context.warn(`${options.service} at ${registration.address} is listed`);
      tellStates(context, registration);
    }
    await aborted(isOver);
    if (!over.signal.aborted) {
      if (registration !== undefined) {
        const signal = AbortSignal.any([over.signal, orders.hurry]);
        const result = await registration.drain({ drainDelay: drainMs, signal });
        if (!result.removed) context.warn(result.error.message);
      }
      orders.passAllTo(program);
    }
    const status = await program.ended;
    if (registration !== undefined) await leave(context, registration);
    if (status !== 0) throw new SilentExit(status);
  },
};

const registryFor = ({ flags }: CommandContext, client: Client): Registry =>
  new Registry(client, { session: { ttl: `${Number(flags.integer("ttl"))}s` } });

/** Everything that can be wrong with it is told before anything is begun. */
function readRegistration({ args, flags }: CommandContext, command: "register" | "run"): RegisterOptions {
  const [name] = args;
  const address = flags.text("address");
  if (name === undefined || address === "") {
    const program = command === "run" ? " -- PROGRAM" : "";
    throw badArguments(
      `service ${command} takes a name and an address: type quorate service ${command} billing --address HOST:PORT${program}`,
    );
  }
  const weight = Number(flags.text("weight"));
  if (!(weight >= 0 && Number.isFinite(weight))) {
    throw badArguments(`--weight: expected a number from 0 on, found ${flags.text("weight")}`);
  }
  const [id, zone, check] = [flags.text("id"), flags.text("zone"), readCheck(flags)];
  return {
    service: checked(() => checkedService(name)),
    address: checked(() => advertisedAddress(address, undefined)),
    weight,
    metadata: readMetadata(flags.text("metadata"), zone),
    ...(id === "" ? {} : { id: checked(() => checkedId(id)) }),
    ...(zone === "" ? {} : { zone }),
    ...(check === undefined ? {} : { check }),
  };
}

function readMetadata(text: string, zone: string): unknown {
  if (text === "") return undefined;
  let metadata: unknown;
  try {
    metadata = JSON.parse(text);
  } catch {
    throw badArguments(`--metadata: expected JSON, such as '{"version":2}', found ${text}`);
  }
  if (zone !== "" && (typeof metadata !== "object" || metadata === null || Array.isArray(metadata))) {
    throw badArguments(`--zone is kept in the metadata: type --metadata as an object, such as '{"version":2}'`);
  }
  return metadata;
}

/** What a recipe refuses was typed here. */
function checked<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw badArguments((error as Error).message);
  }
}

const endings: { readonly [state: string]: string } = {
  replaced: "was replaced: somebody else has registered the same --id",
  failed: "cannot be registered any more",
};

const isFinal = (state: string): boolean => Object.hasOwn(endings, state);

function tellStates(context: CommandContext, registration: Registration): void {
  const { service, address } = registration;
  const tell = (text: string): void => context.warn(`${service} at ${address} ${text}`);
  registration.on("state", (state, previous) => {
    if (isFinal(state)) tell(endings[state]!);
    else if (state === "unhealthy") tell(`is off the list: ${textOf(registration.checkFailure)}`);
    else if (state === "registered" && previous !== "suspended") tell("is listed again");
    else if (state === "suspended") tell("is listed, but the cluster does not answer");
  });
}

const textOf = (failure: unknown): string => `its check fails: ${failure instanceof Error ? failure.message : failure}`;

async function leave(context: CommandContext, registration: Registration): Promise<void> {
  const result = await registration.close();
  if (!result.removed) context.warn(result.error.message);
  await registration.session?.close();
}
