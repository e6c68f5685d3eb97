/**
 * Source of guest assignments.
 *
 * `onAssignments` receives the complete set on every change, starting with the first valid one. A read error never
 * yields an empty set. `onProblem` receives a message while the latest version is unusable, and undefined once it is
 * usable.
 */
import type { GuestAssignment } from "../../replication/core/assignment.ts";

export interface AssignmentSource {
  /** The directory on a disk that this source puts into every recovery order; absent if each order names its own. */
  readonly recoveryDirectory?: string;
  watch(listener: AssignmentListener): void;
  close(): void;
}

export type AssignmentListener = {
  onAssignments(assignments: readonly GuestAssignment[]): void;
  onProblem(problem: string | undefined): void;
};
