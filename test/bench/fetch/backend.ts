// The HTTP servers of the fetch benchmark. Prints their ports as JSON.
import { startHttp } from "../../recipes/registry/backends.ts";

const body = JSON.stringify({ id: 42, note: "x".repeat(200) });
const start = () => startHttp((request, response) => request.resume().on("end", () => response.end(body)));
const servers = await Promise.all([start(), start(), start()]);
console.log(JSON.stringify(servers.map(({ port }) => port)));
