// How `doctor` and `explain` print: sentences on a terminal, JSON elsewhere, and advice that can be typed as it stands.
import type { Finding } from "../../diagnostics/index.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import type { Answer } from "../printers/answer.ts";
import { findingsText } from "../printers/findings.ts";
import { createPrinter } from "../printers/printer.ts";
import { asCalled } from "../program-name.ts";
import type { CommandContext } from "./context.ts";

export async function printFindings(
  { flags, io, out }: CommandContext,
  findings: readonly Finding[],
  answer: Answer,
): Promise<void> {
  const isTerminal = (io.output as Partial<NodeJS.WriteStream>).isTTY === true;
  const format = flags.isSet("write-out") ? flags.text("write-out") : isTerminal ? "simple" : "json";
  const isColoured = isTerminal && (io.environment["NO_COLOR"] ?? "") === "";
  if (format !== "simple") return out.write(createPrinter(format, false).print(answer));
  const typable = findings.map((finding) =>
    finding.advice === undefined ? finding : { ...finding, advice: asCalled(finding.advice, io.environment) },
  );
  await out.write(findingsText(typable, isColoured));
}

/** What leads to the cluster and is no secret. */
const connectionFlags = [
  "endpoints",
  "cacert",
  "cert",
  "key",
  "insecure-transport",
  "insecure-skip-tls-verify",
  "discovery-srv",
  "discovery-srv-name",
  "insecure-discovery",
] as const;
/** Where a cluster has accounts, only root may do these. */
const rootCommands = /^quorate (?:alarm|compaction|defrag|endpoint|member|role) /;

/** Advice with the flags that were typed for this command: the next one needs them as well. */
export function adviceWithFlags({ flags }: CommandContext, advice: string): string {
  const typed = connectionFlags
    .filter((name) => flags.isTyped(name))
    .map((name) => [name, name === "endpoints" ? flags.list(name).join(",") : flags.text(name)] as const);
  const [user = ""] = flags.text("user").split(":");
  const complete = (command: string): string => {
    if (!command.startsWith("quorate ")) return command;
    const needsRoot = user !== "" && user !== "root" && rootCommands.test(command);
    const login = needsRoot ? "root" : flags.isTyped("user") ? user : "";
    const words = [...typed, ...(login === "" ? [] : [["user", login] as const])]
      .filter(([name]) => !command.includes(`--${name}=`))
      .map(([name, value]) => `--${name}=${shellQuote(value)}`);
    return ["quorate", ...words, command.slice("quorate ".length)].join(" ");
  };
  return advice.split(" && ").map(complete).join(" && ");
}

export const withFlags = (context: CommandContext, findings: readonly Finding[]): readonly Finding[] =>
  findings.map((finding) =>
    finding.advice === undefined ? finding : { ...finding, advice: adviceWithFlags(context, finding.advice) },
  );
