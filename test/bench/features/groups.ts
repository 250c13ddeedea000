import type { Row } from "./bench.ts";
import { accessRows } from "./rows/access.ts";
import { checkRows } from "./rows/checks.ts";
import { cliRows } from "./rows/cli.ts";
import { configurationRows } from "./rows/configuration.ts";
import { coordinationRows } from "./rows/coordination.ts";
import { deadLetterRows } from "./rows/dead-letters.ts";
import { grpcRows } from "./rows/grpc.ts";
import { jobRows } from "./rows/jobs.ts";
import { keyRows } from "./rows/keys.ts";
import { queueRows } from "./rows/queues.ts";
import { serverRows } from "./rows/servers.ts";
import { serviceRows } from "./rows/services.ts";

/** Rows that share a client process and their data. */
export interface Group {
  readonly name: string;
  readonly rows: readonly Row[];
  /** Whether the client process runs the measured code, and so needs a pass that warms it up. */
  readonly isSdk: boolean;
}

export const groups: readonly Group[] = [
  { name: "keys", rows: keyRows, isSdk: true },
  { name: "services", rows: serviceRows, isSdk: true },
  { name: "configuration", rows: configurationRows, isSdk: true },
  { name: "coordination", rows: coordinationRows, isSdk: true },
  { name: "queues", rows: queueRows, isSdk: true },
  { name: "dead-letters", rows: deadLetterRows, isSdk: true },
  { name: "jobs", rows: jobRows, isSdk: true },
  { name: "grpc", rows: grpcRows, isSdk: true },
  { name: "cli", rows: cliRows, isSdk: false },
  { name: "servers", rows: serverRows, isSdk: false },
  { name: "checks", rows: checkRows, isSdk: false },
  { name: "access", rows: accessRows, isSdk: false },
];

export const rows: readonly Row[] = groups.flatMap((group) => group.rows);
