/**
 * Source of guest assignments.
 *
 * `onAssignments` receives the complete set on every change, starting with the first valid one. A read error never
 * yields an empty set. `onProblem` receives a message while the latest version is unusable, and undefined once it is
 * usable.
 */
import type { GuestAssignment } from "../../replication/core/assignment.ts";

export interface AssignmentSource {
  /** The on-disk directory that this source sets in every recovery spec; absent if each spec has its own. */
  readonly recoveryDirectory?: string;
  watch(listener: AssignmentListener): void;
  close(): void;
}

export type AssignmentListener = {
  onAssignments(assignments: readonly GuestAssignment[]): void;
  onProblem(problem: string | undefined): void;
};
