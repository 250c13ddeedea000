// Serves the enrollment protocol. Anyone who can reach the peer port can call it, so every step has a limit.

import { createPublicKey, type KeyObject } from "node:crypto";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { isLoopbackHost } from "../../lib/net/loopback.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import type { Replica } from "../core/replica/replica.ts";
import { endWith, readLine } from "../peers/line-reader.ts";
import { systemResolver, verifyAddress } from "../transport/tls/address-verifier.ts";
import { normalizeAddress } from "../transport/tls/certificate.ts";
import type { ClientVerification } from "../transport/tls/client-verifier.ts";
import { dayMs } from "../transport/tls/x509-library.ts";
import { type EnrollmentResponse, maxRequestBytes } from "./enrollment-protocol.ts";
import {
  enrolledName,
  parseEnrolledName,
  rotationReason,
  scopeProblem,
  storedToken,
  type TokenScope,
  verifyJoinToken,
} from "./join-token.ts";
import { hostsOfUrls, type PkiDir, withLoopbackSources } from "./pki-dir.ts";
import { recordTokenUse } from "./token-store.ts";
import { signLeaf } from "./x509.ts";

export interface EnrollmentServerOptions {
  readonly dir: PkiDir;
  readonly replica: Pick<Replica, "machine" | "readBarrier" | "proposeInternal">;
  readonly tokenScope: () => TokenScope;
  /** Whether a caller must connect from the hosts that it names. */
  readonly checksAddresses: boolean;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

const maxRequests = 32;
const maxRequestsPerAddress = 4;
/** A rejected request keeps its slot for this long, which limits the rate of rejections and of their log lines. */
const rejectionPenaltyMs = 1000;
const readTimeoutMs = 5000;
const requestTimeoutMs = 20_000;
const maxHosts = 8;
/** The certificate only has to last until the member has joined and can issue its own. */
const certificateTtlMs = dayMs;

class Rejection extends Error {
  readonly isRetryable: boolean;

  constructor(message: string, isRetryable = false) {
    super(message);
    this.isRetryable = isRetryable;
  }
}

export class EnrollmentServer {
  readonly #options: EnrollmentServerOptions;
  /** The remote address of each request in flight. */
  readonly #slots: string[] = [];

  constructor(options: EnrollmentServerOptions) {
    this.#options = options;
  }

  /** Handles one connection and closes it. */
  async serve(socket: TLSSocket, verification: ClientVerification): Promise<void> {
    const { clock, logger } = this.#options;
    const address = normalizeAddress(socket.remoteAddress ?? "");
    const respond = (response: EnrollmentResponse): void => endWith(socket, `${JSON.stringify(response)}\n`, clock);
    socket.on("error", () => undefined);
    const ofAddress = this.#slots.filter((other) => other === address).length;
    if (this.#slots.length >= maxRequests || ofAddress >= maxRequestsPerAddress) {
      respond({ error: "too many enrollment requests", isRetryable: true });
      return;
    }
    this.#slots.push(address);
    const timer = clock.setTimer(requestTimeoutMs, () => socket.destroy());
    try {
      const { text } = await readLine(socket, clock, maxRequestBytes, readTimeoutMs);
      respond(await this.#handle(parseRequest(text), address, verification));
    } catch (error) {
      const isKnown = error instanceof Rejection || error instanceof ReplicaError;
      const reason = (error as Error).message;
      logger.log("warn", "rejected enrollment request", { audit: "member.enroll", address, reason });
      respond({
        error: isKnown ? reason : "the member failed to handle the request; see its log",
        isRetryable: !(error instanceof Rejection) || error.isRetryable,
      });
      await sleepUnref(clock, rejectionPenaltyMs);
    } finally {
      timer.cancel();
      this.#slots.splice(this.#slots.indexOf(address), 1);
    }
  }

  /** See `PeerProtocol.check`. A certificate that was obtained with a token is good only for joining. */
  check(commonName: string, isForJoining: boolean): string | undefined {
    const enrolled = parseEnrolledName(commonName);
    if (enrolled === undefined) return undefined;
    return isForJoining ? this.#tokenProblem(enrolled.id) : "the certificate is valid only for joining the cluster";
  }

  /** Checks the token that a certificate came from. It may have expired since: the certificate has its own expiry. */
  #tokenProblem(id: string): string | undefined {
    const { replica, tokenScope } = this.#options;
    const record = storedToken(replica.machine.settings, id)?.record;
    const problem = record === undefined ? "is unknown or revoked" : scopeProblem(id, record, tokenScope());
    return problem && `the certificate's join token ${id} ${problem}; restart with one from \`quorate token create\``;
  }

  async #recordUse(id: string, use: { address: string; number?: number; hasCaKeys?: true }): Promise<number> {
    const { replica, clock } = this.#options;
    const result = await recordTokenUse(replica, id, { ...use, atMs: clock.wallMs() });
    if (typeof result === "string") throw new Rejection(`join token ${id} is ${result}`, result === "busy");
    return result;
  }

  async #handle(request: Fields, address: string, verification: ClientVerification): Promise<EnrollmentResponse> {
    switch (request["kind"]) {
      case "ca":
        return { ca: this.#options.dir.trusted("peer").join(""), lacksCaKeys: !this.#options.dir.hasUsableKeys };
      case "certificate":
        return this.#issue(request, address);
      case "ca-keys":
        return this.#sendKeys(address, verification);
      default:
        throw new Rejection("unknown request");
    }
  }

  async #issue({ token, publicKey, hosts }: Fields, address: string): Promise<EnrollmentResponse> {
    const { dir, replica, clock, logger } = this.#options;
    if (typeof token !== "string") throw new Rejection("the request has no token");
    await replica.readBarrier();
    const verified = verifyJoinToken(replica.machine.settings, token, this.#options.tokenScope());
    if (!verified.ok) throw new Rejection(verified.reason);
    // Read with the check: a rotation may begin while this request waits.
    const authority = dir.authority("peer");
    const key = parsePublicKey(publicKey);
    const requested = parseHosts(hosts);
    const matches = await Promise.all(requested.map((host) => this.#isAt(host, address)));
    const own = requested.filter((_, index) => matches[index]);
    if (own.length === 0) {
      throw new Rejection(
        `the member connects from ${address} but advertises ${requested.join(", ")}; set --advertise-host to that address`,
        // Retryable if a host name was requested, because its DNS record may not have propagated yet.
        requested.some((host) => isIP(host) === 0 && !isLoopbackHost(host)),
      );
    }
    const commonName = enrolledName(verified.id, await this.#recordUse(verified.id, { address }));
    // The certificate is valid only for clients: as a server certificate, it would let the caller pose as a member.
    const profile = {
      unit: "peer",
      commonName,
      hosts: withLoopbackSources(own),
      isClientOnly: true,
      ttlMs: certificateTtlMs,
    };
    const certificate = await signLeaf(authority, key, profile, clock.wallMs());
    const fields = { audit: "member.enroll", address, hosts: own, "token-id": verified.id };
    logger.log("info", "issued a certificate to a joining member", fields);
    return { certificate, ca: dir.trusted("peer").join("") };
  }

  async #sendKeys(address: string, verification: ClientVerification): Promise<EnrollmentResponse> {
    const { dir, replica, logger } = this.#options;
    if (verification.kind === "rejected") throw new Rejection(verification.rejection.reason);
    const { dnsNames = [], ipAddresses = [], commonName } = verification.certificate ?? {};
    const hosts = [...dnsNames, ...ipAddresses];
    const matches = await Promise.all(hosts.map((host) => this.#isAt(host, address)));
    if (!matches.includes(true)) throw new Rejection(`the certificate is not valid for the address ${address}`, true);
    await replica.readBarrier();
    // Until a rotation ends, certificates of the old CA are trusted, and whoever stole its key can issue any.
    if (this.#options.tokenScope().authority?.isRotating !== false) throw new Rejection(rotationReason);
    const enrolled = parseEnrolledName(commonName);
    const problem = enrolled && this.#tokenProblem(enrolled.id);
    if (problem !== undefined) throw new Rejection(problem);
    const member = replica.machine.members.list().find(({ peerUrls }) => {
      const memberHosts = withLoopbackSources(hostsOfUrls(peerUrls.filter((url) => /^https:\/\/[^/]+$/.test(url))));
      return hosts.every((host) => memberHosts.includes(host));
    });
    if (member === undefined) throw new Rejection(`no member has a peer URL at ${hosts.join(", ")}`);
    const caFiles = dir.readCaFiles();
    if (enrolled) await this.#recordUse(enrolled.id, { address, number: enrolled.number, hasCaKeys: true });
    const fields = { audit: "member.send-ca-keys", address, "member-id": member.id.toString(16) };
    logger.log("info", "sent the CA keys to a member", fields);
    return { caFiles };
  }

  async #isAt(host: string, remoteAddress: string): Promise<boolean> {
    if (!this.#options.checksAddresses) return true;
    if (isLoopbackHost(host)) return isLoopbackHost(remoteAddress);
    const names = isIP(host) === 0 ? { dnsNames: [host], ipAddresses: [] } : { dnsNames: [], ipAddresses: [host] };
    // No reverse lookup: the owner of an address also controls its PTR record, and could claim any name.
    return (
      (await verifyAddress({ remoteAddress }, names, { ...systemResolver, reverse: async () => [] })) === undefined
    );
  }
}

type Fields = { readonly [name: string]: unknown };

function parseRequest(text: string): Fields {
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    // The parser's message quotes the input, which may contain a token.
    throw new Rejection("the request is not JSON");
  }
}

function parsePublicKey(base64: unknown): KeyObject {
  try {
    const key = createPublicKey({ key: Buffer.from(String(base64), "base64"), format: "der", type: "spki" });
    if (key.asymmetricKeyDetails?.namedCurve === "prime256v1") return key;
  } catch {
    // Rejected below.
  }
  throw new Rejection("the public key is not a P-256 key");
}

function parseHosts(hosts: unknown): string[] {
  const isHost = (host: unknown): boolean =>
    typeof host === "string" &&
    host === normalizeAddress(host) &&
    (isIP(host) === 0 ? /^[a-z0-9_][a-z0-9_.-]{0,252}$/.test(host) : !host.includes("%"));
  if (Array.isArray(hosts) && hosts.length > 0 && hosts.length <= maxHosts && hosts.every(isHost)) return hosts;
  throw new Rejection(`expected 1 to ${maxHosts} host names or IP addresses, without wildcards`);
}
