// Tests every RPC and HTTP API as every user, against the expected permissions in requests.ts and users.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ServerError } from "nice-grpc-common";
import { guardedPaths } from "../../../../server/services/auth/access-table.ts";
import { gatewayMethods } from "../../../../server/services/gateway/gateway-paths.ts";
import { resolveRequest } from "../../../compat/conformance/normalise.ts";
import { decodeResponse, encodeRequest } from "../../../compat/conformance/wire-client.ts";
import { InProcessServices } from "./in-process-services.ts";
import {
  type HttpRow,
  httpRows,
  type Keys,
  leaseIds,
  leaseKeys,
  type Need,
  phases,
  type Row,
  rowsTestedElsewhere,
} from "./requests.ts";
import { anonymousPrincipals, mayDo, type Principal, users } from "./users.ts";

const callersAtOnce = 50;
const [, , deleted] = anonymousPrincipals as [Principal, Principal, Principal];
const cast = [...anonymousPrincipals, ...users];
/** The v2 API's message for all auth failures. */
const oldRejection = "Insufficient credentials";
const rejections = [...new Set([...cast.map(({ rejection }) => rejection), oldRejection])];

const noContext = { base: 0n, clusterId: 0n, memberId: 0n, chosen: new Map(), tokens: new Map(), authBase: 0n };
const resolve = (request: object): object => resolveRequest(request, noContext) as object;

/** Converts "/etcdserverpb.KV/Range" to the test client's method name. */
const shortName = (path: string): string => path.replace(/^\/.*\./, "");

/** Converts a message to protobuf JSON: oneofs flattened, 64-bit integers as strings, bytes as base64. */
function inJson(value: unknown): unknown {
  if (typeof value === "bigint") return `${value}`;
  if (value instanceof Uint8Array) return Buffer.from(value).toString("base64");
  if (Array.isArray(value)) return value.map(inJson);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) =>
      typeof item === "object" && item !== null && "$case" in item
        ? [item.$case as string, inJson(item.value)]
        : [name, inJson(item)],
    ),
  );
}

/** A member with all test users and their tokens. */
class Stage {
  readonly services: InProcessServices;
  readonly #tokens = new Map([["liar", "abcdefghijklmnop.7"]]);
  #turns = 1000n;

  constructor(services: InProcessServices) {
    this.services = services;
  }

  async #must(path: string, request: object, name?: string): Promise<object> {
    const message = encodeRequest(shortName(path), resolve(request));
    const token = name === undefined ? undefined : this.#tokens.get(name);
    return decodeResponse(shortName(path), await this.services.call(path, message, token));
  }

  async prepare(): Promise<void> {
    const auth = (method: string, request: object): Promise<object> =>
      this.#must(`/etcdserverpb.Auth/${method}`, request);
    for (const { name, reads, writes, isRoot } of [...users, deleted]) {
      await auth("UserAdd", { name, password: name });
      if (name !== "root") await auth("RoleAdd", { name });
      await auth("UserGrantRole", { user: name, role: isRoot ? "root" : name });
      // A range has only one permission, so combine read and write.
      const isIn = (ranges: readonly Keys[], range: Keys): boolean => ranges.some((other) => `${other}` === `${range}`);
      const grants: readonly (readonly [number, readonly Keys[]])[] = [
        [0, reads.filter((range) => !isIn(writes, range))],
        [1, writes.filter((range) => !isIn(reads, range))],
        [2, reads.filter((range) => isIn(writes, range))],
      ];
      for (const [permType, ranges] of grants)
        for (const [key, rangeEnd = ""] of ranges)
          await auth("RoleGrantPermission", { name, perm: { permType, key, rangeEnd } });
    }
    for (const [where, id] of Object.entries(leaseIds))
      await this.#lend(id, leaseKeys[where as keyof typeof leaseKeys], undefined);
    for (const key of ["b/2", "x/2", "/v2/keys/b/1", "/v2/keys/x/1"])
      await this.#must("/etcdserverpb.KV/Put", { key, value: "1" });
    await auth("AuthEnable", {});
    for (const { name } of [...users, deleted]) {
      const answer = await auth("Authenticate", { name, password: name });
      this.#tokens.set(name, (answer as { readonly token: string }).token);
    }
    await this.#must("/etcdserverpb.Auth/UserDelete", { name: deleted.name }, "root");
  }

  /** Grants a lease and attaches a key to it. */
  async #lend(ID: bigint, key: string, name: string | undefined, owner = name): Promise<void> {
    await this.#must("/etcdserverpb.Lease/LeaseGrant", { ID, TTL: 10_000n }, owner);
    await this.#must("/etcdserverpb.KV/Put", { key, lease: ID }, name);
  }

  /** Builds the row's request for the next call. */
  async requestOf({ request, leasedKey, isOwnLease }: Row, caller: Principal): Promise<object> {
    const number = this.#turns++;
    const owner = isOwnLease && users.includes(caller) ? caller.name : "root";
    if (leasedKey !== undefined) await this.#lend(number, `${leasedKey}${number}`, "root", owner);
    return resolve(typeof request === "function" ? request({ number }) : request);
  }

  /** Returns the gRPC error message, or the empty string on success. */
  async call(path: string, request: object, name: string): Promise<string> {
    try {
      await this.services.call(path, encodeRequest(shortName(path), request), this.#tokens.get(name));
      return "";
    } catch (error) {
      if (error instanceof ServerError) return error.details;
      throw error;
    }
  }

  /** Returns the gateway's response. */
  post(path: string, request: object, name: string): Promise<string> {
    const body = JSON.stringify(inJson(request));
    return this.services.ask({ method: "POST", target: `/v3/${path}`, body, headers: this.#headersOf(name) });
  }

  async ask({ method, target, key }: HttpRow, name: string, hasPassword: boolean): Promise<string> {
    const number = `${this.#turns++}`;
    if (key !== undefined)
      await this.#must("/etcdserverpb.KV/Put", { key: key.replace("#", number), value: "1" }, "root");
    const credentials = Buffer.from(`${name}:${name}`).toString("base64");
    const headers = hasPassword ? { authorization: `Basic ${credentials}` } : this.#headersOf(name);
    return this.services.ask({ method, target: target.replace("#", number), headers });
  }

  #headersOf(name: string): { readonly [name: string]: string } {
    const authorization = this.#tokens.get(name);
    return authorization === undefined ? {} : { authorization };
  }
}

interface Cell {
  readonly title: string;
  readonly principal: Principal;
  readonly need: Need;
  readonly rejection: string;
  /** Sends the request and returns the result. */
  readonly ask: () => Promise<string>;
}

function cellsOf(stage: Stage, row: Row): readonly Cell[] {
  const { method, need } = row;
  const paths = Object.entries(gatewayMethods).flatMap(([path, called]) => (called === method ? [path] : []));
  return cast.flatMap((principal) => {
    const { name, rejection } = principal;
    const cell = (way: string, ask: (request: object) => Promise<string>): Cell => ({
      title: `${name}, ${way} ${JSON.stringify(inJson(row.request))}`,
      principal,
      need,
      rejection,
      ask: async () => ask(await stage.requestOf(row, principal)),
    });
    return [
      cell(method, (request) => stage.call(method, request, name)),
      ...paths.map((path) => cell(path, (request) => stage.post(path, request, name))),
    ];
  });
}

function httpCellsOf(stage: Stage, row: HttpRow): readonly Cell[] {
  const isOld = row.target.startsWith("/v2/");
  return cast.flatMap((principal) =>
    // Only the v2 API uses passwords. A wrong one runs bcrypt every time, which is slow.
    (isOld && users.includes(principal) ? [false, true] : [false]).map((hasPassword) => ({
      title: `${principal.name}${hasPassword ? " by password" : ""}, ${row.method} ${row.target}`,
      principal,
      need: row.need,
      rejection: isOld ? oldRejection : principal.rejection,
      ask: () => stage.ask(row, principal.name, hasPassword),
    })),
  );
}

test("every API allows exactly the requests that the user has permission for", async (t) => {
  // Skip stack traces, because thousands of requests are rejected.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  t.after(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });
  const stage = new Stage(await InProcessServices.open(t));
  await stage.prepare();
  const called = new Set([...phases.flat().map(({ method }) => method), ...rowsTestedElsewhere]);
  assert.deepEqual([...guardedPaths].sort(), [...called].sort(), "RPCs without a row here");

  const [first = [], ...later] = phases.map((rows) => rows.flatMap((row) => cellsOf(stage, row)));
  const wrong: string[] = [];
  let count = 0;
  const judge = async ({ title, principal, need, rejection, ask }: Cell): Promise<void> => {
    const said = await ask();
    count++;
    const heard = rejections.find((text) => said.includes(text)) ?? "let in";
    const expected = mayDo(principal, need) ? "let in" : rejection;
    if (heard !== expected) wrong.push(`${title}: ${heard}, not ${expected}`);
  };
  for (const cells of [[...httpRows.flatMap((row) => httpCellsOf(stage, row)), ...first], ...later]) {
    const waiting = cells.values();
    const caller = async (): Promise<void> => {
      for (const cell of waiting) await judge(cell);
    };
    await Promise.all(Array.from({ length: callersAtOnce }, caller));
  }
  assert.deepEqual(wrong, [], `${wrong.length} of ${count} cells`);
  assert(count >= 4000, `${count} cells`);
  t.diagnostic(`${count} cells`);
});
