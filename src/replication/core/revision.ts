/**
 * What the wire has learnt since PROTOCOL_VERSION. That number stays, for the engines of a pair are upgraded one after the
 * other and have to understand each other meanwhile: what a revision brought is sent only over a connection that has it.
 *
 * The two ends agree when they connect, by the application protocol of TLS (ALPN, RFC 7301): the client names every revision
 * that it knows, the server takes the newest of them that it knows as well. An end from before there were revisions takes no
 * part in that, and the connection has revision 0.
 *
 *   0  nothing
 *   1  the frames verifyWanted and verifyHashes (frames.ts)
 *   2  `waitedUs` in heartbeats
 *   3  the frame recoveryPoint, and `session` in guestDied
 *   4  the frame guestFreeze
 *   5  `cpu` in the layout of hello, and the messages probeStandby and standbyReady
 *   6  `generation` in hello and inSync; only a hello with one is refused as Diverged or PrimaryOutdated
 */
import { type Message } from "./messages.ts";
import { REVISION_PREFIX } from "../../lib/alpn.ts";

export const PROTOCOL_REVISION = 6;

/** The first revision in which a standby can be asked what it holds. */
export const VERIFICATION_REVISION = 1;

/** The first revision in which a heartbeat says how long its echo has waited. */
const ROUND_TRIP_REVISION = 2;

/** The first revision in which the news of a guest's death says which session it ends. */
const DEATH_SESSION_REVISION = 3;

/** The first revision in which the replicas compare their CPUs. */
const CPU_REVISION = 5;

/** The first revision in which a standby replies to probeStandby. */
export const STANDBY_PROBE_REVISION = 5;

/** The first revision in which the replicas compare their generations. */
const GENERATION_REVISION = 6;

export function withoutGeneration(message: Message): Message {
  if (message.tag === "hello") {
    const { tag, version, guest, node, term, shape } = message;
    return { tag, version, guest, node, term, shape };
  }
  if (message.tag === "inSync") {
    const { tag, session, epoch, version } = message;
    return { tag, session, epoch, version };
  }
  return message;
}

/** The message as a peer of that revision knows it: it refuses fields that it has never heard of. */
export function fitMessage(full: Message, revision: number): Message {
  const message = revision < GENERATION_REVISION ? withoutGeneration(full) : full;
  if (message.tag === "heartbeat" && revision < ROUND_TRIP_REVISION) {
    const { tag, sequence, echo } = message;
    return { tag, sequence, echo };
  }
  if (message.tag === "guestDied" && revision < DEATH_SESSION_REVISION) {
    const { tag, epoch } = message;
    return { tag, epoch };
  }
  if (message.tag === "hello" && revision < CPU_REVISION) {
    const { qemuVersion, machine, ramBlocks, disks, devices } = message.shape;
    return { ...message, shape: { qemuVersion, machine, ramBlocks, disks, devices } };
  }
  return message;
}

/** The first revision in which a standby can send the guest's recovery points. */
export const RECOVERY_REVISION = 3;

/** The first revision in which the other side's guest can be frozen for a recovery point. */
export const FREEZE_REVISION = 4;

/** As both ends give them to TLS, the newest first. Revision 0 is always among them: without a common one TLS refuses. */
export const REVISION_PROTOCOLS: readonly string[] = Array.from(
  { length: PROTOCOL_REVISION + 1 },
  (_, index) => `${REVISION_PREFIX}${PROTOCOL_REVISION - index}`,
);
