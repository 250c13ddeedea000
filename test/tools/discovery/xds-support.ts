// A minimal xDS client that shows every response and acknowledges only when told to.
import { readFileSync } from "node:fs";
import { createFileRegistry, fromBinary, fromJson, type JsonObject, toBinary, toJson } from "@bufbuild/protobuf";
import { type Any, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { Client, type ClientDuplexStream, credentials, type ServiceError } from "@grpc/grpc-js";
import { type ResourceType, resourceTypes, typeUrlOf } from "../../../tools/discovery/xds/envoy-types.ts";
import { waitFor } from "../../support/wait.ts";

const descriptors = readFileSync(new URL("../../../tools/discovery/xds/envoy-types.binpb", import.meta.url));
const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const requestType = registry.getMessage("envoy.service.discovery.v3.DiscoveryRequest")!;
const responseType = registry.getMessage("envoy.service.discovery.v3.DiscoveryResponse")!;

export const adsPath = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";

export interface RawResponse {
  readonly typeUrl: string;
  readonly versionInfo: string;
  readonly nonce: string;
  readonly resources: readonly Any[];
}

export const encodeRequest = (request: JsonObject): Buffer =>
  Buffer.from(toBinary(requestType, fromJson(requestType, request)));
export const decodeResponse = (bytes: Buffer) => fromBinary(responseType, bytes) as unknown as RawResponse;

// biome-ignore lint/suspicious/noExplicitAny: each resource type has a shape of its own, and the tests look at parts of it.
export type Json = any;

export class XdsClient implements Disposable {
  readonly #client: Client;
  readonly #call: ClientDuplexStream<JsonObject, RawResponse>;
  readonly #names = new Map<ResourceType, readonly string[]>();
  readonly #nonces = new Map<ResourceType, string>();
  #node: JsonObject | undefined;
  /** The responses that `next` has not returned yet. */
  readonly responses: RawResponse[] = [];
  /** The version of the last response that `next` has returned. */
  version = "";
  /** The error that has ended the stream. */
  error: ServiceError | undefined;

  /** @param ca Enables TLS. */
  constructor(address: string, node: JsonObject = {}, ca?: Buffer) {
    this.#node = node;
    this.#client = new Client(address, ca === undefined ? credentials.createInsecure() : credentials.createSsl(ca));
    this.#call = this.#client.makeBidiStreamRequest(adsPath, encodeRequest, decodeResponse);
    this.#call.on("data", (response: RawResponse) => this.responses.push(response));
    this.#call.on("error", (error: ServiceError) => (this.error = error));
  }

  async failure(): Promise<ServiceError> {
    await waitFor("the stream fails", () => this.error !== undefined);
    return this.error!;
  }

  /** Sends the subscribed names, and with them acknowledges the last response that `next` has returned. */
  request(type: ResourceType, names = this.#names.get(type) ?? [], fields: JsonObject = {}): void {
    this.#names.set(type, names);
    const request = {
      typeUrl: typeUrlOf(type),
      resourceNames: [...names],
      responseNonce: this.#nonces.get(type) ?? "",
    };
    this.#call.write({ ...request, ...(this.#node && { node: this.#node }), ...fields });
    this.#node = undefined;
  }

  /** Returns the resources of the next response, in their JSON form. @throws Error if it has another type. */
  async next(expected: ResourceType): Promise<Json[]> {
    await waitFor(`a ${expected} response arrives`, () => this.responses.length > 0);
    const { typeUrl, versionInfo, nonce, resources } = this.responses.shift()!;
    this.version = versionInfo;
    const type = resourceTypes.find((each) => typeUrlOf(each) === typeUrl);
    if (type !== expected) throw new Error(`expected a ${expected} response, got ${typeUrl}`);
    this.#nonces.set(type, nonce);
    const message = registry.getMessage(typeUrl.split("/")[1]!)!;
    return resources.map(({ value }) => toJson(message, fromBinary(message, value), { registry }));
  }

  /** Sends a request, and returns the resources of the next response. */
  fetch(type: ResourceType, names?: readonly string[]): Promise<Json[]> {
    this.request(type, names);
    return this.next(type);
  }

  /** @throws Error if the server sends anything before it has answered a new subscription to a listener. */
  async expectSilence(): Promise<void> {
    await this.fetch("listener", [`barrier-${this.#nonces.get("listener")}`]);
  }

  [Symbol.dispose](): void {
    this.#call.cancel();
    this.#client.close();
  }
}

/** Formats each locality of an assignment as `PRIORITY xWEIGHT ADDRESS...`. */
export const localitiesOf = ({ endpoints = [] }: Json): string[] =>
  endpoints.map(({ priority = 0, loadBalancingWeight, lbEndpoints }: Json) => {
    const addresses = lbEndpoints.map(({ endpoint }: Json) => Object.values(endpoint.address.socketAddress).join(":"));
    return `${priority} x${loadBalancingWeight} ${addresses.join(" ")}`;
  });
