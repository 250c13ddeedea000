// `token create|list|revoke|generate`.
import { JoinTokensDefinition, type TokenInfo } from "../../../proto/gen/quoratepb/token.ts";
import { method } from "../../../sdk/call/methods.ts";
import { formatJoinToken, generateJoinToken, parseJoinToken } from "../../pki/join-token.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments } from "../client/command-error.ts";
import { callExtension } from "../client/extension-call.ts";
import { lines, print, shortTime, table } from "../printers/report.ts";
import { withNpxPrefix } from "../program-name.ts";

const { methods } = JoinTokensDefinition;
const tokenCreate = method(JoinTokensDefinition, methods.tokenCreate, "write");
const tokenList = method(JoinTokensDefinition, methods.tokenList, "read");
const tokenRevoke = method(JoinTokensDefinition, methods.tokenRevoke, "write");
const feature = "join tokens";

const timeOf = (unixMs: bigint): string => shortTime(new Date(Number(unixMs)).toISOString());

const describe = ({ id, createdMs, expiresMs, description }: TokenInfo) => ({
  id,
  created: timeOf(createdMs),
  expires: expiresMs === 0n ? null : timeOf(expiresMs),
  isExpired: expiresMs !== 0n && expiresMs <= Date.now(),
  description,
});

const create: Command = {
  name: "token create",
  summary: "Creates a join token and prints the command that joins with it",
  details:
    "A token admits any number of members until it expires or is revoked. Its holder can read and change all data.",
  flags: [
    flag.duration("ttl", "Time until the token expires; 0 for never", "24h"),
    flag.string("description", "What the token is for"),
    flag.string("token", "Register this token, from `token generate`, instead of a new one"),
  ],
  async run(context) {
    context.expectAtMost(0, "token create takes no arguments");
    const { flags, io } = context;
    const ttlMs = BigInt(Math.ceil(flags.durationMs("ttl")));
    if (flags.durationMs("ttl") < 0) throw badArguments("--ttl must not be negative");
    const request = { ttlMs, description: flags.string("description"), token: flags.string("token") };
    const { token, info, joinUrls } = await callExtension(context, feature, tokenCreate, request);
    const command = withNpxPrefix(`quorate --join ${joinUrls.join()} --token ${token}`, io.environment);
    await print(context, { ...(info === undefined ? {} : describe(info)), token, joinUrls, command }, () =>
      lines([command]),
    );
  },
};

const list: Command = {
  name: "token list",
  summary: "Lists the join tokens, without their secrets",
  async run(context) {
    context.expectAtMost(0, "token list takes no arguments");
    const tokens = (await callExtension(context, feature, tokenList, {})).tokens.map(describe);
    const rows = tokens.map(({ id, created, expires, isExpired, description }) => [
      id,
      created,
      isExpired ? "expired" : (expires ?? "never"),
      description,
    ]);
    await print(context, tokens, () => table(["ID", "Created", "Expires", "Description"], rows));
  },
};

const revoke: Command = {
  name: "token revoke",
  usage: "<id|token>",
  summary: "Revokes a join token",
  details: "Members that have joined with the token remain in the cluster.",
  async run(context) {
    const text = context.onlyArgument("token revoke takes one token ID");
    const id = parseJoinToken(text)?.id ?? text;
    if (!/^[0-9a-f]{12}$/.test(id)) throw badArguments("invalid token ID: expected 12 hexadecimal digits or a token");
    await callExtension(context, feature, tokenRevoke, { id });
    await print(context, { id, isRevoked: true }, () => `Token ${id} revoked\n`);
  },
};

const generate: Command = {
  name: "token generate",
  summary: "Prints a random join token without contacting a cluster",
  details: "The token is valid once it is registered with `token create --token`.",
  async run(context) {
    context.expectAtMost(0, "token generate takes no arguments");
    await context.out.write(`${formatJoinToken(generateJoinToken())}\n`);
  },
};

export const commands: readonly Command[] = [create, list, revoke, generate];
