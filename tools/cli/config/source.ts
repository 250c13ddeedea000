// The other environment of `config diff` and `config copy`.
import { ConfigReleases } from "../../../recipes/for-tools.ts";
import { checkNamespace } from "../../../sdk/internal/namespace.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { namespaceOverrideOf } from "../client/namespace-override.ts";
import { flag } from "../flag.ts";
import { readKeys } from "./arguments.ts";

export const sourceChoices = "--source-context, --source-namespace or --source-name";

export const sourceFlags = [
  flag.string("source-context", "Context of the other environment; by default this command's cluster and credentials"),
  flag.string("source-namespace", 'Namespace of the other environment; by default that of its context; "" for none'),
  flag.string("source-name", "Name of the configuration in the other environment; by default <name>"),
  flag.integer("source-version", "Version in the other environment; by default its stable release"),
  flag.string(
    "source-encryption-keys-file",
    "File with the encryption keys of the other environment; by default those of this one",
  ),
];

/** Returns the configuration that the source flags name, or `undefined` if they name none. */
export async function openSource(context: CommandContext, name: string): Promise<ConfigReleases | undefined> {
  const { flags } = context;
  const [contextName, namespace, sourceName] = ["context", "namespace", "name"].map((suffix) =>
    flags.isSet(`source-${suffix}`) ? flags.string(`source-${suffix}`) : undefined,
  );
  if ((contextName ?? namespace ?? sourceName) === undefined) {
    const unused = sourceFlags.find((one) => flags.isSet(one.name));
    if (unused !== undefined) throw badArguments(`--${unused.name} requires ${sourceChoices}`);
    return undefined;
  }
  if (contextName === "") throw badArguments("invalid --source-context: the value is empty");
  checkNamespace(namespace ?? "", namespaceOverrideOf(flags));
  const encryptionKeys =
    flags.string("source-encryption-keys-file") === ""
      ? readKeys(context)
      : readKeys(context, "source-encryption-keys-file");
  const client = await (contextName === undefined
    ? context.connect(await context.endpoints(), { namespace: namespace ?? context.namespace })
    : context.connectToContext(contextName, namespace));
  return new ConfigReleases(client, sourceName ?? name, { encryptionKeys });
}
