// `quorate/testing`: runs a real single-member cluster in memory, inside the test process.

/** @module quorate/testing */

export { startTestServer, type TestServer, type TestServerOptions } from "./test-server.ts";
