// A service as a user deploys it: it registers, and shuts down gracefully on SIGTERM, with default settings.
// Arguments: ENDPOINTS PROTOCOL SERVICE NAME PORT
import { gracefulShutdown, Registry } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { type Protocol, serve } from "./backend.ts";

const [endpoints, protocol, service, name, port] = process.argv.slice(2) as [string, Protocol, string, string, string];
const client = await connect(endpoints.split(","));
const { server } = await serve(protocol, { name, port: Number(port), delayMs: 5 });
const registration = await new Registry(client).register({ service, address: `127.0.0.1:${port}` });
gracefulShutdown({ registrations: [registration], servers: [server], resources: [client] });
console.log("registered");
