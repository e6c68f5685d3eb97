/** An agent's report to the watchdog, built from the state of its guests and peers. */
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { WATCHDOG_REPORT_BYTES_MAX, type ReportedFault, type WatchdogReport } from "../../api/watchdog-report.ts";
import type { EngineReport } from "../../../replication/core/assignment.ts";
import type { FaultRecord } from "../../../cluster/core/faults/fault-log.ts";
import { rankHardwareFaults, toFaultRecord } from "../../../cluster/core/faults/hardware-faults.ts";
import { countReportBytes } from "./report-size.ts";
import type { CertificateExpiry } from "../../../lib/certificate-expiry.ts";

export type ReportedGuest = {
  readonly guest: string;
  /** The state of the guest's supervision; `ended` if the guest shut itself down. */
  readonly supervision: string;
  readonly report: EngineReport | null;
  readonly faults: readonly FaultRecord[];
};

export type NodeReportInput = {
  readonly guests: readonly ReportedGuest[];
  readonly peers: readonly { readonly peer: string; readonly alive: boolean }[];
  readonly isLeaving: boolean; // The agent is shutting down gracefully.
  /** The most severe first. A node without guests also reports them. */
  readonly hardwareFaults?: readonly HardwareFault[];
  /** Certificates that need renewal. */
  readonly certificates?: readonly CertificateExpiry[];
};

const NODE_NAME = /^[a-z0-9]/;
const FAULTS_MAX = 16;
const HARDWARE_FAULTS_MAX = 8;

/** Returns JSON of at most {@link WATCHDOG_REPORT_BYTES_MAX} bytes. */
export function encodeNodeReport(input: NodeReportInput): string {
  const report = buildNodeReport(input);
  const text = JSON.stringify(report);
  if (countReportBytes(text) <= WATCHDOG_REPORT_BYTES_MAX) {
    return text;
  }
  // If the report is too long, the number of guests matters more than their names.
  const budget = Math.floor(WATCHDOG_REPORT_BYTES_MAX / 8);
  const faults = report.faults.slice(0, 4).map((fault) => ({ ...fault, message: "", done: "", remedy: "" }));
  const lists = { runs: report.runs, runsAlone: report.runsAlone, standsBy: report.standsBy, ended: report.ended };
  const short = Object.fromEntries(Object.entries(lists).map(([name, guests]) => [name, truncate(guests, budget)]));
  return JSON.stringify({ ...report, ...short, faults, isCutOff: true });
}

function buildNodeReport({
  guests,
  peers,
  isLeaving,
  hardwareFaults = [],
  certificates = [],
}: NodeReportInput): WatchdogReport {
  const named = guests.filter(({ guest }) => NODE_NAME.test(guest));
  const listBy = (matches: (guest: ReportedGuest) => boolean): string[] =>
    named.filter(matches).map(({ guest }) => guest);
  const alive = new Set(peers.flatMap(({ peer, alive: isAlive }) => (isAlive ? [peer] : [])));
  const all = new Set(peers.map(({ peer }) => peer));
  return {
    runs: listBy((guest) => roleOf(guest) === "runs"),
    runsAlone: listBy((guest) => roleOf(guest) === "runsAlone"),
    standsBy: listBy((guest) => roleOf(guest) === "standsBy"),
    ended: listBy((guest) => roleOf(guest) === "ended"),
    isCutOff: false,
    peersHeard: [...alive],
    peersSilent: [...all].filter((peer) => !alive.has(peer)),
    isQuorumSilent: guests.some(({ report }) => findStatus(report, "QuorumReachable") === "False"),
    isLeaving,
    ...(certificates.length === 0 ? {} : { certificates: [...certificates] }),
    faults: [
      ...listOpenFaults(guests),
      ...rankHardwareFaults(hardwareFaults, HARDWARE_FAULTS_MAX).map(toReportedFault),
    ],
  };
}

type ReportedRole = "runs" | "runsAlone" | "standsBy" | "ended";

function roleOf({ supervision, report }: ReportedGuest): ReportedRole {
  if (supervision === "ended") {
    return "ended";
  }
  if (supervision === "released") {
    return "runsAlone";
  }
  const isProtected = findStatus(report, "InSync") === "True";
  return report?.role === "primary" ? (isProtected ? "runs" : "runsAlone") : "standsBy";
}

const findStatus = (report: EngineReport | null, type: string): string | undefined =>
  report?.conditions.find((condition) => condition.type === type)?.status;

/** Deduplicates faults, because an unreachable host causes the same fault for all of its guests. */
function listOpenFaults(guests: readonly ReportedGuest[]): ReportedFault[] {
  const open = guests.flatMap(({ faults }) => faults).filter(({ state }) => state === "OutOfService");
  const byKey = new Map(open.map((fault) => [`${fault.node} ${fault.component} ${fault.code}`, fault]));
  return [...byKey.values()].slice(0, FAULTS_MAX).map(({ node, component, code, firstAt, message, done, remedy }) => ({
    node,
    component,
    code,
    firstAt,
    message: message.slice(0, 256),
    done,
    remedy,
  }));
}

export function toReportedFault(fault: HardwareFault): ReportedFault {
  const { node, component, code, firstAt, message, done, remedy } = toFaultRecord(fault);
  return { node, component, code, firstAt, message: message.slice(0, 256), done, remedy };
}

function truncate(names: readonly string[], bytesMax: number): readonly string[] {
  let bytes = 0;
  return names.filter((name) => (bytes += name.length + 3) <= bytesMax);
}
