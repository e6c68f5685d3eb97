/** Single synced writes by a client, which a test then looks for on the replicas' disks. */
import { expect } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { type Scenario, waitTimeoutMs } from "./guest-scenario.ts";

/** Returns whether the VM replies that the number is on its disk. */
export async function tryWrite({ lab, guest }: Scenario, number: number): Promise<boolean> {
  const request = `exec 3<>/dev/tcp/${guest.address}/7000 && echo ${number} >&3 && head -n 1 <&3`;
  const reply = await lab.execute("c", ["timeout", "3", "bash", "-c", request]).catch(() => "");
  return reply.startsWith(`${number} `);
}

export async function writeNumber(scenario: Scenario, number: number): Promise<void> {
  const deadlineMs = Date.now() + waitTimeoutMs;
  while (!(await tryWrite(scenario, number))) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(300);
  }
}
