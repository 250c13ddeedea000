// Who looks, and with whose rights. Without accounts in the cluster everybody is nobody in particular; with them everybody
// logs in, and each acts through a client of their own.
import { setMaxListeners } from "node:events";
import type { IncomingMessage } from "node:http";
import { type Client, ClientError, type ClientOptions, type Credentials } from "../../sdk/index.ts";
import type { Clock } from "../lib/clock.ts";
import { sleep } from "../lib/sleep.ts";
import { ApiError, toApiError } from "./http/api-error.ts";
import { type Login, type LoginRules, Logins } from "./sessions.ts";

export type Identity = Pick<ClientOptions, "credentials" | "token">;

/**
 * A call without a token has the rights of the account that the console's own certificate names. This one is passed over by a
 * cluster without accounts, and refused by one that has some. etcd before 3.5.10 refuses it always, so it is sent only
 * where it is needed.
 */
const nobody: Identity = { token: "nobody" };

export interface VisitorsOptions {
  /** A client that says so who it is. It need not wait for the cluster. */
  connect(identity: Identity): Promise<Client>;
  /** Whether those clients may show the cluster a certificate. */
  readonly hasCertificate: boolean;
  readonly cookieName: string;
  readonly isSecure: boolean;
  readonly rules: LoginRules;
  readonly clock: Clock;
}

export interface Visitor {
  readonly client: Client;
  readonly user: string | undefined;
}

/** For so long it is not asked again whether the cluster has accounts. */
const accountsKnownMs = 5_000;
/** The cluster has so long to answer, and then one member alone. */
const accountsDeadlineMs = 2_000;
/** So long a page waits to hear it again. */
const accountsWaitMs = 500;
/** A guess of a password costs its guesser this much, and the cluster nothing. */
const failedLoginMs = 1_000;
/** From one address: whoever guesses there keeps nobody out who comes from elsewhere. */
const loginsAtOnceMax = 5;
const loginsAtOnceInAllMax = 50;
/** A cluster without a quorum cannot tell whether a password is right. */
const loginDeadlineMs = 10_000;

const tooOld = "the cluster is too old: the console needs etcd 3.5, and 3.5.10 where it is started with --cert";

/** What a page sends that asks by itself, without somebody who did something. */
export const background = "background";

export class Visitors {
  readonly #options: VisitorsOptions;
  readonly #logins: Logins;
  readonly #anybody: Promise<Client>;
  #asking: Promise<boolean> | undefined;
  #accounts: { readonly areOn: boolean; readonly atMs: number } | undefined;
  /** The address of each. */
  readonly #loginsUnderWay: string[] = [];
  readonly #ending = new AbortController();

  constructor(options: VisitorsOptions) {
    this.#options = options;
    // Every request that waits listens to it, for a moment.
    setMaxListeners(0, this.#ending.signal);
    this.#logins = new Logins(options.clock, options.rules);
    this.#anybody = options.connect(options.hasCertificate ? nobody : {});
    this.#anybody.catch(() => undefined);
  }

  /** @throws {ApiError} `LOGIN_NEEDED` */
  async identify(request: IncomingMessage, isTouched: boolean): Promise<Visitor> {
    const login = this.#loginOf(request, isTouched);
    if (login !== undefined) return login;
    if (await this.haveAccounts()) throw new ApiError("LOGIN_NEEDED", "log in to see the cluster");
    return { client: await this.#anybody, user: undefined };
  }

  /** Whether the cluster asks for a login. Without a quorum it cannot tell, and that is when people must see it. */
  async haveAccounts(): Promise<boolean> {
    const { clock } = this.#options;
    const known = this.#accounts;
    if (known !== undefined && clock.nowMs() - known.atMs < accountsKnownMs) return known.areOn;
    this.#asking ??= this.#askForAccounts().finally(() => {
      this.#asking = undefined;
    });
    if (known === undefined) return this.#asking;
    // Should it have changed, the cluster itself refuses whoever is nobody.
    this.#asking.catch(() => undefined);
    return Promise.race([this.#asking, sleep(clock, accountsWaitMs, this.#ending.signal).then(() => known.areOn)]);
  }

  async #askForAccounts(): Promise<boolean> {
    const areOn = await isAccountNeeded(await this.#anybody);
    this.#accounts = { areOn, atMs: this.#options.clock.nowMs() };
    return areOn;
  }

  /** Whether somebody who follows something may not be told more: the login has ended, or the cluster has accounts by now. */
  isOver({ client, user }: Visitor): boolean {
    if (user !== undefined) return client.status === "closed";
    // Nobody waits for it: the answer counts the next time.
    this.haveAccounts().catch(() => undefined);
    return this.#accounts?.areOn === true;
  }

  userOf(request: IncomingMessage): string | undefined {
    return this.#loginOf(request, false)?.user;
  }

  /** Returns the cookie that stands for the login. Without accounts there is none: nobody would have checked its password. */
  async logIn(request: IncomingMessage, body: unknown): Promise<string> {
    const { username: name, password } = readCredentials(body);
    const address = request.socket.remoteAddress ?? "";
    const underWay = this.#loginsUnderWay;
    const fromThere = underWay.filter((one) => one === address).length;
    if (fromThere >= loginsAtOnceMax || underWay.length >= loginsAtOnceInAllMax) {
      throw new ApiError("UNAVAILABLE", "too many logins at once: try again");
    }
    underWay.push(address);
    try {
      // Before and after the password is sent: accounts may be switched either way meanwhile.
      if (!(await this.#askForAccounts())) return this.logOut(request);
      const client = await this.#options.connect({ credentials: { username: name, password } });
      try {
        await prove(client);
      } catch (error) {
        await client.close();
        if (toApiError(error)?.code !== "LOGIN_NEEDED") throw error;
        await sleep(this.#options.clock, failedLoginMs, this.#ending.signal);
        throw new ApiError("LOGIN_FAILED", "no account has this name and password");
      }
      // The browser forgets the one that it had.
      const before = this.#loginOf(request, false);
      if (before !== undefined) this.#logins.end(before.id);
      return this.#cookie(this.#logins.add(name, client).id, "");
    } finally {
      underWay.splice(underWay.indexOf(address), 1);
    }
  }

  /** Returns the cookie that takes the other away. */
  logOut(request: IncomingMessage): string {
    const login = this.#loginOf(request, false);
    if (login !== undefined) this.#logins.end(login.id);
    // Or off: then nobody has to log in again.
    this.#accounts = undefined;
    return this.#cookie("", "; Max-Age=0");
  }

  /** The cluster does not take a login any more: its password was changed, or the account is gone. */
  forget(request: IncomingMessage): void {
    const login = this.#loginOf(request, false);
    if (login === undefined) return;
    this.#logins.end(login.id);
    this.#accounts = undefined;
  }

  async close(): Promise<void> {
    this.#ending.abort();
    await this.#logins.close();
    await this.#anybody.then(
      (client) => client.close(),
      () => undefined,
    );
  }

  #loginOf({ headers }: IncomingMessage, isTouched: boolean): Login | undefined {
    const start = `${this.#options.cookieName}=`;
    const cookie = (headers.cookie ?? "").split(/;\s*/).find((text) => text.startsWith(start));
    return this.#logins.find(cookie?.slice(start.length), isTouched);
  }

  #cookie(value: string, more: string): string {
    const { cookieName, isSecure } = this.#options;
    return `${cookieName}=${value}; Path=/ui; HttpOnly; SameSite=Strict${isSecure ? "; Secure" : ""}${more}`;
  }
}

function readCredentials(body: unknown): Credentials {
  const { name, password } = (body ?? {}) as { readonly [field: string]: unknown };
  if (typeof name !== "string" || typeof password !== "string" || name === "" || password === "") {
    throw new ApiError("INVALID", "a login needs a name and a password");
  }
  return { username: name, password };
}

/** Whoever may not ask for the state of the accounts is known nevertheless. */
async function prove(client: Client): Promise<void> {
  try {
    const { isEnabled } = await client.auth.status({ timeout: loginDeadlineMs });
    if (!isEnabled)
      throw new ApiError("LOGIN_FAILED", `the cluster has no accounts: load the page again. If this stays, ${tooOld}`);
  } catch (error) {
    if (!(error instanceof ClientError) || error.code !== "PERMISSION_DENIED") throw error;
  }
}

/** Only a cluster with accounts refuses to say whether it has some. */
async function isAccountNeeded(client: Client): Promise<boolean> {
  try {
    return (await client.auth.status({ timeout: accountsDeadlineMs })).isEnabled;
  } catch (error) {
    if (isRefusal(error)) return true;
    if (error instanceof ClientError && error.code === "UNIMPLEMENTED") throw new ApiError("FAILED", tooOld);
    if (toApiError(error)?.code !== "UNAVAILABLE") throw error;
  }
  try {
    // This a member tells without the others; with accounts, not to nobody. Its status would not do: older etcds tell it to all.
    await client.kv.count("/", { serializable: true, timeout: accountsDeadlineMs });
    return false;
  } catch (error) {
    if (isRefusal(error)) return true;
    throw error;
  }
}

function isRefusal(error: unknown): boolean {
  const code = toApiError(error)?.code;
  return code === "FORBIDDEN" || code === "LOGIN_NEEDED" || code === "INVALID";
}
