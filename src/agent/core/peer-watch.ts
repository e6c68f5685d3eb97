/**
 * Fault detection for a node's peers and links, from the heartbeats between agents.
 *
 * - Link fault: the link has been silent for a while, although another link to the same peer works.
 * - Host fault: all links to the peer went silent without being closed, for longer than a busy agent may take to
 *   respond. A dead host cannot be distinguished from the loss of all its links.
 * - Agent fault: the peer closed its connections and has been gone for longer than a replacement takes.
 *
 * A component counts as repaired only after it has worked for a while, so flapping is one incident. A peer that was
 * never seen has no fault: its agent may not have started yet.
 */
import type { Fault, FaultComponent } from "../../replication/core/faults.ts";
import { type FaultEvent, SETTLE_MS } from "../../cluster/core/faults/fault-log.ts";

export type ObservedLink = {
  readonly name: string;
  readonly alive: boolean;
  /** The peer closed the connection, so its host was alive at that time. */
  readonly wasClosed: boolean;
};
export type ObservedPeer = { readonly peer: string; readonly links: readonly ObservedLink[] };

/** A link's state, and the time of its last change. */
type WatchedLink = {
  readonly name: string;
  readonly alive: boolean;
  readonly wasClosed: boolean;
  readonly sinceMs: number;
  readonly wasEverAlive: boolean;
};
type WatchedPeer = {
  readonly peer: string;
  readonly links: readonly WatchedLink[];
  readonly open: ReadonlySet<string>;
};
export type PeerWatch = readonly WatchedPeer[];

export type PeerEvent = { readonly peer: string; readonly event: FaultEvent };
export type PeerStep = { readonly watch: PeerWatch; readonly events: readonly PeerEvent[] };

/** Time for which all links must be down before the host counts as failed. */
const HOST_SILENT_MS = 2_000;
const LINK_DOWN_MS = 5_000;
const AGENT_DOWN_MS = 30_000;

/** Call about once a second. `node` is the observing node. */
export function stepPeers(
  watch: PeerWatch,
  seen: readonly ObservedPeer[],
  { node, nowMs }: { readonly node: string; readonly nowMs: number },
): PeerStep {
  const steps = seen.map((each) => {
    const before = watch.find(({ peer }) => peer === each.peer);
    const links = each.links.map((link) => watchLink(before, link, nowMs));
    return evaluate({ peer: each.peer, links, open: before?.open ?? new Set() }, { node, nowMs });
  });
  return { watch: steps.map((step) => step.after), events: steps.flatMap(({ events }) => events) };
}

function watchLink(before: WatchedPeer | undefined, link: ObservedLink, nowMs: number): WatchedLink {
  const known = before?.links.find(({ name }) => name === link.name);
  const isSame = known?.alive === link.alive;
  return {
    name: link.name,
    alive: link.alive,
    // Keep the value from when the link died: a rebooted host resets its old connections, which says nothing about the fault.
    wasClosed: isSame ? known.wasClosed : link.wasClosed,
    sinceMs: isSame ? known.sinceMs : nowMs,
    wasEverAlive: link.alive || known?.wasEverAlive === true,
  };
}

type Context = { readonly node: string; readonly nowMs: number };
type Verdict = {
  readonly fault: Fault & { readonly node: string };
  readonly outcome: "failed" | "repaired" | "unclear";
};

function evaluate(
  peer: WatchedPeer,
  context: Context,
): { readonly after: WatchedPeer; readonly events: readonly PeerEvent[] } {
  const open = new Set(peer.open);
  const events: PeerEvent[] = [];
  for (const { fault, outcome } of listVerdicts(peer, context)) {
    const { node, component, code } = fault;
    const key = `${node} ${component}`;
    if (outcome === "failed" && !open.has(key)) {
      open.add(key);
      events.push({ peer: peer.peer, event: { tag: "faulted", ...fault } });
    } else if (outcome === "repaired") {
      open.delete(key);
      // The repair is reported even if no fault is known to be open: an earlier agent may have reported it.
      events.push({ peer: peer.peer, event: { tag: "repaired", node, component, code } });
    }
  }
  return { after: { ...peer, open }, events };
}

function listVerdicts(peer: WatchedPeer, { node, nowMs }: Context): readonly Verdict[] {
  const ageOf = ({ sinceMs }: WatchedLink): number => nowMs - sinceMs;
  const isStable = peer.links.some((link) => link.alive && ageOf(link) >= SETTLE_MS);
  const isDown = peer.links.every(({ alive }) => !alive) && peer.links.some(({ wasEverAlive }) => wasEverAlive);
  const closedCleanly = peer.links.some(({ wasClosed }) => wasClosed);
  const isDownFor = (ms: number): boolean => isDown && peer.links.every((link) => ageOf(link) >= ms);
  const verdictOf = (hasFailed: boolean): Verdict["outcome"] =>
    hasFailed ? "failed" : isStable ? "repaired" : "unclear";
  return [
    { fault: hostFault(peer), outcome: verdictOf(!closedCleanly && isDownFor(HOST_SILENT_MS)) },
    { fault: agentFault(peer), outcome: verdictOf(closedCleanly && isDownFor(AGENT_DOWN_MS)) },
    ...peer.links.map((link): Verdict => {
      const hasOtherLiveLink = peer.links.some((each) => each !== link && each.alive && ageOf(each) >= LINK_DOWN_MS);
      const hasFailed = !link.alive && ageOf(link) >= LINK_DOWN_MS && hasOtherLiveLink;
      const hasRecovered = link.alive && ageOf(link) >= SETTLE_MS;
      return {
        fault: linkFault(peer, link, node),
        outcome: hasFailed ? "failed" : hasRecovered ? "repaired" : "unclear",
      };
    }),
  ];
}

function hostFault({ peer, links }: WatchedPeer): Verdict["fault"] {
  const where = links.length === 1 ? "on its only link" : `on all ${links.length} links at once`;
  return { node: peer, component: "host", code: "HostSilent", message: `${peer} fell silent ${where}` };
}

const agentFault = ({ peer }: WatchedPeer): Verdict["fault"] => ({
  node: peer,
  component: "agent",
  code: "AgentSilent",
  message: `the agent of ${peer} exited and has been down for ${AGENT_DOWN_MS / 1_000} s`,
});

function linkFault({ peer }: WatchedPeer, { name }: WatchedLink, node: string): Verdict["fault"] {
  const component: FaultComponent = `link/${name}`;
  return {
    node,
    component,
    code: "LinkDown",
    message: `no heartbeats arrive over ${name} from ${peer}, while another link works`,
  };
}
