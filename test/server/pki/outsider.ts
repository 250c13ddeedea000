// The requests that the holder of a stolen token or key can send to a peer port.

import { text } from "node:stream/consumers";
import { type ConnectionOptions, connect } from "node:tls";
import { enrollmentProtocol } from "../../../server/pki/enrollment-protocol.ts";
import { generateKeys, keyPem, spkiOf } from "../../../server/transport/tls/x509-library.ts";
import { waitFor } from "../../support/wait.ts";

interface Target {
  readonly peerUrl: string;
}

export function dial({ peerUrl }: Target, options: ConnectionOptions & { localAddress?: string } = {}) {
  const port = Number(new URL(peerUrl).port);
  const ALPNProtocols = [enrollmentProtocol];
  return connect({ host: "127.0.0.1", port, ALPNProtocols, rejectUnauthorized: false, ...options });
}

/** Sends an enrollment request, and again while the member is busy with the penalties of earlier rejections. */
export async function request(node: Target, message: object | string, options: ConnectionOptions = {}) {
  let response: { error?: string; isRetryable?: boolean; certificate?: string; caFiles?: object } = {};
  await waitFor(
    "the member has a free slot",
    async () => {
      const socket = dial(node, options);
      socket.write(typeof message === "string" ? message : `${JSON.stringify(message)}\n`);
      response = JSON.parse(await text(socket));
      return response.error !== "too many enrollment requests";
    },
    60_000,
    250,
  );
  return response;
}

/** Requests a certificate for the members' own host, from which the CA keys can be fetched without joining. */
export async function enrollWith(node: Target, token: string) {
  const { privateKey, publicKey } = generateKeys();
  const message = { kind: "certificate", token, publicKey: spkiOf(publicKey).toString("base64"), hosts: ["127.0.0.1"] };
  const { error = "accepted", certificate = "" } = await request(node, message);
  return { error, tls: { cert: certificate, key: keyPem(privateKey) } };
}

/** Returns the reason for not sending the CA keys, or `accepted`. */
export const requestKeys = async (node: Target, tls: ConnectionOptions): Promise<string> =>
  (await request(node, { kind: "ca-keys" }, tls)).error ?? "accepted";
