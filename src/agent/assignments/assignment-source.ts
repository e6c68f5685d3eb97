/**
 * Where assignments come from.
 *
 * Contract: `onAssignments` gets the complete set each time it changes, starting with the first good one; never an empty
 * set because something could not be read. `onProblem` gets a sentence when the newest version cannot be used, and
 * undefined once it can.
 */
import { type GuestAssignment } from "../../replication/core/assignment.ts";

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
