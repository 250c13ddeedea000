// The AWS SDK for JavaScript ignores the proxy variables and AWS_CA_BUNDLE. These agents apply them, as the AWS CLI does.

import { readFileSync } from "node:fs";
import { type ClientRequest, Agent as HttpAgent } from "node:http";
import { Agent as HttpsAgent } from "node:https";
import { BlockList, isIP, isIPv6 } from "node:net";
import { Agent, type AgentConnectOpts } from "agent-base";
import { HttpProxyAgent } from "http-proxy-agent";
import { HttpsProxyAgent } from "https-proxy-agent";
import { familyOf } from "../../lib/net/loopback.ts";
import { decodePem } from "../../lib/net/pem.ts";

/**
 * An unusable variable fails only the requests that need it: it may be meant for other programs, and a member must start
 * even if its backups fail.
 *
 * @param timeoutMs How long a connection to a proxy may be idle.
 */
export function createAgents(
  env: NodeJS.ProcessEnv,
  timeoutMs: number,
): { readonly httpAgent: HttpAgent; readonly httpsAgent: HttpAgent } {
  const trust = readCaBundle(env["AWS_CA_BUNDLE"]);
  if (trust instanceof FailingAgent)
    return { ...createAgents({ ...env, AWS_CA_BUNDLE: "" }, timeoutMs), httpsAgent: trust };
  const noProxy = env["no_proxy"] || env["NO_PROXY"] || "";
  const plain = new HttpAgent({ keepAlive: true });
  const secure = new HttpsAgent({ keepAlive: true, ...trust });
  const options = { timeout: timeoutMs, ...trust };
  const httpProxy = createProxyAgent(env, "HTTP_PROXY", (url) => new HttpProxyAgent(url, options));
  const httpsProxy = createProxyAgent(env, "HTTPS_PROXY", (url) => new HttpsProxyAgent(url, options));
  return {
    httpAgent: httpProxy ? new RoutingAgent(plain, httpProxy, noProxy, {}) : plain,
    httpsAgent: httpsProxy ? new RoutingAgent(secure, httpsProxy, noProxy, trust) : secure,
  };
}

interface Trust {
  readonly ca?: string;
}

function readCaBundle(path: string | undefined): Trust | FailingAgent {
  if (!path) return {};
  let ca: string;
  try {
    ca = decodePem(readFileSync(path), "certificate").toString();
  } catch (cause) {
    return new FailingAgent(`failed to read AWS_CA_BUNDLE ${path}: ${(cause as Error).message}`);
  }
  return { ca };
}

function createProxyAgent(
  env: NodeJS.ProcessEnv,
  name: string,
  create: (url: URL) => HttpAgent,
): HttpAgent | undefined {
  const value = env[name.toLowerCase()] || env[name];
  if (!value) return undefined;
  const url = value.includes("://") ? value : `http://${value}`;
  if (/^https?:\/\//i.test(url) && URL.canParse(url)) return create(new URL(url));
  // The message does not repeat the URL, which may contain a password.
  return new FailingAgent(`${name} is not an http or https URL`);
}

class FailingAgent extends Agent {
  readonly #message: string;

  constructor(message: string) {
    super();
    this.#message = message;
  }

  connect(): never {
    throw new Error(this.#message);
  }
}

/** Chooses for each request, because the bucket and the credential endpoints have different hosts. */
class RoutingAgent extends Agent {
  readonly #direct: HttpAgent;
  readonly #proxied: HttpAgent;
  readonly #noProxy: string;
  readonly #trust: Trust;

  constructor(direct: HttpAgent, proxied: HttpAgent, noProxy: string, trust: Trust) {
    super({ keepAlive: true });
    this.#direct = direct;
    this.#proxied = proxied;
    this.#noProxy = noProxy;
    this.#trust = trust;
  }

  connect(_request: ClientRequest, options: AgentConnectOpts): HttpAgent {
    // A proxy agent applies its own options only to the proxy. The server behind it is verified with the request's.
    Object.assign(options, this.#trust);
    return isExcluded(this.#noProxy, options.host ?? "", Number(options.port)) ? this.#direct : this.#proxied;
  }

  override destroy(): void {
    this.#direct.destroy();
    this.#proxied.destroy();
  }
}

/** Whether NO_PROXY lists the host. An entry is `*`, a network, or an address or a domain with an optional port. */
export function isExcluded(noProxy: string, host: string, port: number): boolean {
  const entries = noProxy.toLowerCase().split(/[\s,]+/);
  return entries.some((entry) => {
    if (entry === "*") return true;
    const [, bracketed, bare, entryPort] = /^(?:\[(.+)\]|([^:]+))(?::(\d+))?$/.exec(entry) ?? [];
    if (entryPort !== undefined && Number(entryPort) !== port) return false;
    const name = bracketed ?? bare ?? entry;
    if (isIP(host) !== 0) return isInNetwork(host, name);
    const domain = name.replace(/^\*?\./, "");
    return domain !== "" && `.${host.toLowerCase()}`.endsWith(`.${domain}`);
  });
}

function isInNetwork(address: string, network: string): boolean {
  const [, base = "", bits] = /^([^/]+)(?:\/(\d+))?$/.exec(network) ?? [];
  const maxBits = isIPv6(base) ? 128 : 32;
  const prefixBits = Number(bits ?? maxBits);
  if (isIP(base) === 0 || prefixBits > maxBits) return false;
  const list = new BlockList();
  list.addSubnet(base, prefixBits, familyOf(base));
  return list.check(address, familyOf(address));
}
