// Renders docs/reference/errors.md from the client's error codes and the server's status table.
import { readFileSync } from "node:fs";

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");

/** Returns a table of the members of a string union type. Each member must have a docstring. */
function codeTable(path: string, type: string): string {
  const body = new RegExp(`export type ${type} =\\n(.*?");\\n`, "s").exec(read(path))?.[1];
  if (body === undefined) throw new Error(`failed to find type ${type} in ${path}`);
  const rows = [...body.matchAll(/(?:\/\*\*(.*?)\*\/\s*)?\| "(\w+)"/gs)].map(([, doc, code]) => {
    if (doc === undefined) throw new Error(`failed to document error code ${code}: add a docstring in ${path}`);
    return `| \`${code}\` | ${doc.replace(/\s*\n\s*\*?\s*/g, " ").trim()} |`;
  });
  return ["| Code | Meaning |", "|---|---|", ...rows].join("\n");
}

function statusTable(): string {
  const statuses = read("server/services/grpc/errors.ts").matchAll(/\[\s*Status\.(\w+),\s*"([^"]+)"/g);
  const rows = new Set([...statuses].map(([, status, message]) => `| \`${status}\` | ${message} |`));
  return ["| gRPC status | Message |", "|---|---|", ...[...rows].sort()].join("\n");
}

export function render(): string {
  return `# Error codes

Errors of the SDK and the recipes have a stable \`code\`; messages may change. \`retryable\` is \`true\` if the call had no
effect and the same call may succeed later. \`outcome\` reports what happened to a write:

| Outcome | Meaning |
|---|---|
| \`notApplied\` | The store did not change and will not change because of this call. |
| \`applied\` | The write was applied before the failure. |
| \`unknown\` | The write may have been applied, or may still be. Read the key before you retry. |

## Client (\`QuorateError\`)

${codeTable("sdk/errors.ts", "ErrorCode")}

## Server

Other clients receive these gRPC statuses. Where etcd has the same error, the status and the message are identical.

${statusTable()}
`;
}
