// An echo server for external tools: `node test/server/transport/programs/serve.ts URL [CERT KEY]`. Prints its URL
// and runs until terminated.

import { silentLogger } from "../../../../lib/log/logger.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { ConnectionMux } from "../../../../server/transport/connection-mux.ts";
import { GrpcServer } from "../../../../server/transport/grpc-server.ts";
import { type HttpHandler, readBody } from "../../../../server/transport/http/http-handler.ts";
import { TlsContext } from "../../../../server/transport/tls/tls-context.ts";
import { createEchoService, createJournal, EchoDefinition } from "../support/echo-service.ts";

const [, , url = "http://127.0.0.1:0", certFile, keyFile] = process.argv;

const http: HttpHandler = async (request) => {
  const body = await readBody(request, 1024 * 1024);
  return {
    status: 200,
    headers: { "content-type": "text/plain" },
    body: `${request.method} ${request.target}\n${body.toString()}`,
  };
};
const grpc = new GrpcServer({ http }).add(EchoDefinition, createEchoService(createJournal()));
const tls =
  certFile === undefined || keyFile === undefined
    ? {}
    : { tls: await TlsContext.open({ certFile, keyFile }, systemClock, silentLogger) };
const mux = new ConnectionMux({ grpc, http, ...tls });
process.on("SIGTERM", () => mux.drain(5_000).then(() => process.exit(0)));
console.log((await mux.listen(url)).url);
