import { type ProbeSample } from "../api/prober-protocol.ts";
import { Failure } from "../../lib/failure.ts";

type Code = NonNullable<ProbeSample["failure"]>["code"];

/** Why a request has failed. The message goes into status and notices: of the guest's words it has only a status or an error code. */
export class ProbeFailure extends Failure<{ readonly code: Code }> {
  constructor(code: Code, message: string) {
    super({ code }, message);
  }
}

/** The server says that it ends the connection for being idle. On a kept connection, that is no answer to the request. */
export class IdleFailure extends ProbeFailure {}

/** The guest's answer breaks the rules of `protocol`. */
export const notSpoken = (protocol: string): ProbeFailure =>
  new ProbeFailure("WrongAnswer", `the answer is not ${protocol}: correct the probe's port or its protocol`);

export const closedEarly = (): ProbeFailure =>
  new ProbeFailure("Closed", "the guest closed the connection before its answer was complete: see the service's log");

/** Translates what Node reports of a socket. */
export function parseSocketFailure(error: NodeJS.ErrnoException, port: number): ProbeFailure {
  const code = /^[A-Z0-9_/]{1,64}$/.exec(error.code ?? "")?.[0] ?? "unknown error";
  if (code === "ECONNREFUSED") {
    return new ProbeFailure("Refused", `nothing listens on port ${port}: start the service, or correct the port`);
  }
  if (code === "ECONNRESET" || code === "EPIPE") {
    return closedEarly();
  }
  if (code.startsWith("ERR_SSL") || code.startsWith("ERR_TLS") || code === "EPROTO") {
    const remedy = "the port must offer TLS 1.2 or 1.3 and need no client certificate; check serverName, too";
    return new ProbeFailure("WrongAnswer", `TLS fails (${code}): ${remedy}`);
  }
  const remedy = "see whether it runs, and whether spec.monitoring.network gives the prober a route to it";
  return new ProbeFailure("Unreachable", `the guest cannot be reached (${code}): ${remedy}`);
}
