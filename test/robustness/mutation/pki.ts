// Mutants of enrollment.
import type { Mutant } from "./mutant.ts";

export const pkiMutants: readonly Mutant[] = [
  {
    name: "pki/offered-cas-trusted",
    description: "A joining member trusts every CA that the listener offers, if the pinned one is among them.",
    file: "server/pki/enrollment-client.ts",
    line: "{ ca: pinned.toString() }",
    broken: "{ ca: offered.ca }",
  },
  {
    name: "pki/revoked-token-used",
    description: "The use of a token succeeds although a revocation was committed before it.",
    file: "server/pki/token-store.ts",
    line: "systemUser)) return use.number;",
    broken: "systemUser) || true) return use.number;",
  },
  {
    name: "pki/new-token-rejected",
    description:
      "A member verifies a token without a linearizable read, and so rejects one that it has not applied yet.",
    file: "server/pki/enrollment-server.ts",
    line: 'has no token");\n    await replica.readBarrier();',
    broken: 'has no token");',
  },
  {
    name: "pki/any-host-certified",
    description: "A certificate names hosts other than the caller's.",
    file: "server/pki/enrollment-server.ts",
    line: "hosts: withLoopbackSources(own)",
    broken: "hosts: withLoopbackSources(requested)",
  },
  {
    name: "pki/keys-sent-to-outsider",
    description: "The CA keys are sent to a caller that shares only some hosts with a member.",
    file: "server/pki/enrollment-server.ts",
    line: "hosts.every((host) => memberHosts.includes(host))",
    broken: "hosts.some((host) => memberHosts.includes(host))",
  },
];

export const moveMutants: readonly Mutant[] = [
  {
    name: "pki/moved-without-permission",
    description: "A member at a new address sets its data aside although no leader has allowed its replacement.",
    file: "server/lifecycle/new-address.ts",
    line: 'if (response.kind === "granted")',
    broken: "if (true)",
  },
  {
    name: "pki/moved-to-unreachable-address",
    description: "A voter is replaced by one that the leader cannot reach.",
    file: "server/core/replica/membership/join-handler.ts",
    line: ".includes(true)",
    broken: ".length",
  },
];

export const renewalMutants: readonly Mutant[] = [
  {
    name: "pki/renews-during-rotation",
    description: "A thief of the old CA keys obtains a certificate while the CAs are being replaced.",
    file: "server/services/grpc/certificate-renewal.ts",
    line: "if (!allowsRotation && pki.tokenAuthority().isRotating)",
    broken: "if (false)",
  },
  {
    name: "pki/renews-foreign-certificate",
    description: "A certificate that another CA has signed is renewed.",
    file: "server/pki/client-certificates.ts",
    line: "if (!current.verify(authority.certificate.publicKey))",
    broken: "if (false)",
  },
];

export const renewalStorageMutants: readonly Mutant[] = [
  {
    name: "pki/unconfirmed-renewal-stored",
    description: "A renewal counts as stored before the client has confirmed that, so nothing warns of the lockout.",
    file: "server/services/grpc/certificate-renewal.ts",
    line: "sourceExpiresMs, isStored: false }",
    broken: "sourceExpiresMs, isStored: true }",
  },
];

export const revocationMutants: readonly Mutant[] = [
  {
    name: "pki/renewal-escapes-revocation",
    description: "A renewal gets a new issue time, so the revocation of a user does not cover renewals in the overlap.",
    file: "server/pki/client-certificates.ts",
    line: "firstIssuedMs: firstIssuedMsOf(current.serialNumber),",
    broken: "",
  },
];
