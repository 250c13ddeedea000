// The client works beside the real nock and MSW, whose latest majors intercept every socket of the process.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect } from "node:net";
import { pipeline } from "node:stream";
import { before, describe, type TestContext, test } from "node:test";
import { createServer } from "node:tls";
import { startTestServer } from "../../../server/testing/index.ts";
import { testCertificate, testKey } from "../../sdk/connection/tls-fixture.ts";
import { freePorts } from "../../support/free-ports.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { blockWith, createProject, runProject } from "./js-examples.ts";

const versions = [
  ["nock@14.0.17", "msw@2.15.0"],
  ["nock@15.0.7", "msw@3.0.13"],
];
const nock = `const { default: nock } = await import("nock"); const stop = () => nock.restore();`;
const msw = `const mocks = (await import("msw/node")).setupServer(); const stop = () => mocks.close();`;
const setups = {
  nock,
  "nock without network": `${nock} nock.disableNetConnect();`,
  MSW: `${msw} mocks.listen();`,
  // MSW 3 has renamed the option.
  "MSW without network": `${msw} mocks.listen({ onUnhandledRequest: "error", onUnhandledFrame: "error" });`,
};

const nockExample = blockWith("testing.md", 'from "nock"');
const examples = {
  nock: nockExample,
  MSW: blockWith("testing.md", 'from "msw"') + nockExample.replace(/.*nock.*/g, ""),
};

const programOf = (setup: string, options: readonly object[], closedPort: number) => `
  import assert from "node:assert/strict";
  import { connect, Mutex } from "quorate-client";
  import { startTestServer } from "quorate/testing";
  const large = "x".repeat(1_000_000);
  const use = (client) => new Mutex(client, "lock").runExclusive(async () => {
    await client.kv.put("key", large);
    assert((await client.kv.get("key")).value === large);
  });
  const options = ${JSON.stringify(options)};
  const clients = [await connect(options[0])];
  ${setup}
  const server = await startTestServer();
  for (const one of [...options, server.clientOptions]) clients.push(await connect(one));
  for (const client of clients) await use(client);
  await server.restart();
  await server.advance("20s");
  await use(clients.at(-1));
  await assert.rejects(connect({ endpoints: "127.0.0.1:${closedPort}", connectTimeout: "1s" }), { code: "UNAVAILABLE" });
  await assert.rejects(connect({ endpoints: options[1].endpoints, connectTimeout: "1s" }), { code: "UNAVAILABLE" });
  stop();
  for (const client of clients) await use(client);
  await clients.at(-1).close();
  await server.close();
  // The other clients stay open, and must not keep the process alive.
  console.log("finished");`;

/** Returns the options of a client that reaches `endpoint` through TLS. */
async function terminateTls(t: TestContext, endpoint: string): Promise<object> {
  const server = createServer({ key: testKey, cert: testCertificate, ALPNProtocols: ["h2"] }, (socket) =>
    pipeline(socket, connect(Number(new URL(endpoint).port), "127.0.0.1"), socket, () => socket.destroy()),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  return { endpoints: `https://localhost:${(server.address() as AddressInfo).port}`, tls: { ca: testCertificate } };
}

for (const packages of versions) {
  describe(packages.join(" and "), { concurrency: 3 }, () => {
    before(() => installPackages(packages));
    for (const [name, setup] of Object.entries(setups)) {
      test(`clients connect, reconnect and let the process exit with ${name}`, async (t) => {
        await using server = await startTestServer();
        const options = [{ endpoints: server.endpoint }, await terminateTls(t, server.endpoint)];
        const dir = await createProject(t, packages, programOf(setup, options, (await freePorts(1))[0]!));
        const { stdout, stderr } = await runProject(dir);
        assert.equal(stdout, "finished\n");
        assert.doesNotMatch(stderr, /MSW|QuorateRuntimeWarning/);
      });
    }
    for (const [library, example] of Object.entries(examples)) {
      test(`the guide mocks a service with ${library}`, async (t) => {
        const dir = await createProject(t, packages, example);
        assert.match((await runProject(dir)).stdout, /\bpass 1$/m);
      });
    }
  });
}
