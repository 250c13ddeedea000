// An order to a job or a queue, such as a pause: who gave it, when, and why.

import { hostname } from "node:os";
import { parseFields, toDate } from "../../lib/text/json-fields.ts";
import { type Client, InvalidArgumentError } from "../../sdk/index.ts";
import { checkType } from "../../sdk/internal/options.ts";
import { type Authorship, statedUser } from "./authorship.ts";

interface Order extends Authorship {
  readonly by: string;
  readonly at: Date | undefined;
  readonly reason: string | undefined;
}

const maxTextLength = 200;

/** Names this process in a record. */
export const processName = (): string => `${hostname()} ${process.pid}`;

/** @throws {InvalidArgumentError} A text is too long. */
export async function toOrder(
  client: Client,
  { by, reason }: { readonly by?: string | undefined; readonly reason?: string | undefined },
): Promise<Order> {
  for (const [option, text] of Object.entries({ by, reason })) {
    if (text === undefined) continue;
    checkType(text, "string", option);
    if (text.length > maxTextLength)
      throw new InvalidArgumentError(
        `invalid ${option}: expected at most ${maxTextLength} characters, got ${text.length}`,
      );
  }
  const user = await client.readStatedUser();
  return { by: by ?? user ?? processName(), user, at: new Date(client.clock.wallMs()), reason };
}

/** Any value counts, so that `quorate put` can give an order too. */
export function decodeOrder(text: string): Order {
  const { by, at, reason, user } = parseFields(text);
  return {
    by: typeof by === "string" ? by : "unknown",
    at: toDate(at),
    reason: typeof reason === "string" ? reason : undefined,
    ...statedUser(user),
  };
}
