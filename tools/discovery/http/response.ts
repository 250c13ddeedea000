// HTTP responses and errors.

export interface HttpResponse {
  readonly status: number;
  readonly type: string;
  readonly body: string | Buffer;
  readonly headers?: { readonly [name: string]: string };
}

export const text = (body: string, status = 200): HttpResponse => ({ status, type: "text/plain; charset=utf-8", body });

/** An error whose status and message are sent to the client. */
export class HttpError extends Error {
  readonly status: number;
  readonly headers: { readonly [name: string]: string };

  constructor(status: number, message: string, headers: { readonly [name: string]: string } = {}) {
    super(message);
    this.status = status;
    this.headers = headers;
  }
}

/** Creates a 503 error for a transient condition. */
export const unavailable = (message: string): HttpError => new HttpError(503, message, { "Retry-After": "1" });

/** Some clients parse the body only if the content type has no charset parameter. */
export const json = (body: string | Buffer): HttpResponse => ({ status: 200, type: "application/json", body });

/** Serializes a value, with indentation if the query has `pretty`. */
export const formatJson = (value: unknown, query: URLSearchParams): string =>
  `${JSON.stringify(value, undefined, query.has("pretty") ? 4 : undefined)}\n`;

/** Closes the connection without a response. */
export class ConnectionAbortError extends Error {}
