import { type GuestConnection } from "./guest-connection.ts";
import { type ProbeFailure } from "./probe-failure.ts";

/** The entries of a Secret. Redis needs no `username`. */
export type ProbeLogin = { readonly username: string | undefined; readonly password: string };

/** How a request has ended whose answer was read to its end. */
export type Reply = { readonly isReusable: boolean; readonly failure?: ProbeFailure | undefined };

/** What one probe says in its protocol. A step that rejects with a ProbeFailure ends the connection. */
export type Dialogue = {
  /** The Secret that `begin` logs in with. */
  readonly secretName?: string | undefined;
  /** Whether the guest may say more than it was asked for. Otherwise that ends a kept connection. */
  readonly ignoresUnasked?: boolean;
  /** What happens once on a new connection: TLS and login. */
  begin(connection: GuestConnection, login: ProbeLogin | undefined): Promise<void>;
  ask(connection: GuestConnection): Promise<Reply>;
  /** What to send on a connection of its own so that the guest stops working on a request that was given up. */
  encodeCancel?(): Buffer | undefined;
};
