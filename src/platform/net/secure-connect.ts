/**
 * Opens one mutually authenticated connection: TCP, TLS 1.3, and the certificate's identity, all within one deadline.
 *
 * In TLS 1.3 the client is done before the server has looked at the client's certificate. A server that refuses us is
 * therefore seen as a connection that opens and then ends at once; FrameConnection names that case.
 */
import { connect, type PeerCertificate, type TLSSocket } from "node:tls";
import { startLateTimer } from "../telemetry/late-timer.ts";
import { openWithKeyLimit } from "./key-limit.ts";
import { NetFailure, parseNetFailure, type Target } from "./net-failure.ts";
import { parsePeerIdentity, type PeerIdentity, type PeerService } from "./peer-identity.ts";
import { encodeServerName } from "./server-name.ts";
import { assertPeer, readPeerIdentity, type TlsCredentials } from "./tls.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

/** The expected server identity. Without a name, any peer of that service is accepted. */
export type ExpectedPeer = { readonly service: PeerService; readonly name?: string | undefined };

export type SecureConnectOptions = {
  readonly target: Target;
  readonly credentials: TlsCredentials;
  readonly expected: ExpectedPeer;
  readonly timeoutMs: number;
  /** The local address to connect from; without it the kernel chooses. */
  readonly localHost?: string | undefined;
  /** Application protocols (ALPN), the preferred one first; none unless given. */
  readonly protocols?: readonly string[] | undefined;
  readonly signal?: AbortSignal | undefined;
};

export type SecureSocket = { readonly socket: TLSSocket; readonly peer: PeerIdentity };

/** Rejects with a {@link NetFailure}. */
export function connectSecurely(options: SecureConnectOptions): Promise<SecureSocket> {
  const { target, expected, timeoutMs, signal } = options;
  const servername =
    expected.service === "witness" ? encodeServerName(options.credentials.material().ca.toString()) : undefined;
  return new Promise((resolve, reject) => {
    const socket = openWithKeyLimit(() =>
      connect({
        ...target,
        ...options.credentials.options(),
        ...omitUndefined({ localAddress: options.localHost, servername }),
        ...(options.protocols === undefined ? {} : { ALPNProtocols: [...options.protocols] }),
        checkServerIdentity: (_host, certificate) => verifyPeer(certificate, expected),
      }),
    );
    socket.setNoDelay(true);
    const finish = (failure?: NetFailure): void => {
      stopTimer();
      signal?.removeEventListener("abort", onAbort);
      socket.off("secureConnect", onConnected).off("error", onError).off("close", onClosed);
      socket.on("error", () => undefined); // Errors are ignored until the socket's owner listens for them.
      if (failure === undefined) {
        resolve({ socket, peer: readPeerIdentity(socket) });
        return;
      }
      socket.destroy();
      reject(failure);
    };
    const onConnected = (): void => finish(options.credentials.enforceRevocations(socket));
    const onError = (error: unknown): void => finish(parseNetFailure(error, target));
    const onClosed = (): void => onError(new Error("closed during the handshake"));
    const onAbort = (): void => onError(new Error("aborted"));
    const stopTimer = startLateTimer(timeoutMs, () => finish(timedOut(target, timeoutMs)));
    signal?.addEventListener("abort", onAbort);
    socket.once("secureConnect", onConnected).once("error", onError).once("close", onClosed);
    if (signal?.aborted === true) {
      onAbort(); // A signal that is aborted already does not fire again.
    }
  });
}

function verifyPeer(certificate: PeerCertificate, expected: ExpectedPeer): Error | undefined {
  try {
    assertPeer(parsePeerIdentity(certificate.subjectaltname), expected.service, expected.name);
    return undefined;
  } catch (error) {
    return error as Error;
  }
}

function timedOut({ host, port }: Target, afterMs: number): NetFailure {
  return new NetFailure(
    { code: "ConnectTimedOut", host, port, afterMs },
    `no answer from ${host} port ${port} within ${afterMs} ms: check the link and whether the host is up`,
  );
}
