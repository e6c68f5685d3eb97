/**
 * Authenticator for `kubectl twinrun console`, whose only user is the one who started it. The kubeconfig's credentials
 * stay in this process. A browser authenticates with a key, which it gets in exchange for the ticket in the URL.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import type { IncomingMessage } from "node:http";
import {
  type ConsoleClusters,
  CONSOLE_KEY_HEADER,
  KEY_PROTOCOL_PREFIX,
  type SignInRequest,
} from "../api/console-protocol.ts";
import type { AccessSource } from "../../platform/kube/access.ts";
import { noSuchCluster, refuse, type AuthResponse, type ConsoleAuthenticator } from "./authenticator.ts";

export type LocalClusters = Pick<ConsoleClusters, "current" | "systemNamespace"> & {
  /** The access to each cluster, by the name of its context. Nothing is read before the first request. */
  readonly accesses: ReadonlyMap<string, AccessSource>;
};

export class LocalAuthenticator implements ConsoleAuthenticator {
  readonly #clusters: LocalClusters;
  readonly #key = randomBytes(32).toString("base64url");
  /** Maps each ticket to whether it is reusable. */
  readonly #tickets = new Map<string, boolean>();

  constructor(clusters: LocalClusters) {
    this.#clusters = clusters;
  }

  /**
   * A reusable ticket is for the terminal, which only the user sees. One that other processes can see must be single-use.
   */
  createTicket(isReusable: boolean): string {
    const ticket = randomBytes(32).toString("base64url");
    this.#tickets.set(ticket, isReusable);
    return ticket;
  }

  listClusters(request: IncomingMessage): Promise<ConsoleClusters> {
    const { accesses, current, systemNamespace } = this.#clusters;
    const isSignedIn = this.#isAuthenticated(request);
    const clusters = isSignedIn ? [...accesses.keys()].map((name) => ({ name, isSignedIn })) : [];
    return Promise.resolve({ signsInWith: "address", clusters, current: clusters[0] && current, systemNamespace });
  }

  findAccess(request: IncomingMessage, cluster: string): AccessSource {
    if (!this.#isAuthenticated(request)) {
      throw refuse(401, "Unauthorized", "open the address that `kubectl twinrun console` has printed");
    }
    const access = this.#clusters.accesses.get(cluster);
    if (access === undefined) {
      throw noSuchCluster();
    }
    return access;
  }

  /** The session ends with this process. */
  watchSessions(request: IncomingMessage): (() => void) | undefined {
    return this.#isAuthenticated(request) ? () => undefined : undefined;
  }

  signIn(_request: IncomingMessage, signInRequest: SignInRequest): Promise<AuthResponse> {
    const ticket = "ticket" in signInRequest ? signInRequest.ticket : "";
    const isReusable = this.#tickets.get(ticket);
    if (isReusable === undefined) {
      const message =
        "this address was used already, or is from an earlier `kubectl twinrun console`; open the one it has printed";
      return Promise.reject(refuse(401, "Unauthorized", message));
    }
    if (!isReusable) {
      this.#tickets.delete(ticket);
    }
    return Promise.resolve({ body: { key: this.#key }, headers: {} });
  }

  renew(): Promise<AuthResponse> {
    return Promise.resolve({ body: {}, headers: {} });
  }

  signOut(): Promise<AuthResponse> {
    throw refuse(400, "NotSignedIn", "stop `kubectl twinrun console` to end the session");
  }

  #isAuthenticated({ headers }: IncomingMessage): boolean {
    const offered = (headers["sec-websocket-protocol"] ?? "").split(/, */);
    const socketKey = offered.find((each) => each.startsWith(KEY_PROTOCOL_PREFIX))?.slice(KEY_PROTOCOL_PREFIX.length);
    const given = Buffer.from(String(headers[CONSOLE_KEY_HEADER] ?? socketKey ?? ""));
    const key = Buffer.from(this.#key);
    return given.length === key.length && timingSafeEqual(given, key);
  }
}
