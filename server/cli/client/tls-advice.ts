// The SDK says which of its options to change; who types commands has flags.

/** `--dest-` in front of a flag's name means the cluster that is written to. */
export type Side = "" | "dest-";

/** A message of the SDK with flags in the place of its TLS options. */
export const withTlsFlags = (message: string, side: Side): string =>
  message
    .replace("set tls.serverName", "use one of its names in the endpoint")
    .replace(/(?<=^| )tls\.(ca|cert|key)\b/g, (_, option) => `--${side}${option === "ca" ? "cacert" : option}`);
