/** The reasons for which a standby refuses the hello of a primary. */
import { decideGenerationRefusal } from "./generation-conflict.ts";
import { compareLayouts } from "./machine-layout.ts";
import { type Message, PROTOCOL_VERSION, type RefusalCode } from "./messages.ts";
import type { StandbyState } from "./side-state.ts";
import type { Draft } from "./step.ts";

type Hello = Extract<Message, { readonly tag: "hello" }>;
type Refusal = { readonly code: RefusalCode; readonly message: string };

/** A session id consists of term, engine nonce and count. */
export const engineOf = (session: string): string | undefined => session.split(".")[1];
export const countOf = (session: string): number => Number(session.split(".")[2]);

export function decideHelloRefusal(draft: Draft, hello: Hello, state: StandbyState): Refusal | undefined {
  const { guest, record } = draft.side;
  if (hello.version !== PROTOCOL_VERSION) {
    const versions = `version ${hello.version.toString()}, this replica ${PROTOCOL_VERSION.toString()}`;
    return { code: "ProtocolVersion", message: `the primary speaks protocol ${versions}: upgrade the older one` };
  }
  if (hello.guest !== guest) {
    return { code: "WrongGuest", message: `this port belongs to VM ${guest}, not ${hello.guest}: correct the port` };
  }
  if (record !== null && hello.term < record.term) {
    const terms = `term ${hello.term.toString()} ended, the record is at term ${record.term.toString()}`;
    return { code: "StaleTerm", message: `${terms}: read the record and rejoin as the standby` };
  }
  // Persistent causes come first, or a transient one would replace them in the status each time the standby reads the record.
  return decidePersistentRefusal(draft, hello, state) ?? decideTransientRefusal(draft, state);
}

function decidePersistentRefusal(draft: Draft, hello: Hello, state: StandbyState): Refusal | undefined {
  const { shape, record, loadProblem } = draft.side;
  // A hello on another link can be older than what the session has delivered, and can arrive after the session's end.
  const isOfSession = "link" in state && (state.link !== null || engineOf(state.session) === hello.engine);
  const conflict = isOfSession ? undefined : decideGenerationRefusal(draft.side, hello);
  return (
    conflict ??
    (shape === null ? undefined : compareLayouts(hello.shape, shape, record)) ??
    (loadProblem === undefined ? undefined : { code: "MachineMismatch", message: loadProblem })
  );
}

function decideTransientRefusal({ side: { shape, ask } }: Draft, state: StandbyState): Refusal | undefined {
  const mayBeGranted = ask === null ? state.tag === "asking" : ask.inFlight || ask.mayBeDelivered;
  if (state.tag === "activating" || mayBeGranted) {
    return { code: "TakeoverPending", message: "a failover request is pending: try again" };
  }
  return shape === null ? { code: "NotStandby", message: "the standby's QEMU is not ready yet: try again" } : undefined;
}
