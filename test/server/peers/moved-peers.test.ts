// Which peer URLs a member is suspected to have moved to.
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeHello, encodeHello, type Hello } from "../../../server/peers/hello.ts";
import { movedPeerUrls } from "../../../server/peers/moved-peers.ts";
import { acceptedVersions } from "../../support/peer-versions.ts";

const [old, moved] = ["http://10.0.0.1:2380", "http://10.0.0.9:2380"];

const cases: readonly (readonly [string, string, string[], string | undefined, string | undefined])[] = [
  ["a new flag", old, [moved], "10.0.0.9", moved],
  ["this member's new flag", old, [moved], undefined, moved],
  ["a new port", old, ["http://10.0.0.1:1"], "10.0.0.1", "http://10.0.0.1:1"],
  ["an unchanged flag and a new source address", old, [old], "10.0.0.9", moved],
  ["a new IPv6 source address", old, [old], "fd00::9", "http://[fd00::9]:2380"],
  ["nothing new", old, [old], "10.0.0.1", undefined],
  ["a flag that `member update` has outdated", moved, [old], "10.0.0.9", undefined],
  ["the default flag", old, ["http://localhost:2380"], undefined, undefined],
  ["an invalid URL", old, ["http://x:1/;reboot"], "10.0.0.1", undefined],
  ["a host name", "http://m1:2380", ["http://m1:2380"], "10.0.0.9", undefined],
];

for (const [title, registered, advertised, source, expected] of cases)
  test(title, () => assert.equal(movedPeerUrls([registered], advertised, source)?.join(), expected));

test("the handshake carries the advertised URLs, if there are any", () => {
  const ids = { clusterId: 1n, from: 2n, to: 3n, directoryId: 4n, historyId: 5n };
  const hello: Hello = { purpose: "stream", ...ids, peerUrls: [old], versions: acceptedVersions };
  for (const one of [hello, { ...hello, advertisedUrls: [moved] }])
    assert.deepEqual(decodeHello(encodeHello(one)), one);
});
