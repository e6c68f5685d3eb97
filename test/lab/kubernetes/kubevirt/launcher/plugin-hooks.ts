/** The domain hooks of Plugins as virt-launcher calls them, after the hook sidecars. */
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { callPlugin } from "../../../../fixtures/cluster/hook-client.ts";

/** As in KubeVirt; a start that fails is tried again. */
const readinessMs = 30_000;

export async function mutateDomain(socketPaths: readonly string[], xml: string, vmi: string): Promise<string> {
  let edited = xml;
  for (const socketPath of socketPaths) {
    const deadlineMs = performance.now() + readinessMs;
    while (!existsSync(socketPath)) {
      if (performance.now() > deadlineMs) {
        throw new Error(`sidecar socket ${socketPath} not ready after 30s`);
      }
      await sleep(500);
    }
    const { status, says: details, message } = await callPlugin(socketPath, edited, vmi);
    if (status !== 0) {
      throw new Error(`MutateDomain RPC to ${socketPath} failed with status ${status}: ${details}`);
    }
    edited = String(message["domain"]);
  }
  return edited;
}
