// The `--check-grpc` health check (grpc.health.v1). Each check opens a new connection, so it also verifies that clients can
// connect.
import { ClientError, createChannel, createClient, Status } from "nice-grpc";
import {
  HealthDefinition,
  HealthCheckResponse_ServingStatus as ServingStatus,
} from "../../../proto/gen/health/v1/health.ts";

const channelOptions = {
  "grpc.use_local_subchannel_pool": 1,
  // Check the instance itself, even if http_proxy is set.
  "grpc.enable_http_proxy": 0,
  "grpc.max_receive_message_length": 4096,
};

/**
 * Rejects unless `service` is SERVING. An empty `service` checks the whole server.
 *
 * @param origin `http://host:port` or `https://host:port`.
 */
export async function checkGrpcHealth(origin: string, service: string, signal: AbortSignal): Promise<void> {
  const channel = createChannel(origin, undefined, channelOptions);
  try {
    const { status } = await createClient(HealthDefinition, channel).check({ service }, { signal });
    if (status === ServingStatus.SERVING) return;
    throw new Error(`status is ${Object.entries(ServingStatus).find(([, value]) => value === status)?.[0] ?? status}`);
  } catch (error) {
    throw error instanceof ClientError ? new Error(describe(error, service), { cause: error }) : error;
  } finally {
    channel.close();
  }
}

function describe({ code, details }: ClientError, service: string): string {
  if (code === Status.NOT_FOUND) return `unknown service ${JSON.stringify(service)}`;
  if (code === Status.UNIMPLEMENTED) return "the server does not implement grpc.health.v1.Health";
  return `gRPC status ${Status[code]}: ${details}`;
}
