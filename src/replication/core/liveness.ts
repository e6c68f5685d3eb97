/**
 * Heartbeat failure detector and round-trip estimate for the replication links.
 *
 * Each side sends a heartbeat on each link every `heartbeatMs`. It echoes the last sequence number received on that
 * link, and reports how long ago that arrived. The round trip is the time from sending a number to receiving its echo,
 * minus that wait. A busy process responds late, so the lowest recent sample is used. Any frame proves liveness. When a
 * link is silent beyond the limit, the shell closes it and sends `linkDown` with "silent" to the state machine. Pure:
 * the shell supplies the time.
 */
export type LinkLiveness = {
  readonly lastSeenAtMs: number;
  readonly receivedSequence: number;
  /** When that sequence number arrived. */
  readonly sequenceAtMs: number;
  readonly sentSequence: number;
  readonly sentAtMs: number;
  /** When each of the last few sequence numbers was sent, newest last. */
  readonly sent: readonly { readonly sequence: number; readonly atMs: number }[];
  /** The last round trips, newest last. */
  readonly rttSamplesMs: readonly number[];
  /**
   * The lowest of `rttSamplesMs`; null before the first round trip, and with a peer that does not report how long it waited.
   */
  readonly rttMs: number | null;
};

export type Liveness = Readonly<Record<string, LinkLiveness>>;

export type LivenessAction =
  | {
      readonly tag: "sendHeartbeat";
      readonly link: string;
      readonly sequence: number;
      readonly echo: number;
      readonly waitedUs: number;
    }
  | { readonly tag: "timedOut"; readonly link: string };

const SENT_HISTORY_MAX = 16;
const RTT_SAMPLES_MAX = 8;

export function addLink(liveness: Liveness, link: string, nowMs: number): Liveness {
  const received = { lastSeenAtMs: nowMs, receivedSequence: 0, sequenceAtMs: nowMs };
  const initial = { ...received, sentSequence: 0, sentAtMs: -Infinity, sent: [], rttSamplesMs: [], rttMs: null };
  return { ...liveness, [link]: initial };
}

export function removeLink(liveness: Liveness, link: string): Liveness {
  return Object.fromEntries(Object.entries(liveness).filter(([name]) => name !== link));
}

/** Records that a frame arrived on the link. */
export function recordLinkActivity(liveness: Liveness, link: string, nowMs: number): Liveness {
  const state = liveness[link];
  return state === undefined ? liveness : { ...liveness, [link]: { ...state, lastSeenAtMs: nowMs } };
}

export function recordLinkHeartbeat(
  liveness: Liveness,
  link: string,
  heartbeat: { readonly sequence: number; readonly echo: number; readonly waitedUs: number },
  nowMs: number,
): Liveness {
  const state = liveness[link];
  if (state === undefined) {
    return liveness;
  }
  const { sequence, echo, waitedUs } = heartbeat;
  const echoed = state.sent.find((each) => each.sequence === echo);
  const sample = echoed === undefined ? [] : [Math.max(0, nowMs - echoed.atMs - waitedUs / 1000)];
  const rttSamplesMs = [...state.rttSamplesMs, ...sample].slice(-RTT_SAMPLES_MAX);
  const rttMs = rttSamplesMs.length === 0 ? null : Math.min(...rttSamplesMs);
  const received = { lastSeenAtMs: nowMs, receivedSequence: sequence, sequenceAtMs: nowMs };
  return { ...liveness, [link]: { ...state, ...received, rttSamplesMs, rttMs } };
}

/**
 * Returns the send time of the heartbeat that `heartbeat` echoes: the latest time at which the peer is known to have
 * been alive.
 */
export function echoedAtMs(liveness: Liveness, link: string, heartbeat: { readonly echo: number }): number | undefined {
  return liveness[link]?.sent.find(({ sequence }) => sequence === heartbeat.echo)?.atMs;
}

/** Lists the round trips that rest on enough samples. The first few of a connection are often those of a busy process. */
export const listSettledRttsMs = (liveness: Liveness): number[] =>
  Object.values(liveness).flatMap(({ rttSamplesMs, rttMs }) =>
    rttSamplesMs.length < RTT_SAMPLES_MAX ? [] : (rttMs ?? []),
  );

/** Discounts time in which this process was stalled and could not receive anything. A link may already have been read since. */
export function discountStall(liveness: Liveness, stallMs: number, nowMs: number): Liveness {
  const adjusted = Object.entries(liveness).map(([link, state]) => {
    return [link, { ...state, lastSeenAtMs: Math.min(nowMs, state.lastSeenAtMs + stallMs) }] as const;
  });
  return Object.fromEntries(adjusted);
}

/** Returns the actions that are due. Call it every heartbeat interval, or more often for more precise detection. */
export function stepLiveness(
  liveness: Liveness,
  nowMs: number,
  limits: { readonly heartbeatMs: number; readonly silenceMs: number },
): { readonly liveness: Liveness; readonly actions: readonly LivenessAction[] } {
  const actions: LivenessAction[] = [];
  const next: Record<string, LinkLiveness> = {};
  for (const [link, state] of Object.entries(liveness)) {
    if (nowMs - state.lastSeenAtMs > limits.silenceMs) {
      actions.push({ tag: "timedOut", link });
      continue;
    }
    if (nowMs - state.sentAtMs < limits.heartbeatMs) {
      next[link] = state;
      continue;
    }
    const sequence = state.sentSequence + 1;
    const waitedUs = Math.round(Math.max(0, nowMs - state.sequenceAtMs) * 1000);
    actions.push({ tag: "sendHeartbeat", link, sequence, echo: state.receivedSequence, waitedUs });
    const sent = [...state.sent, { sequence, atMs: nowMs }].slice(-SENT_HISTORY_MAX);
    next[link] = { ...state, sentSequence: sequence, sentAtMs: nowMs, sent };
  }
  return { liveness: next, actions };
}

/** Returns the time until the next link times out if nothing more arrives; undefined without links. */
export function nextLinkTimeoutMs(liveness: Liveness, nowMs: number, silenceMs: number): number | undefined {
  const lastSeenAtMs = Object.values(liveness).map((state) => state.lastSeenAtMs);
  return lastSeenAtMs.length === 0 ? undefined : Math.max(0, Math.min(...lastSeenAtMs) + silenceMs - nowMs);
}
