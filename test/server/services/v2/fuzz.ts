// Fuzzes `/v2/keys`. Valid requests are checked against a model. Malformed ones may be rejected but must get a
// response.
import assert from "node:assert/strict";
import { Agent, request as httpRequest } from "node:http";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { type Request, type Result, TreeModel } from "./tree-model.ts";

const names = ["a", "b", "a-b", "_hidden", "ä"];
const values = ["", "1", "2"];

function pick<T>(random: SeededRandom, from: readonly T[]): T {
  return from[random.below(from.length)] as T;
}

function drawRequest(random: SeededRandom): Request {
  const depth = random.below(4);
  const path = Array.from({ length: depth }, () => `/${pick(random, names)}`).join("");
  const method = pick(random, ["GET", "PUT", "PUT", "PUT", "DELETE"] as const);
  const fields: { [name: string]: string } = {};
  const maybe = (name: string, choices: readonly string[], oneIn: number): void => {
    if (random.below(oneIn) === 0) fields[name] = pick(random, choices);
  };
  if (method === "PUT") {
    fields["value"] = pick(random, values);
    maybe("dir", ["true", "false"], 5);
    maybe("prevExist", ["true", "false"], 4);
    maybe("prevValue", ["1", "2"], 4);
    maybe("ttl", ["1000"], 8);
  } else if (method === "DELETE") {
    maybe("dir", ["true"], 3);
    maybe("recursive", ["true"], 3);
    maybe("prevValue", ["1", "2"], 5);
  } else maybe("recursive", ["true"], 2);
  return { method, path, fields };
}

interface Answer {
  readonly status: number;
  readonly text: string;
}

interface NodeJson {
  readonly key?: string;
  readonly value?: string;
  readonly dir?: boolean;
  readonly nodes?: readonly NodeJson[];
}

export class KeysFuzzer {
  readonly #endpoint: URL;
  readonly #random: SeededRandom;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 20 });
  readonly #model = new TreeModel();

  constructor(endpoint: string, seed: number) {
    this.#endpoint = new URL(endpoint);
    this.#random = createRandom(seed);
  }

  close(): void {
    this.#agent.destroy();
  }

  /** Sends one valid and two malformed requests. */
  async askThree(): Promise<void> {
    await Promise.all([this.#compareOne(), this.#mutilateOne(), this.#mutilateOne()]);
  }

  /** Sends a valid request and compares the result with the model. The tree must have started empty. */
  async #compareOne(): Promise<void> {
    const asked = drawRequest(this.#random);
    const query = new URLSearchParams(asked.fields).toString();
    const isForm = asked.method === "PUT" && this.#random.below(2) === 0;
    const target = `/v2/keys${encodeURI(asked.path)}${isForm ? "" : `?${query}`}`;
    const { text } = await this.#ask(asked.method, target, isForm ? query : undefined);
    assert.deepEqual(resultOf(asked, text), this.#model.apply(asked), `${asked.method} ${target} ${query}: ${text}`);
  }

  /** Sends a malformed request. Its writes stay below the hidden directory `/_broken`. */
  async #mutilateOne(): Promise<void> {
    const random = this.#random;
    const { method, path, fields } = drawRequest(random);
    const odd = [
      "%",
      "%00",
      "%ff",
      "..",
      "//",
      "&",
      "=",
      "?",
      "\u0001",
      "9".repeat(30),
      "-1",
      "x".repeat(5000),
      "true",
    ];
    const pairs = Object.entries({ ...fields, [pick(random, fieldNames)]: pick(random, odd) });
    const query = pairs.map(([name, value]) => `${name}=${value}`).join("&");
    const cut = random.below(3) === 0 ? query.slice(0, random.below(query.length)) : query;
    const name = random.below(2) === 0 ? "" : `/${pick(random, odd)}`;
    const target = `/v2/keys/_broken${encodeURI(path)}${name}?${cut}`.replace(/[^!-~]/g, "%01").replace("..", ".");
    const { status, text } = await this.#ask(pick(random, [method, "PATCH", "POST", "HEAD"]), target, undefined);
    assert(status < 500 || text.includes('"errorCode":300'), `${method} ${target}: ${status} ${text}`);
  }

  #ask(method: string, path: string, form: string | undefined): Promise<Answer> {
    const { hostname: host, port } = this.#endpoint;
    const headers = form === undefined ? {} : { "content-type": "application/x-www-form-urlencoded" };
    return new Promise((resolve, reject) => {
      const request = httpRequest({ host, port, method, path, headers, agent: this.#agent }, (response) => {
        const chunks: Buffer[] = [];
        const finish = (): void => {
          resolve({ status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString() });
          response.destroy();
        };
        // A long poll may never return.
        const timer = path.includes("wait=") ? setTimeout(finish, 20) : undefined;
        response.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject);
        response.on("end", () => {
          clearTimeout(timer);
          finish();
        });
      });
      request.on("error", reject).end(form);
    });
  }
}

const fieldNames = [
  "value",
  "ttl",
  "wait",
  "waitIndex",
  "prevIndex",
  "prevValue",
  "recursive",
  "refresh",
  "dir",
  "odd",
];

function resultOf({ method }: Request, text: string): Result {
  const answer = JSON.parse(text) as { readonly errorCode?: number; readonly node?: NodeJson };
  if (answer.errorCode !== undefined) return answer.errorCode;
  const { node } = answer;
  assert(node !== undefined, text);
  if (method === "DELETE") return "";
  return node.dir === true ? keysIn(node).toSorted() : (node.value ?? "");
}

const keysIn = ({ nodes = [] }: NodeJson): string[] => nodes.flatMap((node) => [node.key ?? "", ...keysIn(node)]);
