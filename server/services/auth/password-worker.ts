// The far side of passwords.ts: a thread that makes bcrypt's texts and compares with them, one after the other. Either takes
// as long as it is meant to, which nobody else may wait for.
import { parentPort } from "node:worker_threads";
import { compareSync, genSaltSync, hashSync } from "bcryptjs";

export type PasswordRequest =
  | { readonly kind: "hash"; readonly password: string; readonly cost: number }
  | { readonly kind: "compare"; readonly password: string; readonly passwordHash: string };

/** Bcrypt's text, or whether the password is the one. */
export type PasswordResult = string | boolean;

function run(request: PasswordRequest): PasswordResult {
  if (request.kind === "compare") return compareSync(request.password, request.passwordHash);
  // The same algorithm under the name that etcd's snapshots have for it.
  return hashSync(request.password, genSaltSync(request.cost).replace("$2b$", "$2a$"));
}

parentPort?.on("message", (request: PasswordRequest) => parentPort?.postMessage(run(request)));
