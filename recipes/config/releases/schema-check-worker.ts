// The thread of `schema-threads.ts`. It posts `null` when it starts a job, and then a verdict for each schema.
import { parentPort } from "node:worker_threads";
import { checkSchema, type SchemaJob } from "./schema-check.ts";

parentPort?.on("message", (job: SchemaJob) => {
  parentPort?.postMessage(null);
  for (const schema of job.schemas) parentPort?.postMessage(checkSchema(schema, job));
});
