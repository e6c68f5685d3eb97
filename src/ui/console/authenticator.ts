/**
 * Authentication of console users, and the credentials for their API server requests. The console has no credentials of
 * its own, so an unauthenticated user gets no access.
 */
import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import type { ConsoleClusters, SignInRequest } from "../api/console-protocol.ts";
import type { AccessSource } from "../../platform/kube/access.ts";
import { Failure } from "../../lib/failure.ts";

/** An error that is shown to the user. `status` is the HTTP status. */
export class ConsoleRefusal extends Failure<{ readonly code: string; readonly status: number }> {}

export const refuse = (status: number, code: string, message: string): ConsoleRefusal =>
  new ConsoleRefusal({ code, status }, message);

export const signInRequired = (cluster: string): ConsoleRefusal =>
  refuse(401, "Unauthorized", `sign in to ${cluster} first`);
export const noSuchCluster = (): ConsoleRefusal => refuse(404, "NoCluster", "this console has no cluster of that name");

export type AuthResponse = { readonly body: object; readonly headers: OutgoingHttpHeaders };

export interface ConsoleAuthenticator {
  listClusters(request: IncomingMessage): Promise<ConsoleClusters>;
  /** Returns the user's own credentials. Throws a {@link ConsoleRefusal}. */
  findAccess(request: IncomingMessage, cluster: string): AccessSource;
  /**
   * Calls `onEnd` when one of the request's sessions ends. Returns an unsubscribe function, or undefined without a session.
   */
  watchSessions(request: IncomingMessage, onEnd: () => void): (() => void) | undefined;
  /** This and the next two throw a {@link ConsoleRefusal}. */
  signIn(request: IncomingMessage, signInRequest: SignInRequest): Promise<AuthResponse>;
  /** Gets a new token from the identity provider, if that is due. */
  renew(request: IncomingMessage): Promise<AuthResponse>;
  signOut(request: IncomingMessage, cluster: string): Promise<AuthResponse>;
}
