// Endpoints, durations and sizes mean the same in options, variables and flags, however they are padded.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSizeBytes } from "../../lib/text/value-syntax.ts";
import { listEndpoints, parseAddress } from "../../sdk/connection/address.ts";
import { type Duration, toMs } from "../../sdk/duration.ts";
import { clientOptionsFromEnv } from "../../sdk/index.ts";
import { FlagValues } from "../../tools/cli/client/flag-values.ts";
import { globalFlags } from "../../tools/cli/client/global-flags.ts";
import { fc } from "../support/fast-check.ts";

const padding = fc.constantFrom("", " ", "\t", "\r", "\n", "\r\n", "\u00a0", "\uFEFF");
const globals = globalFlags.map(({ name }) => name);
const flagsOf = (variables: Record<string, string>) => new FlagValues(globalFlags, new Map(), variables, globals);

test("an endpoint has the port that was written", async () => {
  const endpoint = fc.record({
    before: padding,
    scheme: fc.constantFrom("", "http://", "https://", "HTTPS://"),
    host: fc.constantFrom("a", "DB.example", "10.0.0.1", "[::1]", "[fe80::1%eth0]"),
    port: fc.constantFrom(80, 443, 1, 23_790),
    path: fc.constantFrom("", "/", "/?", "#", "/."),
    after: padding,
  });
  await fc.assert(
    fc.property(fc.array(endpoint, { minLength: 1, maxLength: 3 }), fc.boolean(), (parts, hasFinalComma) => {
      const texts = parts.map(
        (part) => `${part.before}${part.scheme}${part.host}:${part.port}${part.path}${part.after}`,
      );
      const variables = { QUORATECTL_ENDPOINTS: texts.join() + (hasFinalComma ? "," : "") };
      const lists = [
        texts,
        listEndpoints(variables.QUORATECTL_ENDPOINTS),
        clientOptionsFromEnv({}, variables).endpoints as string[],
        flagsOf(variables).list("endpoints"),
      ];
      for (const list of lists) {
        const ports = list.map((text) => (parseAddress(text).target as { port: number }).port);
        assert.deepEqual(
          ports,
          parts.map(({ port }) => port),
        );
      }
    }),
  );
});

test("endpoints without a comma between them are refused", () => {
  for (const text of ["a\nb", "a b", "a\tb:1", "a:1\nb:2"]) assert.throws(() => parseAddress(text), /commas between/);
});

test("variables from a file with CRLF have their clean values", () => {
  const clean = {
    USER: "ann",
    PASSWORD: "p w ",
    NAMESPACE: "prod/",
    SERVICE_PREFIX: "none",
    CACERT: "ca.pem",
    CONTEXT: "",
  };
  const variablesWith = (end: string) =>
    Object.fromEntries(Object.entries(clean).map(([name, value]) => [`QUORATECTL_${name}`, value + end]));
  assert.deepEqual(clientOptionsFromEnv({}, variablesWith("\r")), clientOptionsFromEnv({}, variablesWith("")));
  for (const [name, value] of Object.entries(clean))
    assert.equal(flagsOf(variablesWith("\r")).string(name.toLowerCase().replace("_", "-")), value);
  assert.throws(
    () => new FlagValues(globalFlags, new Map([["user", ["ann:secret\r"]]]), {}, []),
    ({ message }: Error) => /--user.*carriage return/.test(message) && !message.includes("secret"),
  );
});

test("options and flags read the same durations", () => {
  const rows: [Duration & string, number][] = [
    ["1m30s", 90_000],
    ["7d", 604_800_000],
    ["1d12h", 129_600_000],
    ["1h0m1.5s", 3_601_500],
    ["250ms", 250],
  ];
  for (const [text, ms] of rows) {
    assert.equal(toMs(text, "timeout"), ms);
    assert.equal(flagsOf({ QUORATECTL_DIAL_TIMEOUT: ` ${text}\r` }).durationMs("dial-timeout"), ms);
  }
  for (const text of ["24", "1M", "1m 30s", "1m30", "s", "5sec", "1,5s"]) {
    assert.throws(() => toMs(text as Duration, "timeout"), /invalid timeout/, text);
    assert.throws(() => flagsOf({ QUORATECTL_DIAL_TIMEOUT: text }), /invalid duration/, text);
  }
});

test("sizes have decimal or binary units", () => {
  const sizes = ["1024", "8GiB", "8Gi", "8 gib\r", "1.5kB", "2M"].map(parseSizeBytes);
  assert.deepEqual(sizes, [1024, 2 ** 33, 2 ** 33, 2 ** 33, 1500, 2e6]);
  for (const text of ["", "1.024", "1,024", "-1", "8GiBs", "9999999TiB"])
    assert.equal(parseSizeBytes(text), undefined, text);
});
