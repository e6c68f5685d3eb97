import { expect, test } from "@jest/globals";
import type { SnapshotTask } from "../../replication/core/journal/snapshot-task.ts";
import { VaultReadFailure } from "../client/vault-reader.ts";
import { describeTaskError } from "./vault-task.ts";

test.each([
  ["Take", "NotFound", undefined, "Working"],
  ["Take", "NotFound", "expired-point", "Failed"],
  ["Take", "NotAllowed", undefined, "Failed"],
  ["Restore", "NotFound", undefined, "Failed"],
  ["Restore", "Silent", undefined, "Working"],
] as const)("only a first snapshot waits for a vault to learn of its VM: %s, %s, %s", (action, code, point, state) => {
  const task: SnapshotTask = { id: "1", action, target: "good", step: "Vault" };
  expect(describeTaskError(new VaultReadFailure({ code }, "refused"), task, point)?.state).toBe(state);
});
