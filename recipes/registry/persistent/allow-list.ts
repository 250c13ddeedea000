// Limits what a health checker connects to. Any client that can register an instance chooses the targets of its probes,
// so without this limit it could use the checker to reach networks that are closed to it.
import { BlockList, isIP } from "node:net";
import { InvalidArgumentError } from "../../../sdk/index.ts";

interface Rule {
  readonly family: Family;
  readonly network: BlockList;
  readonly minPort: number;
  readonly maxPort: number;
}

type Family = "ipv4" | "ipv6";

/** The networks and ports that a {@link HealthChecker} may probe. Everything else is denied. */
export class ProbeAllowList {
  readonly #rules: readonly Rule[];

  /**
   * @param rules Each is `NETWORK:PORTS`, such as `10.0.0.0/8:5432`, `10.1.0.7:8000-8999` or `[fd00::/8]:*`.
   * @throws {InvalidArgumentError} A rule is malformed.
   */
  constructor(rules: readonly string[]) {
    if (!Array.isArray(rules)) {
      throw new InvalidArgumentError('invalid allow list: expected an array of rules, such as ["10.0.0.0/8:5432"]');
    }
    this.#rules = rules.map(parseRule);
  }

  /** Returns whether a rule covers the IP address and port. A host name is never allowed; resolve it first. */
  allows(address: string, port: number): boolean {
    const family = familyOf(address);
    if (family === undefined || address.includes("%")) return false;
    // An IPv4-mapped address reaches the IPv4 host, so only IPv4 rules apply to it.
    const reached = family === "ipv6" && new URL(`http://[${address}]`).hostname.match(mappedIpv4) ? "ipv4" : family;
    return this.#rules.some(
      (rule) =>
        rule.family === reached && port >= rule.minPort && port <= rule.maxPort && rule.network.check(address, family),
    );
  }
}

const mappedIpv4 = /^\[::ffff:[0-9a-f]{1,4}:[0-9a-f]{1,4}\]$/;

const familyOf = (address: string): Family | undefined => ({ 4: "ipv4", 6: "ipv6" })[isIP(address)] as Family;

function parseRule(text: string): Rule {
  const [, ipv6, ipv4, from, to = from] = /^(?:\[(.+)\]|([^:]+)):(?:\*|(\d+)(?:-(\d+))?)$/.exec(text) ?? [];
  const [, address = "", length] = /^([^/%]+)(?:\/(\d+))?$/.exec(ipv6 ?? ipv4 ?? "") ?? [];
  const family = familyOf(address);
  const maxBits = family === "ipv4" ? 32 : 128;
  const [bits, minPort, maxPort] = [Number(length ?? maxBits), Number(from ?? 1), Number(to ?? 65_535)];
  if (family === undefined || bits > maxBits || minPort < 1 || minPort > maxPort || maxPort > 65_535) {
    throw new InvalidArgumentError(
      `invalid allow list rule ${JSON.stringify(text)}: expected an IP network and ports, such as 10.0.0.0/8:5432, ` +
        "10.1.0.7:8000-8999 or [fd00::/8]:*",
    );
  }
  const network = new BlockList();
  network.addSubnet(address, bits, family);
  return { family, network, minPort, maxPort };
}
