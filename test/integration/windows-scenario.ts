/** Steps for scenarios with the guest of lab/windows-guest.ts. */
import { expect } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { readProcText } from "../../src/platform/linux/linux-process.ts";
import type { PairHost } from "../lab/placement.ts";
import { runInGuest, type Scenario, waitTimeoutMs } from "./guest-scenario.ts";

/** Seals `secret` to the TPM, and stores it in a UEFI variable. */
export async function storeSecret(scenario: Scenario, secret: string): Promise<void> {
  expect(await runInGuest(scenario, `set-variable ${secret}`)).toBe("done");
  expect(await runInGuest(scenario, `seal ${secret}`)).toBe("done");
}

export async function expectSecret(scenario: Scenario, secret: string): Promise<void> {
  expect({
    secureBoot: await runInGuest(scenario, "secure-boot"),
    unsealed: await runInGuest(scenario, "unseal"),
    variable: await runInGuest(scenario, "variable"),
  }).toEqual({ secureBoot: "1", unsealed: secret, variable: secret });
}

/** Waits until the guest's key generation has produced one more result, and expects that none has failed. */
export async function expectAnotherKey(scenario: Scenario): Promise<void> {
  const before = await runInGuest(scenario, "keys");
  const deadlineMs = Date.now() + waitTimeoutMs;
  let counts = before;
  while (counts === before) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(200);
    counts = await runInGuest(scenario, "keys");
  }
  expect(counts).toMatch(/^\d+ 0$/);
}

export function findSwtpmPid({ lab }: Scenario, host: PairHost): number {
  const isSwtpm = (pid: number): boolean => readProcText(`/proc/${pid}/comm`) === "swtpm\n";
  return present(lab.listProcesses(host).find(isSwtpm), `swtpm on ${host}`);
}
