// Resolves the flags for client connections: keepalive, concurrent streams and port reuse.
import type { MemberConfig } from "../../config.ts";
import { defaultKeepalive } from "../../transport/http2/keepalive.ts";
import { defaultLimits } from "../../transport/limits.ts";
import { canReusePorts } from "../../transport/listen-url.ts";
import type { SettingsTable } from "./settings-table.ts";

/** grpc-go's default minimum interval between client pings. */
const pingIntervalMsOfGrpc = 300_000;

type ConnectionSettings = Pick<MemberConfig, "keepalive" | "maxConcurrentStreams" | "reusePort">;

export function resolveConnections(table: SettingsTable, warnings: string[]): ConnectionSettings {
  const minMs = table.durationMs("grpc-keepalive-min-time");
  const intervalMs = table.durationMs("grpc-keepalive-interval");
  const timeoutMs = table.durationMs("grpc-keepalive-timeout");
  // As in etcd, if either value is 0, both fall back to the defaults.
  const hasOwnPings = intervalMs > 0 && timeoutMs > 0;
  const { serverPingAfterMs, serverPingTimeoutMs } = defaultKeepalive;
  const streams = table.integer("max-concurrent-streams");
  const wantsPorts = table.boolean("socket-reuse-port");
  if (wantsPorts && !canReusePorts()) {
    const label = table.setting("socket-reuse-port")?.label ?? "--socket-reuse-port";
    warnings.push(
      `${label}=true has no effect: SO_REUSEPORT requires Node.js 22.12 or later, running ${process.version}`,
    );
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
