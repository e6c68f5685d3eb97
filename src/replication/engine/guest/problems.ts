/** User-facing problems of a guest, by component. Each is removed when the failed operation succeeds. */
import type { Message } from "../../core/messages.ts";
import { encodePeerUri } from "../../../platform/net/peer-identity.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { findExpiryCondition } from "../../../lib/certificate-expiry.ts";

export class Problems extends Map<string, string> {
  readonly #log: Log;

  constructor(log: Log) {
    super();
    this.#log = log;
  }

  /** Shows a refusal on the side that sends it, too, and clears it when the two sides begin a session. */
  recordSent(message: Message): void {
    if (message.tag === "refuse") {
      this.recordRefusal(message.code, message.message);
    } else if (message.tag === "welcome" || message.tag === "syncBegin") {
      this.delete("refusal");
      this.delete("generation");
      this.delete("retired");
    }
  }

  /**
   * Shows a standby's replication error on the primary, because the standby restarts and users read the primary's status.
   */
  recordReceived(message: Message): void {
    if (message.tag === "stale") {
      this.set("standby", message.reason);
      this.#log.warn({ reason: message.reason }, "the standby cannot follow");
    }
  }

  recordRefusal(code: string, message: string): void {
    if (code === "Diverged" || code === "PrimaryOutdated") {
      this.set("generation", message);
    } else if (code === "Retired") {
      this.set("retired", message);
    }
    if (this.get("refusal") !== message) {
      this.set("refusal", message);
      this.#log.warn({ code }, message);
    }
  }

  /** For a problem that does not end the protection. It is logged once. */
  recordWarning(component: "clock" | "output", problem: string | undefined): void {
    if (problem === undefined) {
      this.delete(component);
    } else if (this.get(component) !== problem) {
      this.set(component, problem);
      this.#log.warn({}, problem);
    }
  }

  /** Checks this node's own certificate: every peer refuses a wrong one, but cannot tell which side is at fault. */
  checkOwnCertificate(credentials: TlsCredentials, node: string): void {
    const nowMs = Date.now();
    const expiry = findExpiryCondition(credentials.expiries, nowMs)?.message;
    if (expiry === undefined) {
      this.delete("expiry");
    } else {
      this.set("expiry", expiry);
    }
    const problem =
      findCertificateProblem(credentials, node) ?? (credentials.expiresAtMs <= nowMs ? expiry : undefined);
    if (problem === undefined) {
      this.delete("certificate");
    } else if (this.get("certificate") !== problem) {
      this.set("certificate", problem);
      this.#log.error({}, problem);
    }
  }
}

function findCertificateProblem(
  { identity, files, isIssuedByTrustedCa }: TlsCredentials,
  node: string,
): string | undefined {
  const { certPath, caPath } = files;
  if (!isIssuedByTrustedCa) {
    return `${certPath} was not issued by the CA of ${caPath}: issue one for node ${node} from that CA`;
  }
  return identity.service === "node" && identity.name === node
    ? undefined
    : `${certPath} was issued for ${encodePeerUri(identity)}: issue one for node ${node}`;
}
