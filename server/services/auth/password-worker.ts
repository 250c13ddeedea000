// The worker thread of passwords.ts. It runs bcrypt, which is deliberately slow and must not block the main thread.
import { parentPort } from "node:worker_threads";
import { compareSync, genSaltSync, hashSync } from "bcryptjs";

export type PasswordRequest =
  | { readonly kind: "hash"; readonly password: string; readonly cost: number }
  | { readonly kind: "compare"; readonly password: string; readonly passwordHash: string };

/** The bcrypt hash for a `hash` request, or whether the password matches for a `compare` request. */
export type PasswordResult = string | boolean;

function run(request: PasswordRequest): PasswordResult {
  if (request.kind === "compare") return compareSync(request.password, request.passwordHash);
  // Use the `$2a$` prefix, as etcd does. The algorithm is the same.
  return hashSync(request.password, genSaltSync(request.cost).replace("$2b$", "$2a$"));
}

parentPort?.on("message", (request: PasswordRequest) => parentPort?.postMessage(run(request)));
