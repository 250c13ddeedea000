// HTTP endpoints other than the gateway: version, health, probes and unknown paths.
import type { Case, Group, Step } from "../case.ts";
import { call } from "../steps.ts";
import { confined } from "./tuned.ts";

const page = (line: string, headers: { readonly [name: string]: string } = {}): Step => {
  const [method = "", path = ""] = line.split(" ");
  return { kind: "http", method, path, body: "", headers, shown: ["allow"] };
};
const one = (name: string, ...lines: readonly string[]): Case => ({
  name,
  steps: lines.map((line) => page(line)),
});

const alarm = (action: number, type: number): Step =>
  call("Maintenance/Alarm", { action, alarm: type, memberID: 4242n });
const pagesOfHealth = [
  "GET /health",
  "GET /health?exclude=NOSPACE",
  "GET /health?exclude=CORRUPT",
  "GET /health?exclude=NOSPACE&exclude=CORRUPT",
  "GET /health?serializable=true",
  "GET /livez",
  "GET /readyz",
  "GET /readyz/data_corruption",
  "GET /readyz?exclude=data_corruption",
  "GET /readyz?verbose",
].map((line) => page(line));

export const pages: Group = {
  name: "pages",
  // The default of etcd, which the preflight case needs.
  quorateFlags: ["--cors=*"],
  flags: [],
  cases: [
    one("version", "GET /version"),
    one("version by other methods", "POST /version", "PUT /version", "DELETE /version"),
    one("below version", "GET /version/", "GET /version/x"),
    one("health", "GET /health"),
    one("health of this member alone", "GET /health?serializable=true", "GET /health?serializable=false"),
    one("health with a switch that is neither", "GET /health?serializable=x", "GET /health?serializable="),
    one("health without alarms that there are not", "GET /health?exclude=NOSPACE", "GET /health?exclude=nothing"),
    one("health by other methods", "POST /health", "PUT /health", "DELETE /health"),
    one("livez", "GET /livez"),
    one("livez in words", "GET /livez?verbose", "GET /livez?verbose=false"),
    one("one check of livez", "GET /livez/serializable_read", "GET /livez/serializable_read?verbose"),
    one("checks that livez does not have", "GET /livez/linearizable_read", "GET /livez/", "GET /livez/x"),
    one(
      "livez without a check",
      "GET /livez?exclude=serializable_read",
      "GET /livez?verbose&exclude=serializable_read",
    ),
    one("livez by other methods", "POST /livez", "DELETE /livez"),
    one("readyz", "GET /readyz"),
    one("readyz in words", "GET /readyz?verbose"),
    one(
      "each check of readyz",
      "GET /readyz/data_corruption",
      "GET /readyz/serializable_read",
      "GET /readyz/linearizable_read",
      "GET /readyz/non_learner",
    ),
    one("checks that readyz does not have", "GET /readyz/x", "GET /readyz/"),
    one(
      "readyz without some checks",
      "GET /readyz?verbose&exclude=data_corruption",
      "GET /readyz?verbose&exclude=data_corruption&exclude=non_learner",
    ),
    one("readyz without a check that is not there", "GET /readyz?exclude=x", "GET /readyz?verbose&exclude=x"),
    one("readyz by other methods", "POST /readyz", "PUT /readyz"),
    one("what is not there", "GET /", "GET /x", "POST /x", "GET /v4/kv/range", "GET /v2"),
    one("profiles that are switched off", "GET /debug/pprof/", "GET /debug/pprof/heap", "GET /debug/requests"),
    {
      name: "what browsers ask first",
      steps: ["OPTIONS /v3/kv/range", "OPTIONS /version", "OPTIONS /x"].map((line) => ({
        ...(page(line, { origin: "http://example.com", "access-control-request-method": "POST" }) as Extract<
          Step,
          { kind: "http" }
        >),
        shown: ["access-control-allow-origin", "access-control-allow-methods", "access-control-allow-headers"],
      })),
    },
    { name: "with a NOSPACE alarm", steps: [alarm(1, 1), ...pagesOfHealth, alarm(2, 1)] },
    { name: "with a CORRUPT alarm", steps: [alarm(1, 2), ...pagesOfHealth, alarm(2, 2)] },
  ],
};

export const hosts: Group = {
  name: "hosts",
  ...confined,
  cases: [
    {
      name: "a host that is not on the list",
      steps: ["example.com", "127.0.0.1", "127.0.0.1:1", "localhost"].map((host) => page("GET /health", { host })),
    },
  ],
};
