/**
 * Transitions (moves) of a {@link World}: fair moves, which shells, network and quorum eventually make, and a budget of
 * faults, user requests and guest output.
 *
 * The model has no time: any armed timer may fire before anything else happens.
 */
import { linkOf } from "../../src/replication/engine/guest/side-predicates.ts";
import { findRecordConflict } from "../../src/replication/core/generation.ts";
import type { StandbyPosition } from "../../src/replication/core/messages.ts";
import { startSide } from "../../src/replication/core/side.ts";
import type { QuorumRecord, QuorumRequest, QuorumOutcome } from "../../src/replication/core/quorum-record.ts";
import type { TimerName } from "../../src/replication/core/side-state.ts";
import { isTakeoverState } from "../../src/replication/core/standby.ts";
import { Violation } from "./search.ts";
import { Shell, type Rules } from "./shell.ts";
import {
  type Budget,
  type Call,
  type Content,
  copyWorld,
  type Engine,
  type Host,
  HOSTS,
  type HostIndex,
  type Item,
  type Link,
  NODES,
  other,
  withElement,
  type World,
} from "./world.ts";

export type Fault =
  | "linkLost"
  | "engineCrash"
  /** The agent of a standby is replaced. */
  | "engineReplaced"
  | "guestCrash"
  | "hostCrash"
  /** Both hosts lose power, and with it what they have not synced. */
  | "blackout"
  /** Both hosts die, and one comes back with empty volumes. */
  | "volumesLost"
  /** Both hosts die during a resync, and an override selects the standby. */
  | "forcedInResync"
  | "responseLost"
  | "requestLost"
  | "duplicate"
  /** A long timer fires prematurely, although nothing is broken. */
  | "earlyTimer"
  | "applyFailed"
  | "guestFailed"
  /** The QEMU of a new standby is another machine, which its load check shows. */
  | "otherMachine"
  /** A standby's QEMU cannot load the state, although it has passed its load check. */
  | "loadFails"
  | "shutDown"
  /** A node has a fault, so it yields to its peer. */
  | "impaired"
  /** The primary moves its session to another link. */
  | "linkPreferred"
  /** A hand-over is cancelled because it takes too long. */
  | "handOverCancelled"
  /** The record moves to the other quorum, which changes only its version (dual-quorum.ts). */
  | "moved";

/** An eager move commutes with all concurrent moves. */
export type Move = {
  readonly description: string;
  readonly isFair: boolean;
  readonly isEager?: boolean;
  readonly isAlternative?: boolean;
  readonly apply: (shell: Shell) => void;
};

/** In other states a release has no effect. The budget's last release is reserved for the exit from `alone`. */
const RELEASED_FROM: ReadonlySet<string> = new Set(["alone", "syncing", "declaring", "protected"]);

/** The budget's last fault is reserved for a blackout, where there is one. */
const BLACKOUT: ReadonlySet<Fault> = new Set(["blackout"]);

const LAYOUT = { qemuVersion: "", machine: "", ramBlocks: [], disks: [], devices: [] };

/** Lists the moves that are enabled in `world`. */
export function listMoves(world: World, allFaults: ReadonlySet<Fault>): Move[] {
  const faults = world.budget.faults === 1 && allFaults.has("blackout") ? BLACKOUT : allFaults;
  const moves: Move[] = [];
  if (world.budget.modes > 0) {
    budgeted(moves, "modes", "somebody changes the mode", (shell) => {
      shell.world.mode = world.mode === "FaultTolerant" ? "HighAvailability" : "FaultTolerant";
    });
  }
  for (const host of HOSTS) {
    addEngineMoves(moves, world, { host, faults });
    addLeaseMoves(moves, world, host);
    addGuestMoves(moves, world, host);
    if (world.budget.faults > 0) {
      addHostFaults(moves, world, { host, faults });
    }
  }
  for (const link of world.links) {
    addLinkMoves(moves, world, link, faults);
  }
  world.calls.forEach((_, index) => {
    addCallMoves(moves, world, index, faults);
  });
  const { record } = world;
  if (record !== null && world.budget.faults > 0 && faults.has("moved")) {
    fault(moves, "the record moves to the other quorum", (shell) => {
      const version = record.version + 1;
      storeRecord(shell.world, { ...record, version, lastRequestId: `move:${version}` });
    });
  }
  addStoreLossMoves(moves, world);
  addVolumeFaults(moves, world, faults);
  const eager = moves.find(({ isEager }) => isEager === true);
  // A QEMU that does not start is the one alternative to a move that is eager.
  return eager === undefined ? moves : [eager, ...moves.filter(({ isAlternative }) => isAlternative === true)];
}

/** The world after `move`. Throws a {@link Violation} where a rule is broken. */
export function applyMove(world: World, move: Move, rules: Rules): World {
  const next = copyWorld(world);
  move.apply(new Shell(next, rules));
  pruneStrays(next);
  return next;
}

function fair(moves: Move[], description: string, apply: (shell: Shell) => void): void {
  moves.push({ description, isFair: true, apply });
}

/** Partial-order reduction (see {@link Move}): only this move is explored, not its interleavings with the others. */
function eager(moves: Move[], description: string, apply: (shell: Shell) => void): void {
  moves.push({ description, isFair: true, isEager: true, apply });
}

function fault(moves: Move[], description: string, apply: (shell: Shell) => void): void {
  budgeted(moves, "faults", description, apply);
}

function budgeted(moves: Move[], from: keyof Budget, description: string, apply: (shell: Shell) => void): void {
  moves.push({
    description: from === "faults" ? `FAULT: ${description}` : description,
    isFair: false,
    apply: (shell) => {
      const { budget } = shell.world;
      shell.world.budget = { ...budget, [from]: budget[from] - 1 };
      apply(shell);
    },
  });
}

/** Removes duplicate strays, and those on an old version, which can only be refused without effect. */
function pruneStrays(world: World): void {
  const version = world.record?.version ?? 0;
  const retained = world.calls.filter((call, index) => {
    return (
      call.tag !== "stray" || (call.request.expectedVersion === version && !hasEarlier(world, index, call.request))
    );
  });
  if (retained.length < world.calls.length) {
    world.calls = retained;
  }
}

function hasEarlier({ calls }: World, index: number, { requestId }: QuorumRequest): boolean {
  return calls.slice(0, index).some((call) => call.tag === "stray" && call.request.requestId === requestId);
}

// Engines.

type HostFaults = { readonly host: HostIndex; readonly faults: ReadonlySet<Fault> };

function addEngineMoves(moves: Move[], world: World, { host, faults }: HostFaults): void {
  const { engine, isShutDown } = world.hosts[host];
  const node = NODES[host];
  if (engine === null) {
    if (!isShutDown) {
      eager(moves, `${node}: an engine starts, finds ${foundState(world, host)}`, (shell) => {
        startEngine(shell, host);
      });
    }
    return;
  }
  if (engine.isDeathUndetected) {
    fair(moves, `${node}: detects that QEMU died`, (shell) => {
      shell.setEngine(host, { isDeathUndetected: false });
      shell.post(host, { tag: "guestDied" });
    });
  }
  if (engine.starting !== null && !engine.isDeathUndetected) {
    eager(moves, `${node}: QEMU is ready as ${engine.starting}`, (shell) => {
      provideGuest(shell, host, engine.starting);
    });
  }
  if (engine.side.state.tag === "leaving") {
    eager(moves, `${node}: saves the position of its QEMU`, (shell) => {
      shell.exitWithPosition(host);
    });
  }
  if (engine.delayed !== undefined && world.hosts[host].guest?.mode === "incoming") {
    fair(moves, `${node}: syncs`, (shell) => shell.sync(host));
  }
  addLoadMoves(moves, world.hosts[host], host);
  if (engine.side.mode !== world.mode) {
    fair(moves, `${node}: learns that the mode is ${world.mode}`, (shell) => {
      shell.post(host, { tag: "modeAsked", mode: world.mode });
    });
  }
  addReplicationMoves(moves, world, host);
  addTimerMoves(moves, world, { host, faults });
  const mayRelease = world.budget.releases === 1 ? engine.side.state.tag === "alone" : world.budget.releases > 0;
  if (mayRelease && RELEASED_FROM.has(engine.side.state.tag)) {
    budgeted(moves, "releases", `${node}: release requested`, (shell) => {
      shell.post(host, { tag: "releaseAsked" });
    });
  }
  if (world.budget.switchovers > 0 && engine.side.state.tag === "protected") {
    budgeted(moves, "switchovers", `${node}: switchover requested`, (shell) => {
      shell.post(host, { tag: "switchoverAsked" });
    });
  }
}

function foundState(world: World, host: HostIndex): "none" | "incoming" | "running" {
  const { guest } = world.hosts[host];
  switch (guest?.mode) {
    case "incoming":
      return "incoming";
    case "running":
    case "loaded":
    case "paused":
      return "running";
    case "prelaunch":
    case undefined:
      return "none";
  }
}

function startEngine(shell: Shell, host: HostIndex): void {
  const { world } = shell;
  const node = NODES[host];
  const nonce = freshNonce(world, node);
  const side = startSide({
    guest: "g",
    node,
    peer: NODES[other(host)],
    createsRecord: host === 0,
    mode: world.mode,
    nonce,
  });
  const engine: Engine = {
    side,
    opens: null,
    replication: null,
    base: null,
    reception: null,
    starting: null,
    activating: false,
    loading: null,
    isDeathUndetected: false,
  };
  const found = foundState(world, host);
  shell.putEngine(host, engine);
  shell.post(host, {
    tag: "started",
    found,
    shape: found === "none" ? null : LAYOUT,
    generation: world.hosts[host].generation,
  });
  if (world.hosts[host].coldStart !== undefined) {
    shell.post(host, { tag: "coldStartAsked", request: world.hosts[host].coldStart });
  }
}

/** A nonce that nothing in the world references can be reused. */
function freshNonce(world: World, node: string): string {
  const usedNonces = new Set<string>();
  const markUsed = (text: string): void => {
    for (const word of text.split(/[.:]/)) {
      usedNonces.add(word);
    }
  };
  markUsed(world.record?.lastRequestId ?? "");
  for (const { engine, guest } of world.hosts) {
    markUsed(engine === null ? "" : `${engine.side.nonce}:${engine.side.ask?.request.requestId ?? ""}`);
    markUsed(engine !== null && "session" in engine.side.state ? engine.side.state.session : "");
    markUsed(interruptedSession(engine));
    markUsed(lastSession(engine));
    markUsed(
      `${engine?.replication?.session ?? ""}:${engine?.base?.session ?? ""}:${engine?.reception?.session ?? ""}`,
    );
    markUsed(guest?.holds?.session ?? "");
  }
  world.links
    .flatMap(({ queues }) => queues.flat())
    .forEach((item) => {
      markUsed("session" in item ? item.session : item.tag === "welcome" ? (item.holds?.session ?? "") : "");
    });
  for (const call of world.calls) {
    markUsed(call.tag === "read" ? "" : call.request.requestId);
  }
  let count = 1;
  while (usedNonces.has(`${node}${count}`)) {
    count += 1;
  }
  return `${node}${count}`;
}

const interruptedSession = (engine: Engine | null): string =>
  engine?.side.state.tag === "waiting" ? (engine.side.state.interrupted?.session ?? "") : "";

/** Returns an ended session that the side still references. */
function lastSession(engine: Engine | null): string {
  const state = engine?.side.state;
  if (state === undefined) {
    return "";
  }
  const known = "last" in state ? state.last : "holds" in state ? state.holds : null;
  return known?.session ?? "";
}

function provideGuest(shell: Shell, host: HostIndex, as: Engine["starting"]): void {
  const { world } = shell;
  const { guest: waiting, isCleanStop, content, durableSince } = world.hosts[host];
  if (content !== undefined) {
    shell.post(host, { tag: "volumesChecked", isUnbootable: as === "primary", isLost: content === "Empty" });
  }
  const stoppedTerm = isCleanStop === true ? 1 : undefined;
  if (waiting !== null) {
    shell.setEngine(host, { starting: null });
    shell.post(host, { tag: "guestReady", shape: LAYOUT, holds: toPosition(waiting.holds), stoppedTerm, durableSince });
    return;
  }
  shell.setEngine(host, { starting: null });
  const mode = as === "primary" ? "prelaunch" : "incoming";
  shell.setGuest(host, { mode, life: "", past: "", gate: "held", consumed: 0, holds: null });
  shell.post(host, { tag: "guestReady", shape: LAYOUT, holds: null, stoppedTerm, durableSince });
}

const toPosition = (holds: Content): StandbyPosition | null => holds && { session: holds.session, epoch: holds.epoch };

function activate(shell: Shell, host: HostIndex): void {
  shell.setEngine(host, { activating: false, loading: null, reception: null });
  shell.runHeldState(host);
}

function killQemu(shell: Shell, host: HostIndex): void {
  shell.setGuest(host, null);
  if (shell.world.hosts[host].engine !== null) {
    shell.setEngine(host, { isDeathUndetected: true });
  }
}

function addLoadMoves(moves: Move[], { engine, guest }: Host, host: HostIndex): void {
  const node = NODES[host];
  if (engine === null || guest === null) {
    return;
  }
  const { kind, session = "" } = engine.loading ?? {};
  if (guest.unloadable !== undefined && (kind === "load" || engine.activating)) {
    fair(moves, `${node}: QEMU cannot load the state, and exits`, (shell) => killQemu(shell, host));
  } else if (engine.activating) {
    fair(moves, `${node}: activated`, (shell) => {
      activate(shell, host);
      shell.post(host, { tag: "activated" });
    });
  } else if (kind === "load") {
    fair(moves, `${node}: QEMU has loaded the state`, (shell) => {
      shell.setEngine(host, { loading: null });
      shell.changeGuest(host, { mode: "loaded" });
      shell.post(host, { tag: "stateLoaded", session });
    });
  } else if (kind === "check") {
    const problem = guest.unloadable === "detected" ? "unloadable" : null;
    // The check only delays a message, which the link can do as well.
    eager(moves, `${node}: the load check ${problem === null ? "passes" : "fails"}`, (shell) => {
      shell.setEngine(host, { loading: null });
      shell.post(host, { tag: "loadChecked", session, problem });
    });
  }
  if (engine.side.loadProblem !== undefined) {
    fair(moves, `${node}: the refused QEMU is replaced`, (shell) => {
      shell.setGuest(host, null);
      shell.post(host, { tag: "guestDied" });
    });
  }
}

function addReplicationMoves(moves: Move[], world: World, host: HostIndex): void {
  const { engine, guest } = world.hosts[host];
  const replication = engine?.replication ?? null;
  if (replication === null || guest === null) {
    return;
  }
  const node = NODES[host];
  if (replication.phase === "copying") {
    eager(moves, `${node}: copied`, (shell) => {
      shell.setReplication(host, { phase: "copied" });
      shell.post(host, { tag: "copied", session: replication.session });
    });
  }
  if (replication.phase !== "epochs" || replication.stopped) {
    return;
  }
  if (replication.copiesMemory) {
    fair(moves, `${node}: memory copied`, (shell) => {
      shell.setReplication(host, { copiesMemory: false });
      if (guest.past.length > replication.capturedLength) {
        captureEpoch(shell, host);
      }
      shell.post(host, { tag: "copied", session: replication.session });
    });
  }
  const capture = (shell: Shell): void => {
    captureEpoch(shell, host);
  };
  const { next, first, mode, capturedLength } = replication;
  if (mode === "HighAvailability") {
    // An epoch ends as soon as the guest has written; its order relative to other moves is unobservable.
    if (next === first || guest.past.length > capturedLength) {
      fair(moves, `${node}: ends epoch ${next}`, capture);
    }
    return;
  }
  const { isFinalRequested } = replication;
  const description = `${node}: captures epoch ${next}${isFinalRequested ? ", the last" : ""}`;
  if (next === first || isFinalRequested) {
    fair(moves, description, capture);
  } else if (world.budget.epochs > 0 && replication.marks.length < 2) {
    budgeted(moves, "epochs", description, capture);
  }
}

function captureEpoch(shell: Shell, host: HostIndex): void {
  const { engine, guest } = shell.world.hosts[host];
  const replication = engine?.replication ?? null;
  if (replication === null || guest === null) {
    return;
  }
  const { session, link, next: epoch, mode } = replication;
  const { past } = guest;
  const final = replication.isFinalRequested && mode === "FaultTolerant";
  shell.changeGuest(host, {
    gate: guest.gate === "open" && mode === "FaultTolerant" ? "held" : guest.gate,
    mode: final ? "paused" : guest.mode,
  });
  const marks = [...replication.marks, { epoch, length: past.length }];
  shell.setReplication(host, { next: epoch + 1, marks, stopped: final, capturedLength: past.length });
  shell.push(host, link, { tag: "epochFrames", session, epoch, past });
  shell.post(host, { tag: "captured", session, epoch, final });
}

function addTimerMoves(moves: Move[], world: World, { host, faults }: HostFaults): void {
  const { engine } = world.hosts[host];
  for (const timer of engine?.side.timers ?? []) {
    const apply = (shell: Shell): void => {
      shell.post(host, { tag: "timerFired", timer });
    };
    if (isTooEarly(world, host, timer)) {
      if (world.budget.faults > 0 && faults.has("earlyTimer")) {
        fault(moves, `${NODES[host]}: ${timer} fires prematurely`, apply);
      }
    } else {
      fair(moves, `${NODES[host]}: ${timer} fires`, apply);
    }
  }
}

/** Timers that are so long that they fire only when something else is broken. */
function isTooEarly(world: World, host: HostIndex, timer: TimerName): boolean {
  // A lease expires before the other side's timeout.
  if (timer === "ackOverdue" || timer === "loadOverdue" || world.hosts[other(host)].guest?.gate === "leased") {
    return true;
  }
  if (timer === "bootGrace") {
    return world.hosts[other(host)].guest?.mode === "running" || world.hosts[other(host)].guest?.mode === "paused";
  }
  // An owner without its guest waits as long as the standby can still be granted a takeover.
  const state = world.hosts[other(host)].engine?.side.state.tag;
  const mayTakeOver = world.record?.peerState === "InSync" || state === "activating";
  return timer === "coldGrace" && mayTakeOver && (state === "holding" || state === "asking" || state === "activating");
}

// Guests.

function addGuestMoves(moves: Move[], world: World, host: HostIndex): void {
  const { guest } = world.hosts[host];
  const replication = world.hosts[host].engine?.replication ?? null;
  // In HighAvailability, output reports a write, which completes with its acknowledgement, and never without an engine.
  // With durable commits it completes at once, and only the gate holds the output.
  const isAwaited =
    replication?.mode === "HighAvailability" && replication.phase === "epochs" && world.durableCommits !== true;
  if (guest?.mode === "running" && world.budget.outputs > 0) {
    budgeted(moves, "outputs", `${NODES[host]}: the guest sends (${guest.gate})`, (shell) => {
      const past = guest.past + guest.life;
      shell.changeGuest(host, { past });
      if (guest.gate === "open" && !isAwaited) {
        shell.release(host, past.length, "gate");
      } else if (guest.gate === "closed") {
        shell.changeGuest(host, { consumed: past.length });
      }
    });
  }
}

/** Every heartbeat that comes back renews a lease. */
function addLeaseMoves(moves: Move[], world: World, host: HostIndex): void {
  const { engine, guest } = world.hosts[host];
  const peer = world.hosts[other(host)].engine;
  const hasContact =
    engine !== null &&
    peer !== null &&
    !isTakeoverState(peer.side.state.tag) &&
    world.links.some(({ up, closing }) => up[0] && up[1] && !closing[0] && !closing[1]);
  if (guest?.gate === "leased" && !hasContact) {
    fair(moves, `${NODES[host]}: the lease expires`, (shell) => {
      shell.changeGuest(host, { gate: "lapsed" });
    });
  }
  if (guest?.gate === "lapsed" && hasContact) {
    fair(moves, `${NODES[host]}: the lease is renewed`, (shell) => {
      shell.changeGuest(host, { gate: "leased", acknowledged: undefined });
      shell.release(host, guest.acknowledged ?? 0, "acknowledged");
    });
  }
}

function addHostFaults(moves: Move[], world: World, { host, faults }: HostFaults): void {
  const { engine, guest } = world.hosts[host];
  const node = NODES[host];
  if (engine !== null && faults.has("engineCrash")) {
    fault(moves, `${node}: the engine dies`, (shell) => {
      shell.dropEngine(host);
    });
    if (engine.activating && guest !== null) {
      fault(moves, `${node}: the engine dies, the guest already runs`, (shell) => {
        activate(shell, host);
        shell.dropEngine(host);
      });
    }
  }
  if (guest !== null && faults.has("guestCrash")) {
    fault(moves, `${node}: QEMU dies`, (shell) => {
      killQemu(shell, host);
    });
  }
  if (guest?.mode === "incoming" && guest.unloadable === undefined) {
    const isNew = engine?.side.state.tag === "waiting" && guest.holds === null;
    if (faults.has("otherMachine") && isNew) {
      fault(moves, `${node}: QEMU is another machine`, (shell) => shell.changeGuest(host, { unloadable: "detected" }));
    }
    if (faults.has("loadFails")) {
      fault(moves, `${node}: QEMU will not load`, (shell) => shell.changeGuest(host, { unloadable: "undetected" }));
    }
  }
  if (engine !== null && guest !== null && faults.has("hostCrash")) {
    fault(moves, `${node}: the host dies`, (shell) => {
      shell.dropEngine(host);
      shell.setGuest(host, null);
    });
  }
  if (engine !== null) {
    addEngineFaults(moves, engine, { host, faults, runs: guest?.mode === "running" });
  }
}

function addVolumeFaults(moves: Move[], { hosts, record, budget }: World, faults: ReadonlySet<Fault>): void {
  const losePower = (shell: Shell): void => {
    for (const host of HOSTS) {
      shell.dropEngine(host);
      shell.setGuest(host, null);
    }
  };
  if (budget.faults > 0 && faults.has("blackout")) {
    // No fault follows, because the starts after a clean stop cover those.
    fault(moves, "both hosts lose power", (shell) => {
      losePower(shell);
      shell.world.budget = { ...shell.world.budget, faults: 0 };
    });
  }
  for (const host of budget.faults > 0 ? HOSTS : []) {
    const node = NODES[host];
    if (faults.has("volumesLost") && hosts[host].generation !== undefined) {
      fault(moves, `both hosts die, and ${node} loses its volumes`, (shell) => {
        losePower(shell);
        shell.setContent(host, "Empty");
      });
    }
    if (faults.has("forcedInResync") && hosts[host].content === "Inconsistent" && record?.peer === node) {
      fault(moves, `both hosts die, and an override selects ${node}`, (shell) => {
        const [term, version] = [record.term + 1, record.version + 1];
        const override = { who: "admin", why: "the primary is down", at: "now", term };
        const roles = { owner: node, peer: record.owner, peerState: "Stale" } as const;
        losePower(shell);
        storeRecord(shell.world, { ...record, ...roles, term, version, override, lastRequestId: `force:${version}` });
      });
    }
  }
}

function addEngineFaults(
  moves: Move[],
  { side, starting, activating }: Engine,
  { host, faults, runs }: { readonly host: HostIndex; readonly faults: ReadonlySet<Fault>; readonly runs: boolean },
): void {
  const node = NODES[host];
  if (faults.has("impaired") && !side.isImpaired && !activating) {
    fault(moves, `${node}: is impaired`, (shell) => {
      shell.post(host, { tag: "healthChanged", isImpaired: true });
    });
  }
  if (faults.has("linkPreferred") && side.state.tag === "protected") {
    for (const link of side.links.filter((each) => each !== linkOf(side))) {
      fault(moves, `${node}: prefers link ${link}`, (shell) => {
        shell.post(host, { tag: "linkPreferred", link });
      });
    }
  }
  if (faults.has("handOverCancelled") && side.state.tag === "handingOver") {
    fault(moves, `${node}: the hand-over is cancelled`, (shell) => {
      shell.post(host, { tag: "stayAsked" });
    });
  }
  if (faults.has("engineReplaced") && "role" in side.state && side.state.role === "standby") {
    fault(moves, `${node}: the standby's engine is asked to stop`, (shell) => {
      shell.post(host, { tag: "stopAsked" });
    });
  }
  if (faults.has("applyFailed") && (side.state.tag === "receiving" || side.state.tag === "holding")) {
    const { session } = side.state;
    fault(moves, `${node}: cannot apply`, (shell) => {
      shell.post(host, { tag: "applyFailed", session, reason: "disk full" });
    });
  }
  if (faults.has("guestFailed") && starting !== null) {
    const failing: Move[] = [];
    fault(failing, `${node}: QEMU does not start`, (shell) => {
      shell.setEngine(host, { starting: null });
      shell.post(host, { tag: "guestFailed" });
    });
    moves.push(...failing.map((move) => ({ ...move, isAlternative: true })));
  }
  if (faults.has("guestFailed") && activating) {
    fault(moves, `${node}: activation fails`, (shell) => {
      shell.setEngine(host, { activating: false });
      shell.post(host, { tag: "activateFailed" });
    });
  }
  if (faults.has("shutDown") && runs) {
    fault(moves, `${node}: the guest shuts itself down`, (shell) => {
      shell.post(host, { tag: "guestShutDown" });
    });
  }
}

// Links.

function addLinkMoves(moves: Move[], world: World, link: Link, faults: ReadonlySet<Fault>): void {
  const [first, second] = [world.hosts[0].engine, world.hosts[1].engine];
  const dialer = first?.opens === "dial" ? 0 : second?.opens === "dial" ? 1 : null;
  if (dialer !== null && world.hosts[other(dialer)].engine?.opens === "listen" && !link.up[dialer]) {
    fair(moves, `link ${link.name} connects`, (shell) => {
      connect(shell, link.name, dialer);
    });
  }
  for (const host of HOSTS) {
    addEndMoves(moves, link, host);
    if (link.up[host] && link.up[other(host)] && world.budget.faults > 0 && faults.has("linkLost")) {
      fault(moves, `link ${link.name} is cut, ${NODES[host]} notices first`, (shell) => {
        detectLinkDown(shell, link.name, host);
      });
    }
  }
}

function addEndMoves(moves: Move[], link: Link, host: HostIndex): void {
  if (!link.up[host]) {
    return;
  }
  const [item] = link.queues[host];
  if (item !== undefined) {
    const add = item.tag === "inSync" ? eager : fair;
    add(moves, `${NODES[host]}: receives ${formatItem(item)} on ${link.name}`, (shell) => {
      deliver(shell, link, host);
    });
  }
  const isEnding = link.closing[host] || link.closing[other(host)] || !link.up[other(host)];
  if (isEnding) {
    fair(moves, `${NODES[host]}: link ${link.name} is down`, (shell) => {
      detectLinkDown(shell, link.name, host);
    });
  }
}

function connect(shell: Shell, name: string, dialer: HostIndex): void {
  const listener = other(dialer);
  if (shell.world.links.some((link) => link.name === name && link.up[listener])) {
    detectLinkDown(shell, name, listener);
  }
  if (shell.world.hosts[listener].engine?.opens !== "listen") {
    return;
  }
  shell.setLink(name, { up: [true, true], closing: [false, false], queues: [[], []] });
  shell.post(listener, { tag: "linkUp", link: name });
  if (shell.world.hosts[dialer].engine !== null) {
    shell.post(dialer, { tag: "linkUp", link: name });
  }
}

function detectLinkDown(shell: Shell, name: string, host: HostIndex): void {
  // The model has no time, so the two causes are one move. Host probes are the first to close a link, even a sound one.
  const isInUse = shell.world.links.find((link) => link.name === name)?.up.every(Boolean) === true;
  shell.dropEnd(name, host);
  shell.post(host, { tag: "linkDown", link: name, by: isInUse ? "unreachable" : "silent" });
}

function deliver(shell: Shell, { name, queues }: Link, host: HostIndex): void {
  const [item, ...rest] = queues[host];
  if (item === undefined) {
    return;
  }
  shell.setLink(name, { queues: withElement(queues, host, rest) });
  if (item.tag === "epochFrames") {
    receiveEpoch(shell, { host, link: name, item });
  } else {
    shell.post(host, { tag: "received", link: name, message: item });
  }
}

/** Frames carry no session: they belong to the one that began on this link. */
function receiveEpoch(
  shell: Shell,
  {
    host,
    link,
    item,
  }: { readonly host: HostIndex; readonly link: string; readonly item: Extract<Item, { tag: "epochFrames" }> },
): void {
  const { engine, guest } = shell.world.hosts[host];
  const reception = engine?.reception ?? null;
  if (engine === null || linkOf(engine.side) !== link || reception === null || guest === null) {
    return;
  }
  if (reception.session !== item.session) {
    throw new Violation(`${NODES[host]} takes frames of ${item.session} for ${reception.session}`);
  }
  const { session, epoch, past } = item;
  if (guest.holds?.session === session && guest.holds.epoch + 1 !== epoch) {
    throw new Violation(`${NODES[host]} receives epoch ${epoch} after ${guest.holds.epoch}`);
  }
  shell.setEngine(host, { reception: { session, staged: { session, epoch, past } } });
  shell.post(host, { tag: "epochHeld", session, epoch });
}

function formatItem(item: Item): string {
  switch (item.tag) {
    case "epochFrames":
      return `all of epoch ${item.epoch} ("${item.past}")`;
    case "ack":
      return `ack ${item.epoch}`;
    case "refuse":
      return `refuse ${item.code}`;
    case "hello":
      return `hello of term ${item.term}`;
    case "welcome":
      return `welcome, holds ${item.holds === null ? "nothing" : `epoch ${item.holds.epoch} of ${item.holds.session}`}`;
    case "syncBegin":
      return `syncBegin ${item.session} (${item.ram.tag})`;
    default:
      return item.tag;
  }
}

// The quorum.

function addStoreLossMoves(moves: Move[], { storeLoss, calls, hosts, record }: World): void {
  // The service is stopped for this, so no request is in flight.
  if (storeLoss?.hasHappened === false && calls.length === 0 && record !== storeLoss.replacement) {
    const apply = (shell: Shell): void => {
      shell.world.record = storeLoss.replacement;
      shell.world.storeLoss = { ...storeLoss, hasHappened: true };
    };
    const description = `FAULT: the quorum's store is replaced (${formatRecord(storeLoss.replacement)})`;
    const withPowerLoss = (shell: Shell): void => {
      for (const host of HOSTS) {
        shell.dropEngine(host);
        shell.setGuest(host, null);
      }
      apply(shell);
    };
    moves.push(
      { description, isFair: false, apply },
      { description: `${description}, and both hosts die`, isFair: false, apply: withPowerLoss },
    );
  }
  for (const host of storeLoss?.hasHappened === true ? HOSTS : []) {
    if (["alone", "protected"].includes(hosts[host].engine?.side.state.tag ?? "")) {
      fair(moves, `${NODES[host]}: polls ${formatRecord(record)}`, (shell) => {
        shell.post(host, { tag: "recordRead", record });
      });
    }
  }
}

function addCallMoves(moves: Move[], world: World, index: number, faults: ReadonlySet<Fault>): void {
  const call = world.calls[index];
  if (call === undefined) {
    return;
  }
  switch (call.tag) {
    case "read":
      return addReadMoves(moves, world, { call, index, faults });
    case "ask":
      return addRequestMoves(moves, world, { call, index, faults });
    case "stray":
      moves.push({
        description: `quorum: applies a stray ${formatRequest(call.request)}`,
        isFair: false,
        apply: (shell) => {
          decide(shell, call.request);
          setCall(shell, index, null);
        },
      });
      return;
  }
}

type CallOf<Tag extends Call["tag"]> = {
  readonly call: Extract<Call, { readonly tag: Tag }>;
  readonly index: number;
  readonly faults: ReadonlySet<Fault>;
};

function addReadMoves(moves: Move[], world: World, { call, index, faults }: CallOf<"read">): void {
  const { host, records, twice } = call;
  // An engine repeats a read that its own generation has overtaken.
  const isDelivered = (record: QuorumRecord | null): boolean =>
    record === world.record || findRecordConflict(world.hosts[host].generation, record, NODES[host]) === undefined;
  for (const record of records.filter(isDelivered)) {
    fair(moves, `${NODES[host]}: reads ${formatRecord(record)}`, (shell) => {
      setCall(shell, index, twice ? { ...call, twice: false } : null);
      shell.post(host, { tag: "recordRead", record });
    });
  }
  if (world.budget.faults > 0 && faults.has("requestLost")) {
    fault(moves, `${NODES[host]}: cannot read the record`, (shell) => {
      setCall(shell, index, null);
      shell.post(host, { tag: "recordUnread" });
    });
  }
}

function addRequestMoves(moves: Move[], world: World, { call, index, faults }: CallOf<"ask">): void {
  const { host, request, decision } = call;
  const requestText = formatRequest(request);
  if (decision === null) {
    fair(moves, `quorum: decides ${requestText}`, (shell) => {
      setCall(shell, index, { ...call, decision: decide(shell, request) });
    });
  } else {
    fair(moves, `${NODES[host]}: learns that ${requestText} is ${decision.tag}`, (shell) => {
      respond(shell, { call, index, faults }, decision);
    });
  }
  if (world.budget.faults === 0) {
    return;
  }
  if (faults.has("responseLost")) {
    fault(moves, `${NODES[host]}: no response to ${requestText}`, (shell) => {
      respond(shell, { call, index, faults }, { tag: "unknown" });
      if (decision === null) {
        shell.world.calls = [...shell.world.calls, { tag: "stray", request }];
      }
    });
  }
  if (faults.has("requestLost") && decision === null) {
    fault(moves, `${NODES[host]}: cannot reach the quorum for ${requestText}`, (shell) => {
      respond(shell, { call, index, faults }, { tag: "unreachable" });
    });
  }
  if (faults.has("duplicate") && decision === null) {
    fault(moves, `the network repeats ${requestText}`, (shell) => {
      shell.world.calls = [...shell.world.calls, { tag: "stray", request }];
    });
  }
}

function respond(shell: Shell, { call, index }: CallOf<"ask">, outcome: QuorumOutcome): void {
  setCall(shell, index, null);
  shell.post(call.host, { tag: "quorumAnswered", requestId: call.request.requestId, outcome });
}

function setCall(shell: Shell, index: number, call: Call | null): void {
  const { calls } = shell.world;
  shell.world.calls = calls.flatMap((old, position) => (position !== index ? [old] : call === null ? [] : [call]));
}

function storeRecord(world: World, record: QuorumRecord): void {
  world.record = record;
  world.calls = world.calls.map((call) =>
    call.tag === "read" ? { ...call, records: [...call.records, record] } : call,
  );
}

function decide(shell: Shell, request: QuorumRequest): ReturnType<Rules["decide"]> {
  const decision = shell.decide(shell.world.record ?? undefined, request);
  if (decision.tag === "granted") {
    const term = shell.world.record?.term ?? 0;
    if (decision.record.term < term) {
      throw new Violation(`the term goes back from ${term} to ${decision.record.term}`);
    }
    if (decision.changed) {
      storeRecord(shell.world, decision.record);
    }
  }
  return decision;
}

function formatRequest({ by, change, expectedVersion }: QuorumRequest): string {
  return `${change.tag} of ${by} on version ${expectedVersion}`;
}

function formatRecord(record: QuorumRecord | null): string {
  return record === null
    ? "none"
    : `version ${record.version}, term ${record.term}, owner ${record.owner}, ${record.peerState}`;
}
