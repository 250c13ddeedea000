// Prepares a gRPC service config for a name resolver. grpc-js parses the JSON form only when it comes from a channel
// option or from DNS, and uses a resolver's config as it is.

export interface ServiceConfig {
  readonly loadBalancingConfig?: readonly object[];
  readonly loadBalancingPolicy?: string;
  readonly methodConfig?: readonly { readonly timeout?: unknown }[];
}

/** Adds the `round_robin` policy unless one is named, since grpc-js would send all calls to one instance. */
export function toServiceConfig(config: ServiceConfig): ServiceConfig {
  const { loadBalancingConfig = [], loadBalancingPolicy = "round_robin", methodConfig = [] } = config;
  const fallback = { [loadBalancingPolicy.toLowerCase()]: {} };
  return {
    ...config,
    loadBalancingConfig: loadBalancingConfig.length > 0 ? loadBalancingConfig : [fallback],
    methodConfig: methodConfig.map((method) => {
      if (typeof method.timeout !== "string") return method;
      const seconds = Number.parseFloat(method.timeout);
      return { ...method, timeout: { seconds: Math.floor(seconds), nanos: Math.round((seconds % 1) * 1e9) } };
    }),
  };
}

export const isPickFirst = ({ loadBalancingConfig }: ServiceConfig): boolean =>
  "pick_first" in (loadBalancingConfig?.[0] ?? {});
