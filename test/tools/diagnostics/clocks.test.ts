// Doctor and the SDK tell a wrong clock from a certificate that has expired. OpenSSL reads the system clock, so the
// servers here only behave as if theirs were wrong.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer as createHttpsServer } from "node:https";
import type { AddressInfo, Server } from "node:net";
import { type TestContext, test } from "node:test";
import { createServer as createTlsServer } from "node:tls";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { connect, type TlsOptions } from "../../../sdk/index.ts";
import { rejectConnection } from "../../../server/transport/tls/reject-connection.ts";
import { createSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import { runDoctor } from "../../../tools/diagnostics/index.ts";
import { waitFor } from "../../support/wait.ts";

const yearMs = 365 * 24 * 3600 * 1000;

/** Returns a certificate that is valid for a year from `years` after now. */
async function issue(years: number) {
  const made = await createSelfSigned({ hosts: ["127.0.0.1"], validYears: 1, nowMs: Date.now() + years * yearMs });
  return { cert: made.certificatePem, key: made.keyPem };
}

/** Returns doctor's codes and the SDK's error. */
async function diagnose(t: TestContext, server: Server, tls: TlsOptions) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const endpoints = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await using client = await connect({ endpoints, tls, lazy: true, connectTimeout: "60s" });
  const findings = await runDoctor(client, { tls, timeoutMs: 30_000 });
  const errorOf = () => client.inspect().endpoints[0]!.lastFailure;
  await waitFor("the client has failed", () => errorOf() !== undefined);
  return { codes: findings.filter(({ level }) => level !== "good").map(({ code }) => code), error: errorOf()! };
}

const blamesClock = ["clock.tls", "clock.off"];
/** A self-signed certificate is its own CA. */
const expired = ["certificate.expired", "certificate.caExpired"];

test("a wrong clock is told from an expired certificate", { concurrency: true }, async (t) => {
  const serverCases = [
    ["this host is ahead", -3, -3, blamesClock, /has expired .* this host's clock reads 2/],
    ["this host is behind", 3, 3, blamesClock, /not yet valid .* probably behind/],
    ["the server certificate has expired", -3, 0, expired, /renew the certificate/],
    ["it has expired by both clocks", -5, -3, [...expired, "clock.off"], /renew the certificate/],
  ] as const;
  const clientCases = [
    ["the member is ahead", 0, 3, blamesClock, /certificate is valid, so check the server's clock/],
    ["the client certificate has expired", -3, 0, ["tls.clientRejected", "certificate.ownExpired"], /check tls.cert/],
  ] as const;
  await Promise.all([
    ...serverCases.map(([title, issuedYears, clockYears, codes, error]) =>
      t.test(title, async (t) => {
        const own = await issue(issuedYears);
        const date = () => new Date(Date.now() + (clockYears && clockYears + 0.5) * yearMs).toUTCString();
        const server = createHttpsServer({ ...own, ALPNProtocols: ["http/1.1", "h2"] }, (_, response) =>
          response.setHeader("date", date()).end("{}"),
        );
        const found = await diagnose(t, server, { ca: own.cert });
        assert.deepEqual(found.codes, codes);
        assert.match(found.error, error);
      }),
    ),
    ...clientCases.map(([title, issuedYears, clockYears, codes, error]) =>
      t.test(title, async (t) => {
        const own = await issue(0);
        const clock = { ...systemClock, wallMs: () => Date.now() + clockYears * yearMs };
        const server = createTlsServer({ ...own, ALPNProtocols: ["http/1.1", "h2"] }, (socket) =>
          rejectConnection(
            socket.on("error", () => undefined),
            "client certificate not trusted: CERT_HAS_EXPIRED",
            clock,
          ),
        );
        const found = await diagnose(t, server, { ca: own.cert, ...(await issue(issuedYears)) });
        assert.deepEqual(found.codes, codes);
        assert.match(found.error, error);
      }),
    ),
  ]);
});
