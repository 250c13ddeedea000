// The variables with which a program finds the local API.
import { withoutBrackets } from "../../../lib/net/host-port.ts";
import type { Environment } from "../client/flag-values.ts";

export function withApi(environment: Environment, url: string, token: string): Environment {
  return { ...environment, ...proxyExceptions(environment, url), QUORATECTL_API_URL: url, QUORATECTL_API_TOKEN: token };
}

/** curl and Python send even a request for a loopback address to a configured proxy, which would then have the token. */
function proxyExceptions(environment: Environment, url: string): Environment {
  const hasProxy = Object.entries(environment).some(([name, value]) => value && /^(http|all)_proxy$/i.test(name));
  if (!hasProxy || !url.startsWith("http:")) return {};
  const { hostname } = new URL(url);
  // Programs disagree on which of the two variables counts, and on whether an IPv6 address has brackets.
  const hosts = [...new Set([hostname, withoutBrackets(hostname)])];
  const extended = (list: string | undefined): string =>
    list === "*" ? list : [...(list ? [list] : []), ...hosts].join();
  const { no_proxy: lower, NO_PROXY: upper } = environment;
  return { no_proxy: extended(lower ?? upper), NO_PROXY: extended(upper ?? lower) };
}
