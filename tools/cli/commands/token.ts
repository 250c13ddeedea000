// `token create|list|revoke|generate`.

import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { formatJoinToken, generateJoinToken, parseJoinToken } from "../../../server/pki/join-token.ts";
import { tokenList } from "../../diagnostics/credentials.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import { callExtension } from "../client/extension-call.ts";
import { describeToken, tokenCreate, tokenRevoke, usesTable } from "../credentials/join-tokens.ts";
import { flag } from "../flag.ts";
import { withNpxPrefix } from "../npx-prefix.ts";
import { lines, print, table } from "../printers/report.ts";
import { backupFlags } from "../serve/backup-flags.ts";

const feature = "join tokens";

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
    const { token, info, joinUrls, backup } = await callExtension(context, feature, tokenCreate, request);
    const joinFlags = `--join ${shellQuote(joinUrls.join())} --token ${token}${backupFlags(backup)}`;
    const command = withNpxPrefix(`quorate ${joinFlags}`, io.environment);
    await print(context, { ...(info === undefined ? {} : describeToken(info)), token, joinUrls, command }, () =>
      lines([command]),
    );
  },
};

const list: Command = {
  name: "token list",
  summary: "Lists the join tokens and their uses, without their secrets",
  async run(context) {
    context.expectAtMost(0, "token list takes no arguments");
    const tokens = (await callExtension(context, feature, tokenList, {})).tokens.map(describeToken);
    const rows = tokens.map(({ id, created, expires, isExpired, problem, useCount, isUseCountExact, description }) => [
      id,
      created,
      problem === null ? (isExpired ? "expired" : (expires ?? "never")) : `invalid: it ${problem}`,
      `${useCount}${isUseCountExact ? "" : " or more"}`,
      description,
    ]);
    const columns = ["ID", "Created", "Expires", "Uses", "Description"];
    await print(context, tokens, () => table(columns, rows) + usesTable(tokens));
  },
};

const revoke: Command = {
  name: "token revoke",
  usage: "<id|token>",
  summary: "Revokes a join token",
  details:
    "Also revokes the certificates that were obtained with it, and prints its uses. Members that have joined with the " +
    "token remain in the cluster.",
  async run(context) {
    const text = context.onlyArgument("token revoke takes one token ID");
    const id = parseJoinToken(text)?.id ?? text;
    if (!/^[0-9a-f]{12}$/.test(id)) throw badArguments("invalid token ID: expected 12 hexadecimal digits or a token");
    const { info, hasManagedCertificates } = await callExtension(context, feature, tokenRevoke, { id });
    const token = info && describeToken(info);
    await print(
      context,
      { ...token, id, isRevoked: true },
      () => `Token ${id} revoked\n${usesTable(token ? [token] : [])}`,
    );
    if (token?.useCount === 0 && token.isUseCountExact) return;
    const isListed = token?.isUseCountExact === true && token.uses.length === token.useCount;
    context.warn(
      `${isListed ? "The token was used." : "The token may have had uses that are not listed."} If it was stolen, remove ` +
        "the members that you do not recognize" +
        (hasManagedCertificates
          ? ", and replace the CAs (`quorate cert rotate-ca --help`) if anyone else may have received their keys."
          : "."),
    );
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
