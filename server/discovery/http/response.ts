// What is sent back, and why something else was not.

export interface Answer {
  readonly status: number;
  readonly type: string;
  readonly body: string | Buffer;
  readonly headers?: { readonly [name: string]: string };
}

export const text = (body: string, status = 200): Answer => ({ status, type: "text/plain; charset=utf-8", body });

/** A question that cannot be answered. Its message goes to the asker, and says what to ask instead. */
export class Refusal extends Error {
  readonly status: number;
  readonly headers: { readonly [name: string]: string };

  constructor(status: number, message: string, headers: { readonly [name: string]: string } = {}) {
    super(message);
    this.status = status;
    this.headers = headers;
  }
}

/** For what will pass by itself. Nobody should take it for an empty list. */
export const notNow = (message: string): Refusal => new Refusal(503, message, { "Retry-After": "1" });
