// Validates the options of a client, and applies their defaults.

import { systemRandom } from "../lib/random.ts";
import { redactUrl } from "../lib/text/redact-url.ts";
import type { Clock } from "../lib/time/clock.ts";
import { globalClock } from "../lib/time/global-clock.ts";
import { methodsByPath } from "./call/methods.ts";
import { listEndpoints, parseProxy } from "./connection/address.ts";
import { reservedChannelOptions } from "./connection/connection-options.ts";
import { checkTls } from "./connection/tls-source.ts";
import { type Duration, toMs } from "./duration.ts";
import { InvalidArgumentError } from "./errors.ts";
import { checkTerminated } from "./internal/namespace.ts";
import { checkChoice, checkOptions, sessionOptionNames } from "./internal/options.ts";
import { defaultElectionTimeoutMs } from "./internal/ttl.ts";
import { adaptLogger } from "./internal/warn.ts";
import type { ClientOptions } from "./options.ts";

const optionNames = Object.keys({
  endpoints: true,
  tls: true,
  credentials: true,
  token: true,
  namespace: true,
  allowUnterminatedNamespace: true,
  loadBalancingPolicy: true,
  requestTimeout: true,
  connectTimeout: true,
  storeReplacedPolicy: true,
  lazy: true,
  liveness: true,
  retry: true,
  electionTimeout: true,
  maxReceiveBytes: true,
  middleware: true,
  channelOptions: true,
  proxy: true,
  pipeline: true,
  logger: true,
  clock: true,
  random: true,
  dial: true,
  followMembership: true,
  servicePrefix: true,
  session: true,
} satisfies { readonly [Name in keyof Required<ClientOptions>]: true });

function checkNames(options: ClientOptions): void {
  checkOptions(options, optionNames, "client");
  if (options.credentials !== undefined && "rootCertificate" in Object(options.credentials)) {
    throw new InvalidArgumentError('unknown credentials option "rootCertificate": did you mean "tls.ca"?');
  }
  checkOptions(options.credentials, ["username", "password"], "credentials");
  checkOptions(options.session, sessionOptionNames, "session");
  checkOptions(options.liveness, ["probeAfter", "deadAfter"], "liveness");
  checkOptions(options.retry, ["maxAttempts", "budget", "backoff"], "retry");
  const { middleware = [], channelOptions = {}, token = "" } = options;
  // The gRPC libraries would quote the token in their error.
  if (/[^ -~]/.test(token))
    throw new InvalidArgumentError("invalid token: expected printable ASCII, with no line break");
  if (!Array.isArray(middleware) || middleware.some((item) => typeof item !== "function")) {
    throw new InvalidArgumentError("invalid middleware: expected an array of nice-grpc client middleware functions");
  }
  for (const name of ["pipeline", "followMembership", "allowUnterminatedNamespace"] as const) {
    if (options[name] === undefined || typeof options[name] === "boolean") continue;
    throw new InvalidArgumentError(`invalid ${name}: expected true or false, got ${JSON.stringify(options[name])}`);
  }
  const { namespace = "", allowUnterminatedNamespace: isSet = false, clock = globalClock } = options;
  checkTerminated(namespace, { isSet, spelling: "allowUnterminatedNamespace: true" });
  if (Object.keys(globalClock).some((name) => typeof clock?.[name as keyof Clock] !== "function")) {
    throw new InvalidArgumentError("invalid clock: expected the methods nowMs, wallMs, setTimer and nextTurn");
  }
  for (const [name, instead] of reservedChannelOptions) {
    if (name in channelOptions) throw new InvalidArgumentError(`unsupported channel option "${name}": use ${instead}`);
  }
  checkChoice(options.loadBalancingPolicy, ["sticky", "pickFirst", "roundRobin"], "loadBalancingPolicy");
  checkChoice(options.storeReplacedPolicy, ["followRestore", "reject", "follow"], "storeReplacedPolicy");
}

/** Validates at run time, because endpoints often come from JavaScript or from an unset environment variable. */
function endpointsOf({ endpoints }: ClientOptions): readonly string[] {
  const list = typeof endpoints === "string" ? listEndpoints(endpoints) : endpoints;
  if (Array.isArray(list) && list.every((endpoint) => typeof endpoint === "string")) return list;
  const found = Array.isArray(list)
    ? `a list with ${redactUrl(String(list.find((one) => typeof one !== "string")))}`
    : redactUrl(String(list));
  throw new InvalidArgumentError(`invalid endpoints: expected URLs such as "http://127.0.0.1:2379", got ${found}`);
}

export function readSettings(options: ClientOptions) {
  checkNames(options);
  const ms = (value: Duration | undefined, defaultMs: number, what: string): number => toMs(value ?? defaultMs, what);
  const connectTimeoutMs = ms(options.connectTimeout, 5000, "connectTimeout");
  const probeAfterMs = ms(options.liveness?.probeAfter, 1250, "liveness.probeAfter");
  const deadAfterMs = ms(options.liveness?.deadAfter, 2500, "liveness.deadAfter");
  if (deadAfterMs <= probeAfterMs) {
    throw new InvalidArgumentError(
      `invalid liveness.deadAfter: expected more than probeAfter (${probeAfterMs} ms), got ${deadAfterMs} ms`,
    );
  }
  const maxAttempts = options.retry?.maxAttempts ?? 4;
  if (!(maxAttempts >= 1))
    throw new InvalidArgumentError(`invalid retry.maxAttempts: expected at least 1, got ${maxAttempts}`);
  if (typeof options.tls === "object") checkTls(options.tls);
  return {
    endpoints: endpointsOf(options),
    connectTimeoutMs,
    deadlineMs: ms(options.requestTimeout, 10_000, "requestTimeout"),
    electionTimeoutMs: ms(options.electionTimeout, defaultElectionTimeoutMs, "electionTimeout"),
    maxAttempts,
    retryShare: options.retry?.budget ?? 0.1,
    backoff: { initialMs: ms(options.retry?.backoff, 50, "retry.backoff"), maxMs: 1000 },
    connection: {
      clock: options.clock ?? globalClock,
      random: options.random ?? systemRandom,
      logger: options.logger ? adaptLogger(options.logger).child?.({ component: "quorate-sdk" }) : undefined,
      dial: options.dial,
      tls: options.tls,
      connectTimeoutMs,
      probeAfterMs,
      deadAfterMs,
      maxReceiveBytes: options.maxReceiveBytes ?? 256 * 1024 * 1024,
      pipeline: options.pipeline,
      proxy: options.proxy === undefined ? undefined : parseProxy(options.proxy),
      channelOptions: options.channelOptions,
      middleware: options.middleware,
      messageTypes: methodsByPath,
    },
  };
}
