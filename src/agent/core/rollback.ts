/**
 * Whether this agent keeps a rollback to the first release from going on.
 *
 * That release's operator replaces an agent only while its guests are whole, which they cannot be between engines of two protocols.
 * It does replace an agent that has not been ready for a minute, so an agent that it would wait for says that it is not ready.
 */
import { type EngineReport } from "../../replication/core/assignment.ts";
import { FIRST_RELEASE_PROTOCOL } from "../../replication/core/messages.ts";

export type RollbackView = {
  /** The protocol version of this agent's engines. */
  readonly protocol: number;
  /** Whether the API server took that in the last status. It does not with the first release's CustomResourceDefinitions. */
  readonly isProtocolTaken: boolean;
  readonly reports: readonly Pick<EngineReport, "peerRevision">[];
};

/** Only engines of the first release have revision 0. */
export const blocksRollback = ({ protocol, isProtocolTaken, reports }: RollbackView): boolean =>
  protocol !== FIRST_RELEASE_PROTOCOL && !isProtocolTaken && reports.some(({ peerRevision }) => peerRevision === 0);
