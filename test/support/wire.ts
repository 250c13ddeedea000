// Plain gRPC clients without the SDK. Open new ones after a member restarts, to avoid the reconnect backoff.
import { createChannel, createClient } from "nice-grpc";
import {
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  WatchDefinition,
} from "../../proto/gen/etcdserverpb/rpc.ts";

const options = { "grpc.max_receive_message_length": -1, "grpc.initial_reconnect_backoff_ms": 50 };

/** @param endpoint `http://127.0.0.1:port` */
export function openWire(endpoint: string) {
  // Without a local pool, channels with equal options share a subchannel and its backoff state.
  const channel = createChannel(endpoint, undefined, { ...options, "grpc.use_local_subchannel_pool": 1 });
  return {
    kv: createClient(KVDefinition, channel),
    lease: createClient(LeaseDefinition, channel),
    watch: createClient(WatchDefinition, channel),
    maintenance: createClient(MaintenanceDefinition, channel),
    close: () => channel.close(),
  };
}

export type Wire = ReturnType<typeof openWire>;

/** The range of all keys. */
export const allKeys = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

/** Returns a request stream that yields `request` and then stays open until the consumer closes it. */
export function onlyRequest<T>(request: T): AsyncIterable<T> {
  return {
    [Symbol.asyncIterator]: () => {
      let isSent = false;
      let leave = (): void => undefined;
      return {
        next: () => {
          if (isSent) return new Promise((resolve) => (leave = () => resolve({ done: true, value: undefined })));
          isSent = true;
          return Promise.resolve({ done: false, value: request });
        },
        return: () => {
          leave();
          return Promise.resolve({ done: true, value: undefined });
        },
      };
    },
  };
}
