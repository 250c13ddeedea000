// A plain HTTP client that supports any method and body, and line-delimited streaming responses.
import { Agent, request } from "node:http";

export interface HttpCase {
  readonly method: string;
  /** `/v3/kv/range` */
  readonly path: string;
  readonly body: string;
  readonly headers?: { readonly [name: string]: string } | undefined;
  /** Reads this many lines and disconnects. Default: read to the end. */
  readonly lines?: number | undefined;
  /** Returns what has arrived after this time. With `lines`, the time starts once they have arrived. */
  readonly silentMs?: number | undefined;
}

export interface HttpResult {
  readonly status: number;
  readonly headers: { readonly [name: string]: string | readonly string[] | undefined };
  readonly body: string;
}

const agent = new Agent({ keepAlive: true });

/**
 * @param endpoint host:port, without TLS.
 * @param timeoutMs After this time, the partial response is returned, or status 0 if there is none.
 */
export function sendHttp(
  endpoint: string,
  question: HttpCase,
  timeoutMs: number,
  waitForServer?: () => Promise<unknown>,
): Promise<HttpResult> {
  const { method, path, body, headers, lines, silentMs } = question;
  const [host, port] = endpoint.split(":");
  return new Promise((resolve, reject) => {
    let status = 0;
    let text = "";
    let headersGot: HttpResult["headers"] = {};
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
    const onTimeout = async (): Promise<void> => {
      // A server that is merely slow must not count as silent.
      await waitForServer?.();
      if (!isOver) hangUp();
    };
    const startTimer = (ms: number) => setTimeout(() => onTimeout().catch(reject), ms);
    let timer = startTimer(lines === undefined ? (silentMs ?? timeoutMs) : timeoutMs);
    const onLines = (): void => {
      clearTimeout(timer);
      if (silentMs !== undefined) {
        timer = startTimer(silentMs);
        return;
      }
      // TCP decides how much of the following lines arrives together with the last wanted one.
      text = `${text.split("\n", lines).join("\n")}\n`;
      hangUp();
    };
    exchange.on("error", (error) => {
      clearTimeout(timer);
      // Ignore the error caused by our own disconnect.
      if (isOver) return;
      // The server closed the keep-alive connection before it read the request, so retry.
      if (exchange.reusedSocket && status === 0) resolve(sendHttp(endpoint, question, timeoutMs, waitForServer));
      else reject(error);
    });
    exchange.on("response", (response) => {
      status = response.statusCode ?? 0;
      headersGot = response.headers;
      response.setEncoding("utf8");
      response.on("data", (piece: string) => {
        text += piece;
        if (lines !== undefined && text.split("\n").length > lines) onLines();
      });
      response.on("end", finish);
      // Disconnecting mid-response causes an error.
      response.on("error", () => undefined);
    });
    exchange.end(body);
  });
}
