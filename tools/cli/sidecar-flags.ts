// The flags that the commands `console` and `registry serve` share with a member, which runs those commands as sidecars.
// A member's `--console-NAME` and `--registry-NAME` derive from them (serve/flags-table.ts), and are passed on as `--NAME`.
// They are apart from the commands, because a member must not load those.
import { flag } from "./flag.ts";

export const consoleFlags = {
  addr: flag.string("addr", "Address to listen on", "127.0.0.1:2390"),
  write: flag.boolean("write", "Allow changes; the console is read-only by default"),
  certFile: flag.string("cert-file", "Server certificate file; enables HTTPS"),
  keyFile: flag.string("key-file", "Private key file for --cert-file"),
  plaintext: flag.boolean("plaintext", "Serve HTTP on any address, as behind a proxy that terminates TLS"),
} as const;

export const registryFlags = {
  dnsAddr: flag.string("dns-addr", "Address to serve DNS on (UDP and TCP), such as 127.0.0.1:8600"),
  httpAddr: flag.string("http-addr", "Address to serve the Consul and Prometheus APIs on, such as 127.0.0.1:8500"),
  xdsAddr: flag.string("xds-addr", "Address to serve xDS on, for gRPC clients and Envoy, such as 127.0.0.1:8502"),
  serverUrls: flag.list(
    "server-urls",
    "Comma-separated URLs of the HTTP APIs of all registry servers; a stale server fails DNS queries and /routable while one of them is current",
  ),
  certFile: flag.string("cert-file", "Server certificate file for --http-addr and --xds-addr; enables TLS"),
  keyFile: flag.string("key-file", "Private key file for --cert-file"),
  domain: flag.string("domain", "DNS domain of services, as in web.service.DOMAIN", "quorate"),
  maxUdpPayloadBytes: flag.size(
    "max-udp-payload-bytes",
    "Maximum size of a DNS response over UDP; for HAProxy, set it to accepted_payload_size",
    "1232",
  ),
  checkAllow: flag.list(
    "check-allow",
    "Comma-separated NETWORK:PORTS that health checks may probe, such as 10.0.0.0/8:8080, or none; runs the checker",
  ),
  consulRegister: flag.boolean(
    "consul-register",
    "Let Consul clients register services; requires --check-allow (experimental)",
  ),
  consulAdvertiseAddr: flag.string(
    "consul-advertise-addr",
    "IP address of this host, for Consul clients that run on it; by default it is detected",
  ),
  consulKvPrefix: flag.list(
    "consul-kv-prefix",
    "Comma-separated key prefixes that Consul clients may read, or * for all keys",
  ),
} as const;
