// The callers of a service, and the limits of that knowledge.
import { readCallGraph } from "../../../recipes/for-tools.ts";
import { type CallOptions, type Client, QuorateError } from "../../../sdk/index.ts";

export interface Callers {
  readonly known: readonly { readonly service: string; readonly processes: number }[];
  /** The callers that may be missing from `known`, each as the end of a sentence. It is never empty. */
  readonly unseen: readonly string[];
}

export const unseenCallers = (truncatedCallers: readonly string[]): string[] => [
  "are not registered",
  "use an older SDK, DNS, xDS or the Consul API",
  "have not resolved the service yet",
  ...(truncatedCallers.length > 0 ? [`have a truncated list (${truncatedCallers.join(", ")})`] : []),
];

export const describeUnseen = (unseen: readonly string[]): string =>
  `callers are not shown if they ${unseen.slice(0, -1).join("; ")}; or ${unseen.at(-1)}`;

export async function findCallers(client: Client, service: string, options: CallOptions): Promise<Callers> {
  const graph = await readCallGraph(client, "", options).catch((error: unknown) => {
    if (!(error instanceof QuorateError)) throw error;
    return error.code === "PERMISSION_DENIED"
      ? "are hidden from you, as all are unless you may read every service"
      : `could not be read, as none could: ${error.message}`;
  });
  if (typeof graph === "string") return { known: [], unseen: [...unseenCallers([]), graph] };
  const unseen = unseenCallers(graph.truncatedCallers);
  const known = graph.calls
    .filter(({ callee }) => callee === service)
    .map(({ caller, processes }) => ({ service: caller, processes }));
  return {
    known,
    unseen: graph.isTruncated ? [...unseen, "are beyond the first 1,000 services or 20,000 keys"] : unseen,
  };
}

/** Returns lines of text. The names are not escaped. */
export function describeCallers({ known, unseen }: Callers): string[] {
  const names = known.map(
    ({ service, processes }) => `${service} (${processes} ${processes === 1 ? "process" : "processes"})`,
  );
  return [...(known.length > 0 ? [`Called by ${names.join(", ")}.`] : []), `Note: ${describeUnseen(unseen)}.`];
}
