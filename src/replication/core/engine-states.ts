/** Translation of an engine's states into the manual's words. Engines report the names from their state machine. */
import type { Side } from "./side-state.ts";

const DESCRIPTIONS: Readonly<Record<string, string>> = {
  starting: "starting",
  alone: "running without a standby",
  syncing: "resyncing its standby",
  declaring: "completing the resync",
  protected: "in sync",
  arbitrating: "waiting for the quorum's permission to continue without its standby",
  handingOver: "switching over",
  coldWaiting: "preparing to boot the VM",
  booting: "booting the VM",
  diverged: "paused, because the replicas conflict",
  waiting: "waiting for a primary",
  receiving: "being resynced",
  holding: "standing by",
  asking: "waiting for the quorum's permission to fail over",
  activating: "resuming the VM",
  leaving: "stopping",
  ended: "stopped",
  fenced: "stopped",
} satisfies Record<Side["state"]["tag"] | "fenced", string>;

/** Returns a phrase that follows "the replica is". An unknown state, such as one of a later release, is returned unchanged. */
export const describeEngineState = (state: string): string => DESCRIPTIONS[state] ?? state;

/** An engine that is not in sync begins the message of its condition InSync with its state. */
const STATE_PREFIX = /^this (?:side|replica) is (\w+)(: |$)/;

/** Returns the cause in a message of the condition InSync, which is empty if the message only names the state. */
export const readSyncCause = (message: string): string => message.replace(STATE_PREFIX, "");

/** Rewords the primary's message of the condition InSync for users. */
export const formatSyncMessage = (message: string): string =>
  message.replace(
    STATE_PREFIX,
    (_, state: string, colon: string) => `the primary is ${describeEngineState(state)}${colon}`,
  );
