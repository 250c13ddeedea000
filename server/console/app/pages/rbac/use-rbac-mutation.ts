import type { RbacRequest } from "../../../shared/rbac.ts";
import { type Mutation, useMutation } from "../../lib/use-mutation.ts";

export interface RbacMutation extends Omit<Mutation, "send"> {
  /** Resolves to true if the request succeeded. */
  send(request: RbacRequest): Promise<boolean>;
}

export function useRbacMutation(): RbacMutation {
  const sending = useMutation();
  return { ...sending, send: (request) => sending.send("/rbac", request) };
}
