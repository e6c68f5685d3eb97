import type { GuestConnection } from "./guest-connection.ts";
import type { ProbeFailure } from "./probe-failure.ts";

/** The entries of a Secret. Redis needs no `username`. */
export type ProbeLogin = { readonly username: string | undefined; readonly password: string };

/** Result of a request whose response was read completely. */
export type Reply = {
  readonly isReusable: boolean;
  readonly failure?: ProbeFailure | undefined;
  readonly isRedirect?: boolean;
};

/** Protocol implementation of one probe. A step that rejects with a ProbeFailure ends the connection. */
export type ProbeProtocol = {
  /** The Secret that `setUp` logs in with. */
  readonly secretName?: string | undefined;
  /** Checked before connecting, because servers penalize abandoned handshakes. */
  readonly needsUsername?: boolean;
  /** True if the guest may send unsolicited data. Otherwise that prevents reuse of the connection. */
  readonly ignoresUnsolicited?: boolean;
  /** Runs once on a new connection: TLS and login. `prefersTls` is false after an OptionalTlsFailure. */
  setUp(connection: GuestConnection, login: ProbeLogin | undefined, prefersTls: boolean): Promise<void>;
  request(connection: GuestConnection): Promise<Reply>;
  /** The message, sent on a separate connection, that cancels an aborted request in the guest. */
  encodeCancel?(): Buffer | undefined;
};
