/** An agent's report to the watchdog, built from the state of its guests and peers. */
import { type HardwareFault } from "../../../api/hardware-fault.ts";
import { NEWS_BYTES_MAX, type ToldFault, type WatchdogReport } from "../../api/watchdog-report.ts";
import { type EngineReport } from "../../../replication/core/assignment.ts";
import { type FaultRecord } from "../../../cluster/core/faults/fault-log.ts";
import { rankHardwareFaults, toFaultRecord } from "../../../cluster/core/faults/hardware-faults.ts";
import { countNewsBytes } from "./report-size.ts";
import { type CertificateExpiry } from "../../../lib/certificate-expiry.ts";

export type TellingGuest = {
  readonly guest: string;
  /** The state of the guest's supervision; `ended` if the guest shut itself down. */
  readonly supervision: string;
  readonly report: EngineReport | null;
  readonly faults: readonly FaultRecord[];
};

export type NodeFacts = {
  readonly guests: readonly TellingGuest[];
  readonly peers: readonly { readonly peer: string; readonly alive: boolean }[];
  readonly isLeaving: boolean;
  /** The most severe first. A node without guests also reports them. */
  readonly hardwareFaults?: readonly HardwareFault[];
  /** Certificates that need renewal. */
  readonly certificates?: readonly CertificateExpiry[];
};

const NODE_NAME = /^[a-z0-9]/;
const FAULTS_TOLD_MAX = 16;
const HARDWARE_TOLD_MAX = 8;

/** Returns JSON of at most {@link NEWS_BYTES_MAX} bytes. */
export function encodeNodeNews(facts: NodeFacts): string {
  const news = buildNodeNews(facts);
  const text = JSON.stringify(news);
  if (countNewsBytes(text) <= NEWS_BYTES_MAX) {
    return text;
  }
  // If the report is too long, the number of guests matters more than their names.
  const budget = Math.floor(NEWS_BYTES_MAX / 8);
  const faults = news.faults.slice(0, 4).map((fault) => ({ ...fault, message: "", done: "", remedy: "" }));
  const lists = { runs: news.runs, runsAlone: news.runsAlone, standsBy: news.standsBy, ended: news.ended };
  const short = Object.fromEntries(Object.entries(lists).map(([name, guests]) => [name, cutOff(guests, budget)]));
  return JSON.stringify({ ...news, ...short, faults, isCutOff: true });
}

function buildNodeNews({
  guests,
  peers,
  isLeaving,
  hardwareFaults = [],
  certificates = [],
}: NodeFacts): WatchdogReport {
  const named = guests.filter(({ guest }) => NODE_NAME.test(guest));
  const listBy = (isMeant: (guest: TellingGuest) => boolean): string[] =>
    named.filter(isMeant).map(({ guest }) => guest);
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
      ...rankHardwareFaults(hardwareFaults, HARDWARE_TOLD_MAX).map(tellHardwareFault),
    ],
  };
}

type ToldRole = "runs" | "runsAlone" | "standsBy" | "ended";

function roleOf({ supervision, report }: TellingGuest): ToldRole {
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
function listOpenFaults(guests: readonly TellingGuest[]): ToldFault[] {
  const open = guests.flatMap(({ faults }) => faults).filter(({ state }) => state === "OutOfService");
  const byKey = new Map(open.map((fault) => [`${fault.node} ${fault.component} ${fault.code}`, fault]));
  return [...byKey.values()]
    .slice(0, FAULTS_TOLD_MAX)
    .map(({ node, component, code, firstAt, message, done, remedy }) => ({
      node,
      component,
      code,
      firstAt,
      message: message.slice(0, 256),
      done,
      remedy,
    }));
}

export function tellHardwareFault(fault: HardwareFault): ToldFault {
  const { node, component, code, firstAt, message, done, remedy } = toFaultRecord(fault);
  return { node, component, code, firstAt, message: message.slice(0, 256), done, remedy };
}

function cutOff(names: readonly string[], bytesMax: number): readonly string[] {
  let bytes = 0;
  return names.filter((name) => (bytes += name.length + 3) <= bytesMax);
}
