// `quorate/testing`: runs a real single-member cluster in memory, inside the test process.
export { startTestServer, type TestServer, type TestServerOptions } from "./test-server.ts";
