/** Checkpoints that QEMU refuses. test/contract/qemu-checkpoint.test.ts has the cases that a QEMU without KVM can produce. */
import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { allocateState, Checkpointer } from "./device-state.ts";
import type { QmpClient } from "./qmp-client.ts";
import { QmpFailure } from "./qmp-failure.ts";

test.each([
  ["State not recoverable", "RegistersOutdated"],
  ["Permission denied", "QmpRejected"],
])("a save that cannot open the FIFO with '%s' fails as %s, and copies nothing", async (error, code) => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-state-"));
  const refusal = QmpFailure.rejected("xen-save-devices-state", "GenericError", `Unable to open state.fifo: ${error}`);
  const qmp = {
    version: { major: 10, minor: 0, micro: 0 },
    assertCommands: () => Promise.resolve(),
    execute: () => Promise.resolve({ status: "running", running: true }),
    onEvent: () => () => undefined,
    prime: () => ({ fire: () => Promise.reject(refusal) }),
  };
  const checkpointer = await Checkpointer.open(qmp as unknown as QmpClient, join(directory, "state.fifo"));
  let copiesCount = 0;
  try {
    const captured = checkpointer.capture(() => (copiesCount += 1), allocateState());
    await expect(captured).rejects.toMatchObject({ detail: { code } });
    expect(copiesCount).toBe(0);
  } finally {
    await checkpointer.close();
    rmSync(directory, { recursive: true });
  }
});
