/**
 * Detection of an agent that blocks a rollback to the first release.
 *
 * That release's operator replaces an agent only while its guests are in sync, which is impossible between engines of
 * different protocols. It does replace an agent that has been unready for a minute, so a blocking agent reports itself
 * as not ready.
 */
import type { EngineReport } from "../../replication/core/assignment.ts";
import { FIRST_RELEASE_PROTOCOL } from "../../replication/core/messages.ts";

export type RollbackView = {
  /** The protocol version of this agent's engines. */
  readonly protocol: number;
  /** True if the API server accepted `protocol` in the last status. It does not with the first release's CRDs. */
  readonly isProtocolAccepted: boolean;
  readonly reports: readonly Pick<EngineReport, "peerRevision">[];
};

/** Only engines of the first release have revision 0. */
export const blocksRollback = ({ protocol, isProtocolAccepted, reports }: RollbackView): boolean =>
  protocol !== FIRST_RELEASE_PROTOCOL && !isProtocolAccepted && reports.some(({ peerRevision }) => peerRevision === 0);
