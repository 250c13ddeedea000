// Deriving the service from a key must agree with resolving the service.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  checkedService,
  encodeEndpoint,
  isInstanceOf,
  parseEndpoint,
  serviceOf,
  sharedKey,
} from "../../../../recipes/registry/records/endpoint-record.ts";
import { fc } from "../../../support/fast-check.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";

const seed = seedFromEnvironment();
const word = fc.constantFrom("a", "user", "admin", "10.0.0.1:80", "x#1", "#", ".");
const path = fc.array(word, { minLength: 1, maxLength: 4 }).map((words) => words.join("/"));
/** Includes prefixes that look like a part of a key. */
const scopes = fc.record({ servicePrefix: fc.constantFrom("services/", "", "/", "a/", "a/.registry/", "a/unix:/") });
const address = fc.oneof(fc.constantFrom("10.0.0.1:80", "unix:/run/x.sock", "unix:///a/b", "[::1]:80"), word);

test("what we register belongs to the service it was registered for, and to no other", async () => {
  const property = fc.property(
    path,
    address,
    fc.option(word),
    fc.uuid(),
    path,
    scopes,
    (service, at, id, instanceId, other, scope) => {
      const place = id ?? at;
      const key =
        id === null ? sharedKey(scope, service, place, instanceId).key : `${scope.servicePrefix}${service}/${place}`;
      const instance = {
        id: instanceId,
        epoch: 1,
        version: 1,
        weight: 1,
        place,
        state: "listed",
        since: undefined,
      } as const;
      const record = parseEndpoint(encodeEndpoint(at, undefined, instance));
      assert.equal(serviceOf(scope, key), service);
      assert.equal(isInstanceOf(scope, other, key, record), other === service);
    },
  );
  await fc.assert(property, { seed, numRuns: 2000 });
});

test("what others have registered is counted for a service that shows it", async () => {
  const property = fc.property(path, address, fc.option(word), scopes, (target, at, id, scope) => {
    const key = `${scope.servicePrefix}${target}/${id ?? at}`;
    const record = parseEndpoint(JSON.stringify({ Op: 0, Addr: at, Metadata: null }));
    const service = serviceOf(scope, key);
    assert(service !== undefined && key.startsWith(`${scope.servicePrefix}${service}/`), `${service}`);
    assert(isInstanceOf(scope, service, key, record), service);
    if (id === null) assert.equal(service, target);
  });
  await fc.assert(property, { seed, numRuns: 2000 });
});

test("no key under the prefix of a service belongs to its parent", async () => {
  const segment = fc.oneof(word, fc.constantFrom("", "unix:", "unix:a", "http:", "a:b", ".registry"));
  const segments = fc.array(segment, { minLength: 1, maxLength: 4 }).map((all) => all.join("/"));
  const property = fc.property(segments, segments, scopes, (name, rest, scope) => {
    try {
      checkedService(name);
    } catch {
      return;
    }
    const service = serviceOf(scope, `${scope.servicePrefix}${name}/${rest}`);
    assert(service === undefined || `${service}/`.startsWith(`${name}/`), service);
    assert.equal(serviceOf(scope, `${scope.servicePrefix}${name}/10.0.0.1:80`), name);
  });
  await fc.assert(property, { seed, numRuns: 5000 });
});
