// `quorate/testing`: runs a real single-member cluster in memory, inside the test process.
export type { LogFields, Logger, LogLevel } from "../lib/logger.ts";
export type { TestSettings } from "./member-config.ts";
export { type PartitionOptions, startTestServer, type TestServer, type TestServerOptions } from "./test-server.ts";
