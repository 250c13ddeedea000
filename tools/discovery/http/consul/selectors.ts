// Completes a sample record with the selectors that Consul's API reference lists, but that a record need not have.
import { fieldsOf } from "../../../../lib/text/json-fields.ts";
import { anyKey } from "./filter.ts";

const meshGateway = { Mode: "" };

/** No instance is part of a service mesh, so these have their zero values in every record. */
const proxy = {
  DestinationServiceID: "",
  DestinationServiceName: "",
  LocalServiceAddress: "",
  LocalServicePort: 0,
  Mode: "",
  TransparentProxy: { OutboundListenerPort: 0 },
  MeshGateway: meshGateway,
  Upstreams: [
    {
      Datacenter: "",
      DestinationName: "",
      DestinationNamespace: "",
      DestinationType: "",
      LocalBindAddress: "",
      LocalBindPort: 0,
      MeshGateway: meshGateway,
    },
  ],
};
const connect = { Native: false };
const serviceAddresses = { [anyKey]: { Address: "", Port: 0 } };

/** @param sample A node, service, catalog, check or health record. */
export function withAllSelectors(sample: object): object {
  const fields = fieldsOf(sample);
  if ("Checks" in fields)
    return {
      ...fields,
      Node: withAllSelectors(fieldsOf(fields["Node"])),
      Service: withAllSelectors(fieldsOf(fields["Service"])),
    };
  return {
    ...fields,
    ...("Datacenter" in fields && { TaggedAddresses: {} }),
    ...("Tags" in fields && { Kind: "", Proxy: proxy, Connect: connect, TaggedAddresses: serviceAddresses }),
    ...("ServiceKind" in fields && {
      ServiceProxy: proxy,
      ServiceConnect: connect,
      ServiceTaggedAddresses: serviceAddresses,
    }),
  };
}
