// A load-balancing policy of grpc-js that wraps the channel's own, and adds to each call the intent of the instance that
// was picked for it. A name resolver alone sees no calls. Arguments that it does not use are passed through.

import type { GrpcMetadata } from "../calls/grpc-pool.ts";
import { intentHeader } from "../calls/intended-instance.ts";
import type { ServiceConfig } from "./grpc-service-config.ts";

const policyName = "quorate_intent";

/** Returns the intent for an address in the format of grpc-js: `host:port`, or the path of a Unix socket. */
type IntentLookup = (address: string) => string | undefined;

interface Picker {
  pick(call: { readonly metadata: GrpcMetadata }): { readonly subchannel: { getAddress(): string } | null };
}

interface Helper {
  updateState(state: number, picker: Picker, ...rest: unknown[]): void;
}

interface PolicyApi {
  readonly ChildLoadBalancerHandler: new (
    helper: Helper,
    ...rest: unknown[]
  ) => { updateAddressList(list: unknown, config: unknown, ...rest: unknown[]): unknown };
  createChildChannelControlHelper(parent: Helper, overrides: Helper): Helper;
  selectLbConfigFromList(configs: readonly object[]): unknown;
  registerLoadBalancerType(name: string, policy: unknown, config: unknown): void;
}

/** grpc-js uses a resolver's config as it is, so the config can hold a function. */
export const withIntentPolicy = (config: ServiceConfig, lookUp: IntentLookup): ServiceConfig => ({
  ...config,
  loadBalancingConfig: [{ [policyName]: { children: config.loadBalancingConfig, lookUp } }],
});

/** `experimental` is that export of grpc-js. */
export function registerIntentPolicy(experimental: object): void {
  const api = experimental as PolicyApi;

  class PolicyConfig {
    readonly child: unknown;
    readonly lookUp: IntentLookup;

    constructor(child: unknown, lookUp: IntentLookup) {
      this.child = child;
      this.lookUp = lookUp;
    }

    static createFromJson(json: { readonly children: readonly object[]; readonly lookUp: IntentLookup }): PolicyConfig {
      const child = api.selectLbConfigFromList(json.children);
      if (child === null) throw new Error("no load-balancing policy of the service config is supported");
      return new PolicyConfig(child, json.lookUp);
    }

    getLoadBalancerName = (): string => policyName;
    toJsonObject = (): object => ({ [policyName]: {} });
  }

  class Policy extends api.ChildLoadBalancerHandler {
    #lookUp: IntentLookup | undefined;

    constructor(helper: Helper, ...rest: unknown[]) {
      const updateState: Helper["updateState"] = (state, picker, ...others) =>
        helper.updateState(state, { pick: (call) => this.#pick(picker, call) }, ...others);
      super(api.createChildChannelControlHelper(helper, { updateState }), ...rest);
    }

    override updateAddressList(list: unknown, { child, lookUp }: PolicyConfig, ...rest: unknown[]): unknown {
      this.#lookUp = lookUp;
      return super.updateAddressList(list, child, ...rest);
    }

    getTypeName = (): string => policyName;

    /** The metadata is the copy that this attempt sends. */
    #pick(picker: Picker, call: Parameters<Picker["pick"]>[0]): ReturnType<Picker["pick"]> {
      const result = picker.pick(call);
      const intent = result.subchannel ? this.#lookUp?.(result.subchannel.getAddress()) : undefined;
      if (intent !== undefined) call.metadata.set(intentHeader, intent);
      return result;
    }
  }

  api.registerLoadBalancerType(policyName, Policy, PolicyConfig);
}
