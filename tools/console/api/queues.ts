// API routes of one queue: its status and items, its dead letters and its pause.
import { z } from "zod";
import { entryStates } from "../../../recipes/for-tools.ts";
import { ApiError } from "../http/api-error.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { nonEmptyString, revisionSchema, validate } from "../http/validate.ts";
import { openQueue, readQueueStatus, toItemRows } from "../live/queue-rows.ts";
import type { ItemPage, ItemRow, QueueResponse, QueueStatus } from "../shared/queues.ts";

const timeout = "10s";
const pageSize = 50;
const maxPreviewLength = 200;
const maxAuthorLength = 200;

const queueSchema = z.object({ name: nonEmptyString });
const itemSchema = queueSchema.extend({ id: nonEmptyString });
const pageSchema = queueSchema.extend({
  state: z.enum(entryStates).optional(),
  match: z.string().optional(),
  after: z.string().optional(),
});
const requestSchema = queueSchema.extend({
  revision: revisionSchema,
  id: nonEmptyString.optional(),
  reason: z.string().optional(),
});

const readRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/queues/status",
    read: ({ client, query, signal }): Promise<QueueStatus> =>
      readQueueStatus(client, validate(queueSchema, Object.fromEntries(query)).name, { signal, timeout }),
  },
  {
    method: "GET",
    path: "/queues/items",
    async read({ client, query, signal }): Promise<ItemPage> {
      const { name, ...filter } = validate(pageSchema, Object.fromEntries(query));
      const { items, next } = await openQueue(client, name).list({ ...filter, limit: pageSize, signal, timeout });
      const rows = await toItemRows(client, items, signal);
      return { items: rows.map((row) => ({ ...row, value: row.value.slice(0, maxPreviewLength) })), next };
    },
  },
  {
    method: "GET",
    path: "/queues/item",
    async read({ client, query, signal }): Promise<ItemRow> {
      const { name, id } = validate(itemSchema, Object.fromEntries(query));
      const entry = await openQueue(client, name).get(id, { signal, timeout });
      if (entry === undefined) throw new ApiError("NOT_FOUND", `item ${id} is no longer in queue ${name}`);
      return (await toItemRows(client, [entry], signal))[0]!;
    },
  },
];

function toRequest({ client, body, signal }: RequestContext) {
  const { name, revision, ...rest } = validate(requestSchema, body);
  return { ...rest, name, queue: openQueue(client, name), options: { maxRevision: BigInt(revision), signal } };
}

const deadLetterRoute = (action: "retry" | "discard") => ({
  method: "POST" as const,
  path: `/queues/${action}`,
  async write(context: RequestContext): Promise<QueueResponse> {
    const { name, queue, id, options } = toRequest(context);
    if (id === undefined) return { changed: await queue.deadLetters[`${action}All`](options) };
    if (await queue.deadLetters[action](id, { ...options, timeout })) return { changed: 1 };
    const cause = "it has been retried or discarded since the page showed it; close this dialog to see its state";
    throw new ApiError("CONFLICT", `failed to ${action} item ${id} of queue ${name}: ${cause}`);
  },
  /** The revision makes a repetition safe, and for all dead letters it continues the work. */
  async findOutcome(context: RequestContext): Promise<QueueResponse | undefined> {
    const { queue, id, options } = toRequest(context);
    if (id === undefined) return undefined;
    const entry = await queue.get(id, { signal: options.signal, timeout });
    return entry === undefined || (action === "retry" && entry.revision > options.maxRevision)
      ? { changed: 1 }
      : undefined;
  },
});

const authorOf = ({ user }: RequestContext): string => (user || "console").slice(0, maxAuthorLength);

const pauseRoute = {
  method: "POST" as const,
  path: "/queues/pause",
  async write(context: RequestContext): Promise<QueueResponse> {
    const { queue, reason } = toRequest(context);
    const order = { by: authorOf(context), reason: reason || undefined };
    return { changed: Number(await queue.pause({ ...order, signal: context.signal, timeout })) };
  },
  async findOutcome(context: RequestContext): Promise<QueueResponse | undefined> {
    const pause = await toRequest(context).queue.getPause({ signal: context.signal, timeout });
    return pause && { changed: Number(pause.by === authorOf(context)) };
  },
};

const resumeRoute = {
  method: "POST" as const,
  path: "/queues/resume",
  async write(context: RequestContext): Promise<QueueResponse> {
    const { name, queue, options } = toRequest(context);
    if (await queue.resume({ ...options, timeout })) return { changed: 1 };
    const pause = await queue.getPause({ signal: context.signal, timeout });
    if (pause === undefined) return { changed: 0 };
    const remedy = "close this dialog to see that pause";
    throw new ApiError("CONFLICT", `failed to resume queue ${name}: ${pause.by} has paused it again; ${remedy}`);
  },
  async findOutcome(context: RequestContext): Promise<QueueResponse | undefined> {
    const pause = await toRequest(context).queue.getPause({ signal: context.signal, timeout });
    return pause === undefined ? { changed: 1 } : undefined;
  },
};

export const queueRoutes: readonly Route[] = [
  ...readRoutes,
  deadLetterRoute("retry"),
  deadLetterRoute("discard"),
  pauseRoute,
  resumeRoute,
];
