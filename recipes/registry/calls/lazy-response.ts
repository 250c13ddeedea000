// A `Response` that creates its headers and its web stream on first use. Most callers only read the body as a whole, and a
// web stream costs more than receiving a small one.
//
// It inherits from `Response.prototype` without calling the constructor, which accepts a body only as a finished stream. A
// built-in method that is applied to it directly therefore throws, instead of finding an empty body.
import type { ResponseBody } from "./response-body.ts";

export interface ResponseHead {
  readonly status: number;
  readonly statusText: string;
  readonly url: string;
  readonly redirected: boolean;
  /** Names and values in turn. */
  readonly rawHeaders: readonly string[];
}

export function toHeaders(rawHeaders: readonly string[]): Headers {
  const headers = new Headers();
  for (let index = 0; index < rawHeaders.length; index += 2) headers.append(rawHeaders[index]!, rawHeaders[index + 1]!);
  return headers;
}

const utf8 = new TextDecoder();
const toText = (bytes: Buffer): string => utf8.decode(bytes);
const toJson = (bytes: Buffer): unknown => JSON.parse(toText(bytes));
const toBytes = (bytes: Buffer): Uint8Array => new Uint8Array(bytes);
const toArrayBuffer = (bytes: Buffer): ArrayBufferLike => toBytes(bytes).buffer;

export class LazyResponse {
  /** Set on first use, because Node.js loads its `fetch` when the global `Response` is first read. */
  static #builtIn: typeof Response | undefined;

  readonly #head: ResponseHead;
  #headers: Headers | undefined;
  /** `undefined` if the response has no body, or is a clone. */
  readonly #body: ResponseBody | undefined;
  /** Whether {@link #body} was read without a stream. */
  #isRead = false;
  /** A built-in response around the body. Once it exists, every use of the body goes through it. */
  #delegate: Response | undefined;

  static create(head: ResponseHead, body: ResponseBody | undefined): Response {
    LazyResponse.#builtIn ??= LazyResponse.#inherit();
    const response = new LazyResponse(head, body);
    body?.belongTo(response);
    return response as unknown as Response;
  }

  /** Inherits from the built-in class, and forwards the members that this class lacks, including future ones. */
  static #inherit(): typeof Response {
    const builtIn = findBuiltIn(Response) ?? Response;
    const { prototype } = LazyResponse;
    for (const [name, inherited] of Object.entries(Object.getOwnPropertyDescriptors(builtIn.prototype))) {
      function get(this: LazyResponse): unknown {
        return Reflect.get(this.#delegated(), name);
      }
      function value(this: LazyResponse, ...args: unknown[]): unknown {
        return Reflect.apply(inherited.value, this.#delegated(), args);
      }
      const member = Object.getOwnPropertyDescriptor(prototype, name) ?? (inherited.get ? { get } : { value });
      Object.defineProperty(prototype, name, { ...inherited, ...member, enumerable: inherited.enumerable === true });
    }
    prototype.constructor = builtIn;
    Object.setPrototypeOf(prototype, builtIn.prototype);
    return builtIn;
  }

  private constructor(head: ResponseHead, body: ResponseBody | undefined, delegate?: Response, headers?: Headers) {
    this.#head = head;
    this.#delegate = delegate;
    this.#headers = headers;
    this.#body = body;
    // Otherwise `structuredClone` and `postMessage` would copy it as an empty object.
    process.getBuiltinModule("node:worker_threads").markAsUncloneable(this);
  }

  get type(): Response["type"] {
    return "basic";
  }

  get url(): string {
    return this.#head.url;
  }

  get redirected(): boolean {
    return this.#head.redirected;
  }

  get status(): number {
    return this.#head.status;
  }

  get ok(): boolean {
    return this.#head.status >= 200 && this.#head.status <= 299;
  }

  get statusText(): string {
    return this.#head.statusText;
  }

  get headers(): Headers {
    this.#headers ??= toHeaders(this.#head.rawHeaders);
    return this.#headers;
  }

  get bodyUsed(): boolean {
    return this.#delegate?.bodyUsed ?? this.#isRead;
  }

  clone(): LazyResponse {
    return new LazyResponse(this.#head, undefined, this.#delegated().clone(), new Headers(this.headers));
  }

  text(): Promise<unknown> {
    return this.#read("text", toText);
  }

  json(): Promise<unknown> {
    return this.#read("json", toJson);
  }

  bytes(): Promise<unknown> {
    return this.#read("bytes", toBytes);
  }

  arrayBuffer(): Promise<unknown> {
    return this.#read("arrayBuffer", toArrayBuffer);
  }

  #read(method: "text" | "json" | "bytes" | "arrayBuffer", convert: (bytes: Buffer) => unknown): Promise<unknown> {
    if (this.#body === undefined || this.#isRead || this.#delegate !== undefined) return this.#delegated()[method]();
    this.#isRead = true;
    return this.#body.readAll().then(convert);
  }

  #delegated(): Response {
    if (this.#delegate !== undefined) return this.#delegate;
    // `blob` and `formData` read the content type.
    this.#delegate = new LazyResponse.#builtIn!(this.#isRead ? "" : this.#body?.toStream(), { headers: this.headers });
    // Leaves the stream of the empty substitute as a reader of the whole body does.
    if (this.#isRead) void this.#delegate.arrayBuffer();
    return this.#delegate;
  }
}

/** Hono's server replaces the global class with a subclass that lacks some members. The global fetch does not use it. */
function findBuiltIn(type: typeof Response): typeof Response | undefined {
  if (type.prototype === undefined) return undefined;
  return Object.hasOwn(type.prototype, Symbol.toStringTag) ? type : findBuiltIn(Object.getPrototypeOf(type));
}
