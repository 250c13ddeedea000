// The OpenAPI 3.1 document of the routes.
import { z } from "zod";
import { errorHeader, errorSchema } from "./errors.ts";
import { maxAwaitedServices, maxBodyBytes, maxHeaderBytes, maxRequests, tokenHeader } from "./request-checks.ts";
import type { Route } from "./route.ts";
import { maxCallBytes } from "./service-routes.ts";

const forwardedMethods = ["get", "head", "post", "put", "patch", "delete", "options"];

const description =
  "Served by `quorate run` at the URL in QUORATECTL_API_URL. " +
  `A request has at most ${maxHeaderBytes} bytes of headers, and ${maxBodyBytes} bytes of body, or ${maxCallBytes} in a call by name. ` +
  `At most ${maxRequests} requests are open at once, including those of held locks, and they wait for at most ${maxAwaitedServices} services.`;

export function describeRoutes(routes: readonly Route[]): object {
  const paths: { [path: string]: { [method: string]: object } } = {};
  for (const route of routes) {
    const path = route.path.replace(/:(\w+)(\{\.\+\})?/g, "{$1}").replace("*", "{path}");
    const isForwarded = route.method === "ALL";
    for (const method of isForwarded ? forwardedMethods : [route.method.toLowerCase()]) {
      const operationId = isForwarded ? `${route.id}_${method}` : route.id;
      paths[path] = { ...paths[path], [method]: { operationId, ...operationOf(route, path) } };
    }
  }
  return {
    openapi: "3.1.0",
    info: { title: "Quorate's local API", version: "1", description },
    paths,
    security: [{ token: [] }],
    components: {
      securitySchemes: {
        token: { type: "apiKey", in: "header", name: tokenHeader, description: "QUORATECTL_API_TOKEN" },
      },
      responses: {
        error: {
          description: "The request failed.",
          headers: {
            [errorHeader]: {
              description: "The code. A service's own response never has it.",
              schema: { type: "string" },
            },
          },
          content: contentOf(errorSchema),
        },
      },
    },
  };
}

function schemaOf(schema: z.ZodType): z.core.JSONSchema.BaseSchema {
  const { $schema: _, ...rest } = z.toJSONSchema(schema, { io: "input" });
  return rest;
}

const contentOf = (schema: z.ZodType, type = "application/json"): object => ({ [type]: { schema: schemaOf(schema) } });

function operationOf({ description, query, body, response, isStream }: Route, path: string): object {
  const { properties = {}, required = [] } = query === undefined ? {} : schemaOf(query);
  const parameters = [
    ...[...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => ({
      name,
      in: "path",
      required: true,
      schema: { type: "string" },
    })),
    ...Object.entries(properties).map(([name, schema]) => ({
      name,
      in: "query",
      required: required.includes(name),
      schema,
    })),
  ];
  const content = response && contentOf(response, isStream ? "application/x-ndjson" : undefined);
  return {
    description,
    parameters,
    ...(body !== undefined && { requestBody: { required: true, content: contentOf(body) } }),
    responses: { 200: { description: "Success.", content }, default: { $ref: "#/components/responses/error" } },
  };
}
