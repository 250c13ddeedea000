// Runs cases against an endpoint and returns normalized responses, which compare.ts checks.
import type {
  AuthenticateResponse,
  AuthRoleListResponse,
  AuthStatusResponse,
  AuthUserListResponse,
  DeleteRangeResponse,
  LeaseLeasesResponse,
  RangeResponse,
  StatusResponse,
  WatchResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import type { Case, Step } from "./case.ts";
import { sendHttp } from "./http-client.ts";
import {
  type Context,
  type Json,
  kvText,
  normaliseResponse,
  resolveRequest,
  sha256,
  statusText,
  toJson,
} from "./normalise.ts";
import { normaliseHttp } from "./normalise-json.ts";
import { emptyV2, fromHere, v2State } from "./v2-store.ts";
import { type Bypass, type CallResult, WireClient, type WireStream } from "./wire-client.ts";

/** The result of each step that has one, and the final state. */
export interface CaseResults {
  readonly answers: readonly Json[];
  /** The keys, leases and revision after the last step, and any unread stream responses. */
  readonly end: Json;
}

const receiveTimeoutMs = 30_000;
/** How long streams must stay silent after the last step. */
const quietMs = 110;
const notFound = 5;
const keysShownMax = 12;
const everything = { key: new Uint8Array([0]), rangeEnd: new Uint8Array([0]) };

async function mustCall<T>(client: WireClient, method: string, request: object): Promise<T> {
  const result = await client.call(method, request);
  if ("status" in result) throw new Error(`${method} between cases: ${statusText(result.status)}`);
  return result.response as T;
}

/** Removes all keys and leases to isolate cases, and records the base revision. */
async function reset({ client, endpoint }: Connection, self: Identity, item: Case): Promise<Context> {
  const [{ header }, { leases }] = await Promise.all([
    mustCall<DeleteRangeResponse>(client, "KV/DeleteRange", everything),
    mustCall<LeaseLeasesResponse>(client, "Lease/LeaseLeases", {}),
  ]);
  // Revoking a lease without keys creates no revision, so the header's revision stays valid.
  for (const { ID } of leases) {
    const result = await client.call("Lease/LeaseRevoke", { ID });
    // It may have expired meanwhile.
    if ("status" in result && result.status.code !== notFound)
      throw new Error(`revoking ${ID} between cases: ${statusText(result.status)}`);
  }
  const authBase = item.accounts === true ? await removeAccounts(client) : 0n;
  const v2Base = item.v2 === true ? await emptyV2(endpoint) : 0;
  return { ...self, base: header?.revision ?? 0n, chosen: new Map(), tokens: new Map(), authBase, v2Base };
}

/** Returns the resulting auth revision. */
async function removeAccounts(client: WireClient): Promise<bigint> {
  const { users } = await mustCall<AuthUserListResponse>(client, "Auth/UserList", {});
  for (const name of users) await mustCall(client, "Auth/UserDelete", { name });
  const { roles } = await mustCall<AuthRoleListResponse>(client, "Auth/RoleList", {});
  for (const role of roles) await mustCall(client, "Auth/RoleDelete", { role });
  return (await mustCall<AuthStatusResponse>(client, "Auth/AuthStatus", {})).authRevision;
}

interface Identity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

export interface ServerFacts extends Identity {
  readonly version: string;
  readonly revision: bigint;
}

/** Identifies the server. Throws if it is unreachable. */
export async function factsOf(client: WireClient): Promise<ServerFacts> {
  const { header, version } = await mustCall<StatusResponse>(client, "Maintenance/Status", {});
  return {
    version,
    clusterId: header?.clusterId ?? 0n,
    memberId: header?.memberId ?? 0n,
    revision: header?.revision ?? 0n,
  };
}

/** Describes the final state with one line per key, or a count and digest for more than 12 keys. */
async function endState(client: WireClient, context: Context, rest: { [stream: string]: Json }): Promise<Json> {
  const [range, { leases }] = await Promise.all([
    mustCall<RangeResponse>(client, "KV/Range", everything),
    mustCall<LeaseLeasesResponse>(client, "Lease/LeaseLeases", {}),
  ]);
  const keys = range.kvs.map((kv) => kvText(kv, context));
  return {
    revision: `+${(range.header?.revision ?? 0n) - context.base}`,
    ...(keys.length === 0 ? {} : { keys: keys.length <= keysShownMax ? keys : digestOf(keys) }),
    ...(leases.length === 0 ? {} : { leases: leases.length }),
    ...(Object.keys(rest).length === 0 ? {} : { unasked: rest }),
  };
}

const digestOf = (lines: readonly string[]): string =>
  `${lines.length} keys, sha256 ${sha256(lines.join("\n")).slice(0, 16)}`;

/** The endpoint, and a restart function if the runner owns the server. */
export interface Place {
  readonly endpoint: string;
  readonly bypass?: Bypass | undefined;
  readonly restart?: () => Promise<void>;
}

/** The connection shared by the cases on one server. Must be closed. */
export class Connection {
  readonly #place: Place;
  #client: WireClient;
  #facts: ServerFacts | undefined;

  constructor(place: Place) {
    this.#place = place;
    this.#client = new WireClient(place.endpoint, place.bypass);
  }

  get endpoint(): string {
    return this.#place.endpoint;
  }

  get client(): WireClient {
    return this.#client;
  }

  /** The server's identity, cached from the first call. */
  async facts(): Promise<ServerFacts> {
    this.#facts ??= await factsOf(this.#client);
    return this.#facts;
  }

  async restart(): Promise<void> {
    if (this.#place.restart === undefined) throw new Error("this server is not ours to restart");
    this.close();
    await this.#place.restart();
    this.#client = new WireClient(this.endpoint, this.#place.bypass);
  }

  close(): void {
    this.#client.close();
  }
}

class CaseRun {
  readonly #connection: Connection;
  readonly #context: Context;
  readonly #streams = new Map<string, WireStream>();
  /** Streams whose final status has already been reported. */
  readonly #told = new Set<WireStream>();

  constructor(connection: Connection, context: Context) {
    this.#connection = connection;
    this.#context = context;
  }

  get context(): Context {
    return this.#context;
  }

  get #client(): WireClient {
    return this.#connection.client;
  }

  /** Returns the unread responses of open streams, and cancels the streams. */
  async drain(): Promise<{ [stream: string]: Json }> {
    const rest: { [stream: string]: Json } = {};
    await Promise.all(
      [...this.#streams].map(async ([name, stream]) => {
        const said = await this.#take(stream, Number.POSITIVE_INFINITY, quietMs);
        if (said.length > 0) rest[name] = said;
      }),
    );
    this.closeStreams();
    return rest;
  }

  closeStreams(): void {
    for (const stream of this.#streams.values()) stream.cancel();
    this.#streams.clear();
  }

  endState(rest: { [stream: string]: Json }): Promise<Json> {
    return endState(this.#client, this.#context, rest);
  }

  /** Runs a step and returns its result, if it has one. */
  async step(step: Step): Promise<Json | undefined> {
    switch (step.kind) {
      case "call":
        return this.#call(step);
      case "http":
        return this.#http(step);
      case "open":
        this.#streams.set(step.stream, this.#client.open(step.method, { metadata: this.#metadataOf(step) }));
        return undefined;
      case "login":
        return this.#login(step.user, step.password);
      case "send":
        this.#stream(step.stream).send(resolveRequest(step.request, this.#context) as object);
        return undefined;
      case "receive": {
        const said = await this.#take(this.#stream(step.stream), step.count, receiveTimeoutMs);
        if (step.anyOrder === true) said.sort((one, other) => (JSON.stringify(one) < JSON.stringify(other) ? -1 : 1));
        return said.length < step.count ? [...said, "silence"] : said;
      }
      case "receive-events":
        return this.#takeEvents(this.#stream(step.stream), step.events);
      case "silent":
        // A round trip first, whatever its status. After a stall the time could otherwise be over before the server has
        // read the previous request, and later steps would change its response.
        await this.#client.call("KV/Range", { key: Buffer.from("k") });
        return this.#take(this.#stream(step.stream), Number.POSITIVE_INFINITY, step.forMs);
      case "finish":
        return this.#finish(step.stream);
      case "half-close":
        this.#stream(step.stream).closeSending();
        return undefined;
      case "restart":
        this.closeStreams();
        await this.#connection.restart();
        return undefined;
      case "rebase":
        this.#context.base = await this.#revision();
        return undefined;
      case "until-revision": {
        const revision = this.#context.base + BigInt(step.offset);
        await waitFor(`the revision is +${step.offset}`, async () => (await this.#revision()) >= revision);
        return undefined;
      }
      case "sleep":
        await sleep(step.forMs);
        return undefined;
      case "until-error": {
        for (let times = 0; times < step.timesMax; times += 1) {
          const result = await this.#client.call(step.method, resolveRequest(step.request, this.#context) as object);
          if ("status" in result) return { error: statusText(result.status) };
        }
        return "no error";
      }
    }
  }

  async #revision(): Promise<bigint> {
    const { header } = await mustCall<RangeResponse>(this.#client, "KV/Range", { ...everything, countOnly: true });
    return header?.revision ?? 0n;
  }

  async #call(step: Extract<Step, { kind: "call" }>): Promise<Json> {
    const request = resolveRequest(step.request, this.#context) as object;
    const { deadlineMs } = step;
    const metadata = this.#metadataOf(step);
    const result: CallResult = await this.#client.call(step.method, request, { metadata, deadlineMs });
    if ("status" in result) return { error: statusText(result.status) };
    if (step.as !== undefined) this.#context.chosen.set(step.as, chosenId(result.response));
    const answer = normaliseResponse(this.#client.pathOf(step.method), result.response, this.#context);
    return step.timeLeftAside === true ? withoutTimeLeft(answer) : answer;
  }

  async #http(step: Extract<Step, { kind: "http" }>): Promise<Json> {
    const { method, path: pathSaid, body, headers, lines, as, silentMs, shown } = step;
    const path = fromHere(pathSaid, this.#context);
    const text =
      typeof body === "string"
        ? fromHere(body, this.#context)
        : JSON.stringify(resolveRequest(body, this.#context), inProtoJson);
    const question = { method, path, body: text, headers, lines, silentMs };
    const waitForServer = () => this.#client.call("KV/Range", { key: Buffer.from("k") }).then(() => sleep(100));
    const answer = await sendHttp(this.#connection.endpoint, question, receiveTimeoutMs, waitForServer);
    if (as !== undefined) this.#context.chosen.set(as, BigInt((JSON.parse(answer.body) as { readonly ID: string }).ID));
    return normaliseHttp(path, answer, this.#context, shown);
  }

  async #login(name: string, password: string): Promise<Json> {
    const result = await this.#client.call("Auth/Authenticate", { name, password });
    if ("status" in result) return { error: statusText(result.status) };
    const { token } = result.response as AuthenticateResponse;
    this.#context.tokens.set(name, token);
    return { token: /^[A-Za-z]{16}\.\d+$/.test(token) ? "sixteen letters and a number" : token };
  }

  #metadataOf({
    metadata,
    user,
  }: {
    readonly metadata?: { readonly [key: string]: string };
    readonly user?: string;
  }): { readonly [key: string]: string } | undefined {
    if (user === undefined) return metadata;
    const token = this.#context.tokens.get(user);
    if (token === undefined) throw new Error(`${user} has not logged in`);
    return { ...metadata, token };
  }

  async disableAuth(): Promise<void> {
    const token = this.#context.tokens.get("root");
    if (token === undefined) return;
    const result = await this.#client.call("Auth/AuthDisable", {}, { metadata: { token } });
    if ("status" in result) throw new Error(`switching accounts off: ${statusText(result.status)}`);
  }

  #stream(name: string): WireStream {
    const stream = this.#streams.get(name);
    if (stream === undefined) throw new Error(`the case never opened stream ${name}`);
    return stream;
  }

  async #take(stream: WireStream, count: number, timeoutMs: number): Promise<Json[]> {
    const said = await stream.take(count, timeoutMs);
    const answers = said.map((response) => normaliseResponse(stream.path, response, this.#context));
    if (said.length < count) {
      const status = await stream.ended(0);
      if (status !== undefined && !this.#told.has(stream)) answers.push(`ended, ${statusText(status)}`);
      if (status !== undefined) this.#told.add(stream);
    }
    return answers;
  }

  async #takeEvents(stream: WireStream, count: number): Promise<Json> {
    const deadline = Date.now() + receiveTimeoutMs;
    const said: WatchResponse[] = [];
    let events = 0;
    while (events < count) {
      const [response] = (await stream.take(1, deadline - Date.now())) as WatchResponse[];
      if (response === undefined) break;
      events += response.events.length;
      const last = said.at(-1);
      if (last !== undefined && continues(last, response)) last.events.push(...response.events);
      else said.push({ ...response, fragment: false });
    }
    const answers = said.map((response) => normaliseResponse(stream.path, response, this.#context));
    return events < count ? [...answers, "silence"] : answers;
  }

  async #finish(name: string): Promise<Json> {
    const stream = this.#stream(name);
    stream.closeSending();
    const status = await stream.ended(receiveTimeoutMs);
    const said = await this.#take(stream, Number.POSITIVE_INFINITY, 0);
    this.#streams.delete(name);
    return status === undefined ? [...said, "silence"] : said;
  }
}

/** A JSON.stringify replacer for protobuf's JSON mapping. */
function inProtoJson(_field: string, value: unknown): unknown {
  if (typeof value === "bigint") return `${value}`;
  return value instanceof Uint8Array ? Buffer.from(value).toString("base64") : value;
}

/** Whether both responses have events for the same watcher and the same header revision. */
const continues = (one: WatchResponse, next: WatchResponse): boolean =>
  one.events.length > 0 &&
  next.events.length > 0 &&
  one.watchId === next.watchId &&
  one.header?.revision === next.header?.revision;

function withoutTimeLeft(answer: Json): Json {
  const { TTL, ...rest } = answer as { readonly [key: string]: Json };
  return { ...rest, TTL: String(TTL).endsWith("granted") ? "about granted" : (TTL ?? null) };
}

function chosenId(response: object): bigint {
  const chosen = "ID" in response ? response.ID : undefined;
  if (typeof chosen !== "bigint" || chosen <= 0n) throw new Error(`the server chose ${String(chosen)} as an id`);
  return chosen;
}

/** Runs one case. Throws if the setup or the connection fails. */
export async function runCase(connection: Connection, item: Case): Promise<CaseResults> {
  const run = new CaseRun(connection, await reset(connection, await connection.facts(), item));
  try {
    for (const step of item.setup ?? []) {
      const answer = await run.step(step);
      if (typeof answer === "object" && answer !== null && "error" in answer)
        throw new Error(`setup step ${JSON.stringify(toJson(step))}: ${String(answer.error)}`);
    }
    const answers: Json[] = [];
    for (const step of item.steps) {
      const answer = await run.step(step);
      if (answer !== undefined) answers.push(answer);
    }
    const rest = await run.drain();
    await run.disableAuth();
    const { endpoint } = connection;
    const end = item.v2 === true ? await v2State(endpoint, run.context) : await run.endState(rest);
    return { answers, end };
  } finally {
    run.closeStreams();
  }
}
