// Encodes and decodes Envoy's messages, whose descriptors scripts/build-envoy-types.ts compiles. Messages are written
// in their JSON form, as in Envoy's documentation, and a field that the descriptors lack is an error.
import { readFileSync } from "node:fs";
import { create, createFileRegistry, fromBinary, fromJson, type JsonObject, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

const registry = createFileRegistry(
  fromBinary(FileDescriptorSetSchema, readFileSync(new URL("./envoy-types.binpb", import.meta.url))),
);
const requestType = registry.getMessage("envoy.service.discovery.v3.DiscoveryRequest")!;
const responseType = registry.getMessage("envoy.service.discovery.v3.DiscoveryResponse")!;

/** The resource types, in the order in which updates are sent: Envoy needs a cluster before a route to it. */
const messageNames = {
  cluster: "envoy.config.cluster.v3.Cluster",
  endpoints: "envoy.config.endpoint.v3.ClusterLoadAssignment",
  listener: "envoy.config.listener.v3.Listener",
  route: "envoy.config.route.v3.RouteConfiguration",
} as const;

export type ResourceType = keyof typeof messageNames;

export const resourceTypes = Object.keys(messageNames) as readonly ResourceType[];

export const typeUrlOf = (type: ResourceType): string => `type.googleapis.com/${messageNames[type]}`;

/** The fields of a `DiscoveryRequest` that the server uses. */
export interface DiscoveryRequest {
  readonly typeUrl: string;
  readonly resourceNames: readonly string[];
  /** The version of the last response of this type that the client has accepted, from any server. */
  readonly versionInfo: string;
  /** The nonce of the last response of this type that the client has processed. */
  readonly responseNonce: string;
  /** Set if the client rejected that response. */
  readonly errorDetail?: { readonly message: string };
  /** Only the first request of a stream needs it. */
  readonly node?: {
    readonly id: string;
    readonly userAgentName: string;
    readonly locality?: { readonly zone: string };
    readonly metadata?: { readonly [key: string]: unknown };
  };
}

export const decodeRequest = (bytes: Uint8Array): DiscoveryRequest =>
  fromBinary(requestType, bytes, { readUnknownFields: false }) as unknown as DiscoveryRequest;

/** Encodes some fields of a resource. Protobuf merges concatenated messages, so the parts can be cached separately. */
export function encodeFields(type: ResourceType, fields: JsonObject): Uint8Array {
  const message = registry.getMessage(messageNames[type])!;
  return toBinary(message, fromJson(message, fields, { registry }));
}

/** Returns the part of a response that carries one encoded resource. */
export const encodeResource = (type: ResourceType, value: Uint8Array): Uint8Array =>
  toBinary(responseType, create(responseType, { resources: [{ typeUrl: typeUrlOf(type), value }] }));

/** @param resources Results of {@link encodeResource}, which are copied but not encoded again. */
export function encodeResponse(
  type: ResourceType,
  versionInfo: string,
  nonce: string,
  resources: readonly Uint8Array[],
): Uint8Array {
  const header = create(responseType, { typeUrl: typeUrlOf(type), versionInfo, nonce });
  return Buffer.concat([toBinary(responseType, header), ...resources]);
}
