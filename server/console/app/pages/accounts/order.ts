import type { AccountOrder } from "../../../shared/accounts.ts";
import { type Sending, useSending } from "../../lib/use-mutation.ts";

export interface Ordering extends Omit<Sending, "send"> {
  /** Resolves to true if the request succeeded. */
  send(order: AccountOrder): Promise<boolean>;
}

export function useOrder(): Ordering {
  const sending = useSending();
  return { ...sending, send: (order) => sending.send("/accounts", order) };
}
