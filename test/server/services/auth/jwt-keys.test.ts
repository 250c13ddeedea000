// A member starts with a JWT key exactly if tokens work with it.
import assert from "node:assert/strict";
import { generateKeyPairSync, type KeyObject } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { createAuthComponents } from "../../../../server/services/auth/auth-components.ts";
import { jwtSignMethods } from "../../../../server/services/auth/jwt-sign-methods.ts";
import { LocalCluster } from "../../../support/local-cluster.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const rsa1024 = generateKeyPairSync("rsa", { modulusLength: 1024 });
/** Each key pair, with the methods that it works with. */
const pairs: readonly (readonly [string, { publicKey: KeyObject; privateKey: KeyObject }, RegExp])[] = [
  ["RSA 1024", rsa1024, /^$/],
  ["RSA 2048", generateKeyPairSync("rsa", { modulusLength: 2048 }), /^[RP]S/],
  ["P-256", generateKeyPairSync("ec", { namedCurve: "P-256" }), /ES256/],
  ["P-384", generateKeyPairSync("ec", { namedCurve: "P-384" }), /ES384/],
  ["P-521", generateKeyPairSync("ec", { namedCurve: "P-521" }), /ES512/],
  ["secp256k1", generateKeyPairSync("ec", { namedCurve: "secp256k1" }), /^$/],
  ["Ed25519", generateKeyPairSync("ed25519"), /EdDSA/],
];

test("a private or a public key is accepted only for the methods that it works with", async (t) => {
  const [privateKeyFile, publicKeyFile] = [join(tempDir(t), "jwt.key"), join(tempDir(t), "jwt.pub")];
  await using cluster = await LocalCluster.start(1);
  const { replica } = cluster.members[0]!;
  const options = { replica, clock: systemClock, bcryptCost: 4, electionTimeoutMs: 1000 };
  for (const [name, { privateKey, publicKey }, methods] of pairs) {
    writeFileSync(privateKeyFile, privateKey.export({ format: "pem", type: "pkcs8" }));
    writeFileSync(publicKeyFile, publicKey.export({ format: "pem", type: "spki" }));
    for (const signMethod of jwtSignMethods.filter((method) => !method.startsWith("HS"))) {
      for (const files of [
        { privateKeyFile, publicKeyFile: undefined },
        { privateKeyFile: undefined, publicKeyFile },
      ]) {
        const loading = createAuthComponents({
          ...options,
          authToken: { kind: "jwt", signMethod, ttlMs: 1, ...files },
        });
        const title = `${name} for ${signMethod}, ${JSON.stringify(files)}`;
        if (methods.test(signMethod)) await (await loading).passwords.close();
        else await assert.rejects(loading, Error, title);
      }
    }
  }
});

test("a member with a key that is too short fails to start, and says why", async (t) => {
  const file = join(tempDir(t), "jwt.key");
  writeFileSync(file, rsa1024.privateKey.export({ format: "pem", type: "pkcs8" }));
  const starting = startLocalMember(tempDir(t), undefined, [`--auth-token=jwt,sign-method=RS256,priv-key=${file}`]);
  await assert.rejects(
    starting.then((member) => member.close()),
    /failed to load the keys in --auth-token: .*2048 bits/,
  );
});
