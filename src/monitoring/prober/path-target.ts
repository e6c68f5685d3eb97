/**
 * Round trip time to an address next to the guests. Its kernel refuses a connection to a closed port at once,
 * regardless of load.
 */
import { connect, type Socket } from "node:net";
import { SAMPLES_MAX } from "../api/prober-protocol.ts";
import { hasErrorCode } from "../../lib/failure.ts";
import type { HostPort } from "../../lib/host-port.ts";
import { roundToMicroseconds } from "./stopwatch.ts";
import { REQUEST_COST } from "./probe-scheduler.ts";

export class PathTarget {
  readonly work = REQUEST_COST.newConnection;
  readonly #endpoint: HostPort;
  readonly #timeoutMs: number;
  #roundTripsMs: number[] = [];
  #socket: Socket | undefined;
  #startedAtMs = 0;

  constructor(endpoint: HostPort, timeoutMs: number) {
    this.#endpoint = endpoint;
    this.#timeoutMs = timeoutMs;
  }

  /** Starts a round trip unless one is in flight. */
  fire(): void {
    if (this.#socket?.destroyed === false && performance.now() - this.#startedAtMs < this.#timeoutMs) {
      return;
    }
    this.close();
    const socket = connect(this.#endpoint);
    this.#socket = socket;
    this.#startedAtMs = performance.now();
    const record = (): void => {
      this.#roundTripsMs.push(roundToMicroseconds(performance.now() - this.#startedAtMs));
      this.#roundTripsMs = this.#roundTripsMs.slice(-SAMPLES_MAX);
      socket.destroy();
    };
    // A refusal is timed by "connectionAttemptFailed", because "error" comes only after the socket has been closed.
    socket.once("connect", record).on("error", () => undefined);
    socket.once("connectionAttemptFailed", (_address, _port, _family, error) => {
      if (hasErrorCode(error, "ECONNREFUSED")) {
        record();
      }
    });
  }

  /** The round trips that completed since the last call, in milliseconds. */
  takeRoundTrips(): number[] {
    return this.#roundTripsMs.splice(0);
  }

  close(): void {
    this.#socket?.destroy();
  }
}
