// Starts the xDS clients under test, behind one interface.
import { existsSync, readFileSync } from "node:fs";
import { Agent, get } from "node:http";
import { createConnection } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { status } from "@grpc/grpc-js";
import { launch, mustRun, type TestProcess } from "../../../support/process.ts";
import { startBackground } from "../background-program.ts";
import { waitWhileRunning } from "../discovery-process.ts";
import type { Launch } from "../outcomes.ts";
import type { Protocol } from "./backend.ts";

export interface CallResult {
  /** The name of the backend that responded. For a failed call, the gRPC status name or the HTTP status code. */
  readonly outcome: string;
  /** The message of a failed call. */
  readonly error?: string;
}

export interface XdsClient extends AsyncDisposable {
  /** Makes one call, without wait-for-ready or retries. `service` is a gRPC target without its scheme, or a `Host`. */
  call(service: string): Promise<CallResult>;
  /** The port of Envoy's listener. */
  readonly port?: number;
}

export interface Implementation {
  readonly protocol: Protocol;
  /** The TLS case then expects UNAVAILABLE, so that a fix of the client is noticed. */
  readonly lacksTls?: true;
  /** How a gRPC client learns that the xDS server has several addresses. Default: from an `ipv4:` list. */
  readonly resolvesWith?: "dnsServer" | "hostsFile";
  /** @param listenPort The port of the proxy's listener, for Envoy. */
  start(bootstrapFile: string, listenPort: number): Promise<XdsClient>;
}

/**
 * A gRPC client program. For each input line `ID TARGET`, it starts a call of `/interop.Backend/Name` with a deadline
 * of 10 s, and later prints `ID STATUS_CODE TEXT`. The text is the backend's name or the error message.
 */
export const grpcClient = ({ program, args }: Launch): Implementation => ({
  protocol: "grpc",
  async start(bootstrapFile) {
    const env = { ...process.env, GRPC_XDS_BOOTSTRAP: bootstrapFile };
    const child = launch(program, args, { env, stdin: "pipe", maxOutputBytes: 4000 });
    const pending = new Map<string, (result: CallResult | Promise<never>) => void>();
    const exitError = (): Promise<never> => Promise.reject(new Error(`the client exited:\n${child.stderr}`));
    let lastId = 0;
    child.onLine("stdout", (line) => {
      const [id = "", code, ...words] = line.split(" ");
      const message = words.join(" ");
      pending.get(id)?.(code === "0" ? { outcome: message } : { outcome: status[Number(code)]!, error: message });
      pending.delete(id);
    });
    void child.closed.then(() => {
      for (const settle of pending.values()) settle(exitError());
    });
    return {
      call(service) {
        if (!child.isRunning) return exitError();
        child.child.stdin!.write(`${++lastId} xds:///${service}\n`);
        return new Promise((resolve) => pending.set(String(lastId), resolve));
      },
      [Symbol.asyncDispose]: () => child[Symbol.asyncDispose](),
    };
  },
});

export const nodeClient: Implementation = {
  ...grpcClient({ program: process.execPath, args: [join(import.meta.dirname, "node-client.ts")] }),
  lacksTls: true,
};

/** grpc-java ignores the CA file that the bootstrap file names, so this puts it in a trust store, as the guide says. */
export const javaClient = (classPath: string): Implementation => ({
  protocol: "grpc",
  resolvesWith: "hostsFile",
  async start(bootstrapFile, port) {
    const caFile = JSON.parse(readFileSync(bootstrapFile, "utf8")).xds_servers[0].channel_creds[0].config
      ?.ca_certificate_file;
    // With JNDI, a name from the hosts file would wait for a lookup of its SRV records in DNS.
    const args = ["-Dio.grpc.internal.DnsNameResolverProvider.enable_jndi=false", "-cp", classPath, "Client"];
    if (existsSync(`${bootstrapFile}.hosts`)) args.unshift(`-Djdk.net.hosts.file=${bootstrapFile}.hosts`);
    if (caFile !== undefined) {
      const [store, password] = [`${bootstrapFile}.p12`, "changeit"];
      await mustRun("keytool", [
        "-importcert",
        "-noprompt",
        "-file",
        caFile,
        "-keystore",
        store,
        "-storepass",
        password,
      ]);
      args.unshift(`-Djavax.net.ssl.trustStore=${store}`, `-Djavax.net.ssl.trustStorePassword=${password}`);
    }
    return grpcClient({ program: "java", args }).start(bootstrapFile, port);
  },
});

export const envoyClient = (program: string): Implementation => ({
  protocol: "http",
  async start(bootstrapFile, port) {
    const envoy = startBackground({ program, args: ["-c", bootstrapFile, "--disable-hot-restart"] });
    await waitUntilListening(envoy, port);
    const agent = new Agent({ keepAlive: true });
    return {
      port,
      call: (host) =>
        new Promise((resolve, reject) => {
          get({ host: "127.0.0.1", port, agent, headers: { host } }, (response) => {
            const outcome = String(response.statusCode);
            resolve(text(response).then((body) => (outcome === "200" ? { outcome: body } : { outcome, error: body })));
          }).on("error", reject);
        }),
      async [Symbol.asyncDispose]() {
        agent.destroy();
        await envoy.stop();
      },
    };
  },
});

export function waitUntilListening(program: TestProcess, port: number): Promise<void> {
  const accepts = (): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = createConnection(port, "127.0.0.1", () => resolve(Boolean(socket.destroy())));
      socket.on("error", () => resolve(false));
    });
  return waitWhileRunning(program, `it listens on port ${port}`, accepts);
}
