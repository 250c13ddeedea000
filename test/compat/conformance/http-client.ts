// Plain HTTP to a server's client port: any method and body, and answers that have no end, of which lines are taken.
import { Agent, request } from "node:http";

export interface HttpCase {
  readonly method: string;
  /** `/v3/kv/range` */
  readonly path: string;
  readonly body: string;
  readonly headers?: { readonly [name: string]: string } | undefined;
  /** Take so many lines of the answer and hang up. Default: wait for its end. */
  readonly lines?: number | undefined;
}

export interface HttpAnswer {
  readonly status: number;
  readonly headers: { readonly [name: string]: string | readonly string[] | undefined };
  readonly body: string;
}

const agent = new Agent({ keepAlive: true });

/** @param endpoint host:port, without TLS. @param timeoutMs What has come by then is the answer; nothing is status 0. */
export function askHttp(endpoint: string, question: HttpCase, timeoutMs: number): Promise<HttpAnswer> {
  const { method, path, body, headers, lines = Number.POSITIVE_INFINITY } = question;
  const [host, port] = endpoint.split(":");
  return new Promise((resolve, reject) => {
    let status = 0;
    let text = "";
    let headersGot: HttpAnswer["headers"] = {};
    const exchange = request({
      host,
      port,
      method,
      path,
      agent,
      headers: { ...headers, "content-length": Buffer.byteLength(body) },
    });
    let isOver = false;
    const finish = (): void => {
      isOver = true;
      clearTimeout(timer);
      resolve({ status, headers: headersGot, body: text });
    };
    const hangUp = (): void => {
      finish();
      exchange.destroy();
    };
    const timer = setTimeout(hangUp, timeoutMs);
    exchange.on("error", (error) => {
      clearTimeout(timer);
      // Hanging up is an error, too, and our own doing.
      if (isOver) return;
      // The server had closed a connection that was kept for the next question, which it never saw.
      if (exchange.reusedSocket && status === 0) resolve(askHttp(endpoint, question, timeoutMs));
      else reject(error);
    });
    exchange.on("response", (response) => {
      status = response.statusCode ?? 0;
      headersGot = response.headers;
      response.setEncoding("utf8");
      response.on("data", (piece: string) => {
        text += piece;
        if (text.split("\n").length > lines) hangUp();
      });
      response.on("end", finish);
      // Hanging up in the middle is our own doing.
      response.on("error", () => undefined);
    });
    exchange.end(body);
  });
}
