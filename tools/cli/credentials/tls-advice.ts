// Rewrites the SDK's TLS error messages to name CLI flags instead of client options.

/** Flag prefix. `dest-` selects the destination cluster of `make-mirror`. */
export type Side = "" | "dest-";

/** Replaces the TLS option names in an SDK error message with the corresponding flags. */
export const withTlsFlags = (message: string, side: Side): string =>
  message
    .replace("set tls.serverName", "use one of its names in the endpoint")
    .replace(/(?<=^| )tls\.(ca|cert|key)\b/g, (_, option) => `--${side}${option === "ca" ? "cacert" : option}`);
