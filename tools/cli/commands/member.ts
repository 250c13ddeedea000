// `member list|add|remove|update|promote|resize`.

import { MembershipDefinition } from "../../../proto/gen/quoratepb/membership.ts";
import { method } from "../../../sdk/call/methods.ts";
import { rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import { tokenList } from "../../diagnostics/credentials.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { callExtension } from "../client/extension-call.ts";
import { parseMemberId } from "../client/ids.ts";
import { describeToken } from "../credentials/join-tokens.ts";
import { flag } from "../flag.ts";
import { print } from "../printers/report.ts";

const onlyId = (context: CommandContext): bigint =>
  parseMemberId(context.onlyArgument("member ID is not provided"), "bad member ID arg");

const peerUrlsFlag = flag.list("peer-urls", "Comma-separated peer URLs of the member");

const list: Command = {
  name: "member list",
  summary: "Lists the cluster members",
  flags: [flag.string("consistency", "Read consistency: linearizable (l) or serializable (s)", "l")],
  async run(context) {
    context.expectAtMost(0, "member list takes no arguments");
    const consistency = context.flags.string("consistency");
    if (consistency !== "l" && consistency !== "s") throw badArguments(`unknown consistency flag "${consistency}"`);
    const linearizable = consistency === "l";
    const response = await context.call(rpcMethods.cluster.memberList, { linearizable });
    await context.print({ kind: "member-list", response });
  },
};

const add: Command = {
  name: "member add",
  usage: "<name>",
  summary: "Adds a member to the cluster",
  flags: [peerUrlsFlag, flag.boolean("learner", "Add the member as a non-voting learner")],
  async run(context) {
    const [name] = context.args;
    if (name === undefined) throw badArguments("member name not provided");
    if (context.args.length > 1) throw badArguments("too many arguments");
    const peerURLs = peerUrlsOf(context);
    const isLearner = context.flags.boolean("learner");
    const response = await context.call(rpcMethods.cluster.memberAdd, { peerURLs, isLearner });
    await context.print({ kind: "member-add", response, text: addedText(name, response) });
  },
};

const readSize = method(MembershipDefinition, MembershipDefinition.methods.resize, "read");
const writeSize = method(MembershipDefinition, MembershipDefinition.methods.resize, "write");

const remove: Command = {
  name: "member remove",
  usage: "<id>",
  summary: "Removes a member from the cluster",
  async run(context) {
    const ID = onlyId(context);
    // Sent first, because the endpoint may be the member that is removed. etcd does not have these calls.
    const listing = context.call(tokenList, {}).catch(() => undefined);
    const sizing = context.call(readSize, { size: 0 }).catch(() => undefined);
    const response = await context.call(rpcMethods.cluster.memberRemove, { ID });
    const text = `Member ${idText(ID)} removed from cluster ${clusterOf(response)}\n`;
    await context.print({ kind: "member-change", response, text });
    const size = (await sizing)?.size ?? 0;
    const voters = response.members.filter(({ isLearner }) => !isLearner).length;
    if (size > voters) {
      context.warn(
        `The configured size is still ${size}, so --auto-remove-members-after removes a dead member only if more than ` +
          `${size} voters exist. Unless you replace this member, run \`quorate member resize ${voters}\`.`,
      );
    }
    const { hasManagedCertificates = false, tokens = [] } = (await listing) ?? {};
    if (!hasManagedCertificates) return;
    context.warn(removalAdvice);
    const valid = tokens.map(describeToken).filter(({ isExpired, problem }) => !isExpired && problem === null);
    if (valid.length === 0) return;
    const ids = valid.map(({ id }) => id).join(", ");
    context.warn(
      `A valid join token on its machine can fetch the keys again. Revoke it with \`quorate token revoke\`: ${ids}`,
    );
  },
};

const removalAdvice =
  "The member holds the CA keys. It deletes them when it learns of its removal, now or at its next start, and logs " +
  '"deleted the CA keys". If it does not, delete its PKI directory. Rotate the CAs (`quorate cert rotate-ca --help`) if ' +
  "you cannot, or if its machine, its disk or a copy of the disk may be in other hands.";

const update: Command = {
  name: "member update",
  usage: "<id>",
  summary: "Updates the peer URLs of a member",
  flags: [peerUrlsFlag],
  async run(context) {
    const ID = onlyId(context);
    const peerURLs = peerUrlsOf(context);
    const response = await context.call(rpcMethods.cluster.memberUpdate, { ID, peerURLs });
    const text = `Member ${idText(ID)} updated in cluster ${clusterOf(response)}\n`;
    await context.print({ kind: "member-change", response, text });
  },
};

const promote: Command = {
  name: "member promote",
  usage: "<id>",
  summary: "Promotes a learner to a voting member",
  async run(context) {
    const ID = onlyId(context);
    const response = await context.call(rpcMethods.cluster.memberPromote, { ID });
    const text = `Member ${idText(ID)} promoted in cluster ${clusterOf(response)}\n`;
    await context.print({ kind: "member-change", response, text });
  },
};

const resize: Command = {
  name: "member resize",
  usage: "[voters]",
  summary: "Shows or sets the number of voters that automatic removal must keep",
  details:
    "Adds and removes no member. To scale down, lower the size and then stop the surplus members, fewer than half at a " +
    "time. The leader removes them after --auto-remove-members-after. The size rises when a member joins.",
  async run(context) {
    context.expectAtMost(1, "member resize takes at most one argument");
    const [text] = context.args;
    if (text !== undefined && !/^[1-9]\d?$/.test(text))
      throw badArguments(`invalid size "${text}": expected an integer from 1 to 99`);
    const rpc = text === undefined ? readSize : writeSize;
    const { size, voters } = await callExtension(context, "member resize", rpc, { size: Number(text ?? 0) });
    const summary = `Configured size: ${size || "none"}\nVoting members: ${voters}\n`;
    await print(context, { size: size || null, voters }, () => summary);
  },
};

function peerUrlsOf(context: CommandContext): string[] {
  const urls = [...context.flags.list("peer-urls")];
  if (urls.length === 0) throw badArguments("member peer urls not provided");
  for (const url of urls) {
    if (!/^(https?|unixs?):\/\//.test(url)) {
      throw new CommandError(`URL scheme must be http, https, unix, or unixs: ${url}`);
    }
  }
  return urls;
}

const idText = (id: bigint): string => id.toString(16).padStart(16, " ");
const clusterOf = ({ header }: { header: wire.ResponseHeader | undefined }): string => idText(header?.clusterId ?? 0n);

/** Formats the result of `member add`, including the environment variables to start the new member with. */
function addedText(name: string, { member, members, header }: wire.MemberAddResponse): string {
  const id = member?.ID ?? 0n;
  const cluster = members
    .map((one) => ({ ...one, name: one.ID === id ? name : one.name }))
    .flatMap((one) => one.peerURLs.map((url) => `${one.name}=${url}`));
  return [
    `Member ${idText(id)} added to cluster ${clusterOf({ header })}`,
    "",
    `ETCD_NAME="${name}"`,
    `ETCD_INITIAL_CLUSTER="${cluster.join(",")}"`,
    `ETCD_INITIAL_ADVERTISE_PEER_URLS="${member?.peerURLs.join(",") ?? ""}"`,
    'ETCD_INITIAL_CLUSTER_STATE="existing"',
    "",
  ].join("\n");
}

export const commands: readonly Command[] = [list, add, remove, update, promote, resize];
