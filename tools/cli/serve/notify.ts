// Sends the readiness notification to systemd (Type=notify). Node.js has no Unix datagram sockets, so this runs
// `systemd-notify`, and the unit needs NotifyAccess=all.
import { execFile } from "node:child_process";
import type { StructuredLogger } from "../../../lib/log/logger.ts";

export function notifyReady(logger: StructuredLogger): void {
  const socket = process.env["NOTIFY_SOCKET"] ?? "";
  if (socket === "") return;
  const env = { PATH: process.env["PATH"], NOTIFY_SOCKET: socket };
  execFile("systemd-notify", ["--ready", `--pid=${process.pid}`], { env }, (error) => {
    if (error === null) return;
    logger.log("warn", "failed to notify systemd of readiness; check that systemd-notify is installed", {
      error: error.message,
      "notify-socket": socket,
    });
  });
}
