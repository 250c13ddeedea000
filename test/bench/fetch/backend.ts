// The HTTP servers of the fetch benchmark. Prints their ports as JSON.
import { startHttp } from "../../recipes/registry/backends.ts";
import { bodies } from "./requests.ts";

const byPath = new Map(Object.entries(bodies).map(([size, text]) => [`/${size}`, Buffer.from(text)]));
const start = () =>
  startHttp((request, response) => {
    response.setHeader("content-type", "application/json");
    request.resume().on("end", () => response.end(byPath.get(request.url!)));
  });
const servers = await Promise.all([start(), start(), start()]);
console.log(JSON.stringify(servers.map(({ port }) => port)));
