// Explains what xDS clients get for a service, by the rules of the xDS server.
import { isIP } from "node:net";
import { envoyFieldsOf, formatDestination, type ServiceInstance } from "../../../recipes/for-tools.ts";
import { type Instance, toInstance } from "../../discovery/instance.ts";
import {
  type Backend,
  backendsOf,
  canonicalAddress,
  hasAmbiguousHost,
  hostOf,
  type Protocol,
  targetNameOf,
} from "../../discovery/xds/selection.ts";
import { chooseSettings } from "../../discovery/xds/service-settings.ts";
import { type Finding, finding } from "../finding.ts";
import { maxListed } from "./explanation.ts";

/** Returns `undefined` for an address that has a meaning only on its own host. */
function instanceOf(source: ServiceInstance): Instance | undefined {
  const { host } = source;
  return isIP(host) !== 0 && canonicalAddress(host) === undefined ? undefined : toInstance(source);
}

/** The findings about unhealthy and drained instances already say that those get no traffic. */
export function xdsFindings(service: string, all: readonly ServiceInstance[]): readonly Finding[] {
  const listed = all.filter(({ state }) => state === "listed");
  const instances = listed.flatMap((source) => instanceOf(source) ?? []);
  const backends = (portName: Protocol, among = instances): readonly Backend[] =>
    backendsOf(among, { service, portName, isPortRequired: false });
  const [grpc, http] = [backends("grpc"), backends("http")];
  const usesWeightZero = [...grpc, ...http].some(({ weight }) => weight === 0);
  const remarks = listed.flatMap((source): Finding[] => {
    const { address } = source;
    const instance = instanceOf(source);
    if (instance === undefined) return [finding("note", "xds.local", { address })];
    const [own] = [...backends("grpc", [instance]), ...backends("http", [instance])];
    if (own === undefined) return [finding("note", "xds.noPort", { address })];
    if (own.weight === 0 && !usesWeightZero) return [finding("note", "xds.noWeight", { address })];
    return isIP(own.host) === 0 ? [finding("note", "xds.hostName", { address })] : [];
  });
  const target = `xds:///${targetNameOf(service)}`;
  return [
    ...(grpc.length === 0 ? [] : [finding("note", "xds.grpc", { target, shares: sharesOf(grpc) })]),
    ...(http.length === 0 ? [] : [envoyFinding(service, http)]),
    ...settingsFindings(all),
    ...remarks.slice(0, maxListed),
  ];
}

function settingsFindings(all: readonly ServiceInstance[]): readonly Finding[] {
  const { agreeing, overruled, invalid } = chooseSettings(all.filter((source) => toInstance(source) !== undefined));
  const settings = envoyFieldsOf(agreeing[0]?.metadata).map(([name, value]) => `${name}=${value}`);
  const ignored = [
    ...invalid.map(({ instance: { address }, reason }) =>
      finding("warning", "xds.invalidSettings", { address, reason }),
    ),
    ...overruled.map(({ address }) => finding("warning", "xds.otherSettings", { address })),
  ];
  return [
    ...(settings.length === 0 ? [] : [finding("note", "xds.settings", { settings: settings.join(", ") })]),
    ...ignored.slice(0, maxListed),
  ];
}

function envoyFinding(service: string, backends: readonly Backend[]): Finding {
  const host = hostOf(service);
  if (host === undefined) return finding("note", "xds.noHost", { name: service });
  const code = hasAmbiguousHost(service) ? "xds.envoyAmbiguous" : "xds.envoy";
  return finding("note", code, { host, shares: sharesOf(backends) });
}

/** Formats the addresses with their shares of the calls, as in `10.0.0.7:80 (75%, eu-1), 10.0.0.8:80 (25%)`. */
function sharesOf(backends: readonly Backend[]): string {
  const total = backends.reduce((sum, { weight }) => sum + (weight || 1), 0);
  const byAddress = new Map<string, { readonly share: number; readonly zone: string | undefined }>();
  for (const backend of backends) {
    const address = formatDestination(backend);
    const share = (byAddress.get(address)?.share ?? 0) + (backend.weight || 1) / total;
    byAddress.set(address, { share, zone: backend.zone });
  }
  const shown = [...byAddress].slice(0, maxListed).map(([address, { share, zone }]) => {
    return `${address} (${Number((100 * share).toPrecision(3))}%${zone === undefined ? "" : `, ${zone}`})`;
  });
  return [...shown, ...(byAddress.size > maxListed ? [`+${byAddress.size - maxListed}`] : [])].join(", ");
}
