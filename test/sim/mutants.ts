/**
 * Mutants, each with one rule broken on purpose. The simulator must detect every one, which shows that it checks that rule.
 */
import { decideQuorumRequest } from "../../src/replication/core/quorum-record.ts";
import { step } from "../../src/replication/core/side.ts";
import type { Effect, Side, SideEvent, Step } from "../../src/replication/core/side-state.ts";
import type { LinkName, NodeName } from "./network.ts";
import { PRODUCTION, type Rules, type World } from "./world.ts";

function withStep(broken: (side: Side, event: SideEvent) => Step): Rules {
  return { ...PRODUCTION, step: broken };
}

const openOutput: Effect = { tag: "openOutput" };

/** The outcome of a request as if the quorum had granted it. */
function pretendGranted(side: Side, event: SideEvent, change: "takeOver" | "runAlone"): SideEvent {
  const { ask, record } = side;
  const isUndecided = event.tag === "quorumAnswered" && ["unknown", "unreachable"].includes(event.outcome.tag);
  if (!isUndecided || ask?.request.change.tag !== change || ask.request.requestId !== event.requestId) {
    return event;
  }
  const decision = decideQuorumRequest(record ?? undefined, ask.request);
  return decision.tag === "granted" ? { ...event, outcome: decision } : event;
}

export const mutants: Readonly<Record<string, Rules>> = {
  "a stale standby may take over": {
    ...PRODUCTION,
    decide: (record, request) =>
      decideQuorumRequest(record === undefined ? record : { ...record, peerState: "InSync" }, request),
  },
  "the quorum does not check the version": {
    ...PRODUCTION,
    decide: (record, request) => decideQuorumRequest(record, { ...request, expectedVersion: record?.version ?? 0 }),
  },
  "no response counts as permission to take over": withStep((side, event) =>
    step(side, pretendGranted(side, event, "takeOver")),
  ),
  "no response counts as permission to run alone": withStep((side, event) =>
    step(side, pretendGranted(side, event, "runAlone")),
  ),
  "output leaves with the capture, not with the acknowledgement": withStep((side, event) => {
    const stepped = step(side, event);
    const release: Effect[] = event.tag === "captured" ? [{ tag: "releaseOutput", throughEpoch: event.epoch }] : [];
    return { ...stepped, effects: [...stepped.effects, ...release] };
  }),
  "an epoch is acknowledged before all of it is here": withStep((side, event) => {
    const { state } = side;
    const isNext = state.tag === "holding" && event.tag === "epochHeld";
    const stepped = step(side, event);
    const effects = stepped.effects.map((effect): Effect => {
      const isAck = isNext && effect.tag === "send" && effect.message.tag === "ack";
      return isAck ? { ...effect, message: { ...effect.message, epoch: effect.message.epoch + 1 } as never } : effect;
    });
    return { ...stepped, effects };
  }),
  "a lost standby that may be in sync is forgotten": withStep((side, event) => {
    const { state } = side;
    const isLost = event.tag === "linkDown" && "link" in state && state.link === event.link;
    return state.tag === "declaring" && isLost
      ? step({ ...side, state: { ...state, requested: false } }, event)
      : step(side, event);
  }),
  "a new engine believes a record that says Stale": withStep((side, event) => {
    const { state } = side;
    const stepped = step(side, event);
    const isStale =
      event.tag === "recordRead" && event.record?.owner === side.node && event.record.peerState === "Stale";
    if (state.tag !== "starting" || state.found !== "running" || !isStale) {
      return stepped;
    }
    return {
      side: { ...stepped.side, ask: null, timers: [], state: { role: "primary", tag: "alone", last: null } },
      effects: [{ tag: "resumeGuest" }, { tag: "openLinks", as: "dial" }, { tag: "openOutput" }],
    };
  }),
  "any state the standby holds will do for a delta": withStep((side, event) => {
    const { state } = side;
    const holds = event.tag === "received" && event.message.tag === "welcome" ? event.message.holds : null;
    return state.tag === "alone" && holds !== null
      ? step({ ...side, state: { ...state, last: { ...holds, mode: side.mode } } }, event)
      : step(side, event);
  }),
  "a standby keeps its claim while a new copy overwrites it": withStep((side, event) => {
    const stepped = step(side, event);
    const begins = event.tag === "received" && event.message.tag === "syncBegin";
    if (!begins || side.state.tag !== "holding" || stepped.side.state.tag !== "receiving") {
      return stepped;
    }
    const { session, link, term } = stepped.side.state;
    const state = {
      role: "standby",
      tag: "holding",
      session,
      link,
      term,
      epoch: side.state.epoch,
      expectsGuest: false,
    } as const;
    return { ...stepped, side: { ...stepped.side, state } };
  }),
  "a fenced engine leaves its guest and its output alone": withStep((side, event) => {
    const stepped = step(side, event);
    const isFenced = stepped.side.state.tag === "ended" && stepped.side.state.reason === "fenced";
    return isFenced && side.state.tag === "arbitrating"
      ? { side: { ...side, state: { role: "primary", tag: "alone", last: null } }, effects: [{ tag: "openOutput" }] }
      : stepped;
  }),
};

/** Mutants for a HighAvailability pair. */
export const highAvailabilityMutants: Readonly<Record<string, Rules>> = {
  "a write completes before the standby has it": withStep((side, event) => {
    const stepped = step(side, event);
    const release: Effect[] = event.tag === "captured" ? [{ tag: "releaseOutput", throughEpoch: event.epoch }] : [];
    return { ...stepped, effects: [...stepped.effects, ...release] };
  }),
  "output passes without a lease": withStep((side, event) => {
    const { effects, ...stepped } = step(side, event);
    return { ...stepped, effects: effects.map((effect) => (effect.tag === "leaseOutput" ? openOutput : effect)) };
  }),
  "a guest resumes before the quorum has responded": withStep((side, event) => {
    const stepped = step(side, event);
    const isLost = side.state.tag === "protected" && stepped.side.state.tag === "arbitrating";
    return isLost ? { ...stepped, effects: [...stepped.effects, { tag: "resumeGuest" }, openOutput] } : stepped;
  }),
  "a standby accepts guestDied from any session": withStep((side, event) => {
    if (event.tag !== "received" || event.message.tag !== "guestDied" || !("session" in side.state)) {
      return step(side, event);
    }
    return step(side, { ...event, message: { ...event.message, session: side.state.session } });
  }),
};

/**
 * Fault plans for mutants that only one combination of faults exposes; seeds vary the rest. Random plans also find
 * these, once in a few thousand seeds.
 */
export const plans: Readonly<Record<string, (world: World) => void>> = {
  "a new engine believes a record that says Stale": ({ quorum, faults }) => {
    quorum.slowMs = 2_000;
    faults.arm({ step: "declareInSync", when: "after", fault: "engineKilled", at: "here", delayMs: 5, skips: 0 });
  },
  "no response counts as permission to take over": (world) => {
    onceProtected(world, () => {
      cutFromQuorum(world, "a", "to");
      world.faults.arm({ step: "takeOver", when: "before", fault: "quorumCut", at: "here", delayMs: 0, skips: 0 });
      world.faults.apply("allLinksCut", "a");
    });
  },
  "a standby keeps its claim while a new copy overwrites it": (world) => {
    const { hosts, faults, random } = world;
    onceProtected(world, () => {
      const { engine } = hosts.a;
      const state = engine?.side.state;
      if (state === undefined || !("session" in state)) {
        return;
      }
      const { session } = state;
      // The primary cannot reach the quorum, so it syncs again over the other link while the record still says InSync.
      cutFromQuorum(world, "a", "to");
      const delayMs = 10 + random.below(80);
      faults.arm({ step: "beginSync", when: "after", fault: "powerLost", at: "here", delayMs, skips: 0 });
      engine?.enter(() => {
        engine.post({ tag: "sessionFailed", session });
      });
    });
  },
};

/** Fault plans for a HighAvailability pair. */
export const highAvailabilityPlans: typeof plans = {
  "a standby accepts guestDied from any session": (world) => {
    onceProtected(world, () => {
      const { engine } = world.hosts.a;
      const { state } = engine?.side ?? {};
      if (state !== undefined && "session" in state) {
        const { session } = state;
        engine?.enter(() => {
          engine.post({ tag: "sessionFailed", session });
        });
        killWhileSyncing(world);
      }
    });
  },
};

/** No epoch arrives after the first, whose sync is slow, and the primary loses power once it has requested the declaration. */
export function planLossAtDeclaration({ hosts, faults }: World): void {
  hosts.b.slowDiskMs = 150;
  faults.arm({ step: "commitEpoch", when: "after", fault: "allLinksCutOneWay", at: "there", delayMs: 0, skips: 0 });
  faults.arm({ step: "declareInSync", when: "after", fault: "powerLost", at: "here", delayMs: 5, skips: 0 });
}

/**
 * Kills QEMU while the standby is Stale. A cut link delays guestDied until the next engine is in sync over the other link.
 */
function killWhileSyncing(world: World): void {
  const state = world.hosts.a.engine?.side.state;
  if (state?.tag !== "syncing") {
    world.clock.after(1, () => {
      killWhileSyncing(world);
    });
    return;
  }
  const path = world.path(state.link as LinkName, "a");
  path.isCut = true;
  world.hosts.a.killGuest();
  onceProtected(world, () => {
    path.isCut = false;
  });
}

function cutFromQuorum({ hosts, clock }: World, node: NodeName, direction: "to" | "from"): void {
  hosts[node].quorumPath[direction] = false;
  clock.after(4_000, () => {
    hosts[node].quorumPath[direction] = true;
  });
}

function onceProtected(world: World, inject: () => void): void {
  world.clock.after(20, () => {
    if (world.isProtected()) {
      inject();
    } else {
      onceProtected(world, inject);
    }
  });
}
