/**
 * Visitors, and the credentials with which their requests go to the API servers. The console has none: a visitor who is not known
 * here gets nothing, and there is nobody to fall back to.
 */
import { type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import { type ConsoleClusters, type SignInRequest } from "../api/console-protocol.ts";
import { type AccessSource } from "../../platform/kube/access.ts";
import { Failure } from "../../lib/failure.ts";

/** Is shown to the user; `status` is that of the HTTP answer. */
export class ConsoleRefusal extends Failure<{ readonly code: string; readonly status: number }> {}

export const refuse = (status: number, code: string, says: string): ConsoleRefusal =>
  new ConsoleRefusal({ code, status }, says);

export const mustSignIn = (cluster: string): ConsoleRefusal =>
  refuse(401, "Unauthorized", `sign in to ${cluster} first`);
export const noSuchCluster = (): ConsoleRefusal => refuse(404, "NoCluster", "this console has no cluster of that name");

export type SignedIn = { readonly body: object; readonly headers: OutgoingHttpHeaders };

export interface Visitors {
  listClusters(request: IncomingMessage): Promise<ConsoleClusters>;
  /** The visitor's own access. Throws a {@link ConsoleRefusal}. */
  findAccess(request: IncomingMessage, cluster: string): AccessSource;
  /** Calls `onEnd` when a session of the request ends, and returns the way to end that. Undefined if the request has none. */
  followSessions(request: IncomingMessage, onEnd: () => void): (() => void) | undefined;
  /** This and the next two throw a {@link ConsoleRefusal}. */
  signIn(request: IncomingMessage, asked: SignInRequest): Promise<SignedIn>;
  /** Gets a new token from the identity provider, if that is due. */
  renew(request: IncomingMessage): Promise<SignedIn>;
  signOut(request: IncomingMessage, cluster: string): Promise<SignedIn>;
}
