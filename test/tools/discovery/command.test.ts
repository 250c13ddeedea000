import assert from "node:assert/strict";
import { test } from "node:test";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { runInProcess } from "../cli/run-program.ts";

test("`registry serve` rejects invalid flags before it starts", async () => {
  using pki = new TestPki();
  const { certFile, keyFile } = pki.authority("authority").issue({ commonName: "client", usage: "client" });
  const nothing = ["--dns-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0"];
  for (const [flags, words] of [
    [
      ["--cert-file=/nonexistent/a.pem", "--key-file=/nonexistent/a.key"],
      /^Error: failed to read \/nonexistent\/a\.pem: /,
    ],
    [[`--cert-file=${certFile}`, `--key-file=${keyFile}`], /it is not for servers/],
    [["--dns-addr=", "--http-addr="], /requires --dns-addr, --http-addr, --xds-addr or --check-allow/],
    [["--domain=a..b"], /^Error: invalid --domain: expected a domain name such as quorate, got "a\.\.b"/],
    [["--max-udp-payload-bytes=100"], /expected 512 to 65507/],
    [["--server-urls=http://a:8500,b:8500"], /invalid --server-urls: .* got "b:8500"/],
    [["--check-allow=10.0.0.0/8"], /invalid --check-allow/],
    [["--consul-register"], /--consul-register requires --check-allow/],
    [["--consul-register", "--check-allow=none", "--consul-id-scope=host"], /expected address or global/],
    [["--consul-kv-prefix=config/", "--http-addr="], /--consul-kv-prefix requires --http-addr/],
    [["--consul-advertise-addr=0.0.0.0"], /expected an IP address of this host/],
    [["--domain="], /--domain: .* got ""/],
    [["--self-preservation-threshold="], /--self-preservation-threshold: expected a number from 0 to 1/],
  ] as const) {
    const defaults = nothing.filter((flag) => !flags.some((own) => flag.startsWith(own)));
    const { status, stderr } = await runInProcess(["registry", "serve", ...defaults, ...flags]);
    assert.notEqual(status, 0);
    assert.match(stderr, words);
    assert.doesNotMatch(stderr, /\n {4}at /, "a stack is for faults of ours");
  }
});

test("`registry serve` rejects every flag that would have no effect", async () => {
  const dnsFlags = "domain=a dns-ttl=1s max-udp-payload-bytes=512 upstream=10.0.0.1 skydns-prefix=/a skydns-domain=a";
  for (const [served, flags, required] of [
    ["--http-addr=127.0.0.1:0", dnsFlags, "dns-addr"],
    ["--dns-addr=127.0.0.1:0 --skydns-prefix=", "skydns-domain=a", "skydns-prefix"],
    ["--xds-addr=127.0.0.1:0", "cors=* allowed-hosts=a consul-register consul-advertise-addr=10.0.0.1", "http-addr"],
    ["--xds-addr=127.0.0.1:0", "server-urls=http://a", "dns-addr or --http-addr"],
    ["--dns-addr=127.0.0.1:0", "cert-file=a key-file=a", "http-addr or --xds-addr"],
    ["--check-allow=none", "datacenter=a self-preservation-period=1s self-preservation-threshold=1", "dns-addr or"],
    ["--dns-addr=127.0.0.1:0", "check-max-concurrency=1 check-min-interval=1s", "check-allow"],
    [
      "--http-addr=127.0.0.1:0",
      "consul-id-scope=global consul-max-registrations=1 consul-deregister-after=1s",
      "consul-register",
    ],
  ] as const) {
    for (const flag of flags.split(" ")) {
      // Without endpoints, a command that accepts the flag exits with another error instead of running forever.
      const { stderr } = await runInProcess(["registry", "serve", "--endpoints=", ...served.split(" "), `--${flag}`]);
      assert.match(stderr, new RegExp(`--${flag.split("=")[0]} requires --${required}`));
    }
  }
});

test("`registry xds-bootstrap` prints a file for each client, and rejects flags that cannot take effect", async () => {
  const bootstrap = (...flags: string[]) => runInProcess(["registry", "xds-bootstrap", ...flags]);
  const grpc = JSON.parse((await bootstrap("--for=grpc", "--xds-addr=[::1]:1", "--zone=a,b")).stdout.toString());
  assert.deepEqual([grpc.xds_servers[0].server_uri, grpc.node.locality.zone], ["[::1]:1", "a,b"]);
  const envoy = (
    await bootstrap("--for", "envoy", "--domain", "Example.com.", "--listen-addr=[::]:80")
  ).stdout.toString();
  assert.match(envoy, /"ipv4_compat": true/);
  assert.match(envoy, /"route_config_name": "example.com"/);
  assert.match(envoy, /"upstream_http_filters"/);
  for (const [flags, words] of [
    [[], /invalid --for: expected grpc or envoy/],
    [["--for=grpc", "--xds-addr=0.0.0.0:8502"], /expected an address to connect to/],
    [["--for=grpc", "--domain=example.com"], /require --for envoy/],
    [["--for=envoy", "--listen-addr=localhost:80"], /expected an IP address/],
    [["--for=envoy", "--domain=*.example.com"], /invalid --domain/],
  ] as const) {
    const { status, stderr } = await bootstrap(...flags);
    assert.notEqual(status, 0);
    assert.match(stderr, words);
  }
});
