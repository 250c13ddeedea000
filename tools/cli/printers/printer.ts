// Selects the printer for an output format.
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { Printable, PrintableKind, Views } from "./printable.ts";
import { simpleViews } from "./simple.ts";

const formats = {
  simple: () => simpleViews,
  json: async () => (await import("./json.ts")).jsonViews,
  table: async () => (await import("./table.ts")).tableViews,
  fields: async () => (await import("./fields.ts")).fieldsViews,
  protobuf: async () => (await import("./protobuf.ts")).protobufViews,
} as const satisfies { readonly [format: string]: () => Views | Promise<Views> };

export type Format = keyof typeof formats;

export interface Printer {
  readonly format: Format;
  /** @throws CommandError if the format does not support this kind. */
  check(kind: PrintableKind): void;
  print(answer: Printable): string | Uint8Array;
}

/** @throws CommandError for an unknown format. `print` throws it for a kind that the format does not support. */
export async function createPrinter(format: string, isHex: boolean): Promise<Printer> {
  if (!Object.hasOwn(formats, format)) throw new CommandError("unsupported output format", exitStatus.unsupported);
  const known = format as Format;
  const views: { readonly [Kind in PrintableKind]?: (answer: never, isHex: boolean) => string | Uint8Array } =
    await formats[known]();
  const viewOf = (kind: PrintableKind) => {
    const view = views[kind];
    if (view === undefined) throw new CommandError(`${known} not supported as output format`, exitStatus.unsupported);
    return view;
  };
  return { format: known, check: viewOf, print: (answer) => viewOf(answer.kind)(answer as never, isHex) };
}
