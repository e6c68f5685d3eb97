/** The configuration of an engine: its guest's assignment, and the settings of the node. */
import { join } from "node:path";
import type { EngineConfig, GuestAssignment } from "../replication/core/assignment.ts";
import type { GuestRunnerOptions } from "./guest-runner-options.ts";

/** `runDirectory` is that of the guest. */
export function encodeEngineConfig(
  assignment: GuestAssignment,
  {
    node,
    tls,
    quorum,
    stateDirectory,
    traceDirectory,
    verifyWindow,
    allowsUserNetworking,
  }: GuestRunnerOptions["settings"],
  runDirectory: string,
): EngineConfig {
  return {
    ...assignment,
    node,
    agentStartedAtMs: Math.round(performance.timeOrigin),
    quorum: assignment.quorums?.preferred ?? quorum,
    tls,
    runDirectory,
    stateDirectory,
    verifyWindow,
    allowsUserNetworking,
    traceFile: traceDirectory === undefined ? "" : join(traceDirectory, `${assignment.guest}.${node}.jsonl`),
  };
}
