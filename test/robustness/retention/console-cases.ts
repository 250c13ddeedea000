// The logins, requests and streams of the console.
import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:https";
import type { TestContext } from "node:test";
import { csrfHeader } from "../../../tools/console/http/request-guard.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { freePorts } from "../../support/free-ports.ts";
import { host, launchProgram, type ManagedMember, password } from "./deployment.ts";
import type { Case, Meter } from "./meter.ts";
import { addressOf, brokenConnections, expectStatus, insecure, keptAlive } from "./requests.ts";

export async function startConsole(t: TestContext, meter: Meter, member: ManagedMember) {
  using pki = new TestPki();
  const { certFile, keyFile } = pki.authority("root").issue({ hosts: [host] });
  const port = (await freePorts(1))[0]!;
  const flags = [`--addr=${host}:${port}`, `--cert-file=${certFile}`, `--key-file=${keyFile}`];
  const program = launchProgram(t, meter, ["console", ...flags, ...member.clientFlags]);
  await program.waitForOutput("Console listening");
  return { pid: program.pid, port };
}

export async function consoleCases(t: TestContext, port: number): Promise<Case[]> {
  const api = `https://${host}:${port}/ui/api`;
  const agent = keptAlive(t);
  const headersOf = (cookie: string) => ({ [csrfHeader]: "1", "content-type": "application/json", cookie });
  const logIn = async (status: number, name: string, password: string, options = agent): Promise<string> => {
    const ask = { method: "POST", headers: headersOf(""), body: JSON.stringify({ name, password }) };
    const { headers } = await expectStatus(status, `${api}/login`, ask, options);
    return headers["set-cookie"]?.[0]?.split(";")[0] ?? "";
  };
  const [admin, guest] = [await logIn(200, "admin", password), await logIn(200, "guest", password)];
  const read = (status: number, path: string, cookie = admin) =>
    expectStatus(status, `${api}/${path}`, { headers: headersOf(cookie) }, agent);
  const openAndAbandon = async (path: string): Promise<void> => {
    const request = get(`${api}/${path}`, { headers: headersOf(admin), agent: false, ...insecure });
    const [response] = await once(request, "response");
    assert.equal(response.statusCode, 200);
    await once(response, "data");
    request.destroy();
  };
  return [
    { name: "HTTPS connection", count: 40, run: () => expectStatus(200, `https://${host}:${port}/ui/`) },
    brokenConnections("port", port),
    {
      name: "login and logout",
      count: 30,
      concurrency: 4,
      run: async () => {
        const headers = headersOf(await logIn(200, "guest", password));
        await expectStatus(200, `${api}/logout`, { method: "POST", headers }, agent);
      },
    },
    {
      name: "wrong password",
      count: 25,
      // Each rejection is delayed by a second.
      concurrency: 25,
      run: (id) => logIn(403, `u${id}`, password, { localAddress: addressOf(id) }),
    },
    { name: "unknown session", count: 150, run: (id) => read(401, "keys/count", admin.replace(/=.*/, `=${id}`)) },
    { name: "list of a new prefix", count: 150, run: (id) => read(200, `keys/list?prefix=p${id}`) },
    { name: "denied list", count: 150, run: (id) => read(403, `keys/list?prefix=p${id}`, guest) },
    { name: "lock with a new name", count: 150, run: (id) => read(200, `coordination/names/n${id}`) },
    { name: "overview", count: 150, run: () => read(200, "overview") },
    { name: "stream of a new prefix", count: 30, run: (id) => openAndAbandon(`keys/changes?prefix=p${id}`) },
    { name: "stream of a new service", count: 30, run: (id) => openAndAbandon(`services/s${id}`) },
  ];
}
