// The flags about clients' connections: pings in both directions, calls at once, ports that are shared.
import type { MemberConfig } from "../../config.ts";
import { defaultKeepalive } from "../../transport/http2/keepalive.ts";
import { defaultLimits } from "../../transport/limits.ts";
import { canReusePorts } from "../../transport/listen-url.ts";
import type { SettingsTable } from "./settings-table.ts";

/** What grpc-go expects between two pings of a client when nobody has said anything else. */
const pingIntervalMsOfGrpc = 300_000;

type ConnectionSettings = Pick<MemberConfig, "keepalive" | "maxConcurrentStreams" | "reusePort">;

export function resolveConnections(table: SettingsTable, warnings: string[]): ConnectionSettings {
  const minMs = table.durationMs("grpc-keepalive-min-time");
  const intervalMs = table.durationMs("grpc-keepalive-interval");
  const timeoutMs = table.durationMs("grpc-keepalive-timeout");
  // As etcd: one of the two that is 0 leaves both to grpc-go, whose defaults are etcd's.
  const hasOwnPings = intervalMs > 0 && timeoutMs > 0;
  const { serverPingAfterMs, serverPingTimeoutMs } = defaultKeepalive;
  const streams = table.integer("max-concurrent-streams");
  const wantsPorts = table.boolean("socket-reuse-port");
  if (wantsPorts && !canReusePorts()) {
    const label = table.setting("socket-reuse-port")?.label ?? "--socket-reuse-port";
    warnings.push(`${label}=true changes nothing: Node.js shares ports from 22.12 on, and this is ${process.version}`);
  }
  return {
    keepalive: {
      clientPingIntervalMinMs: minMs > 0 ? minMs : pingIntervalMsOfGrpc,
      serverPingAfterMs: hasOwnPings ? intervalMs : serverPingAfterMs,
      serverPingTimeoutMs: hasOwnPings ? timeoutMs : serverPingTimeoutMs,
    },
    maxConcurrentStreams: streams > 0 ? Math.min(streams, defaultLimits.maxStreams) : defaultLimits.maxStreams,
    reusePort: wantsPorts && canReusePorts(),
  };
}
