/** Fail points that halt a migrator, so that a test can inject a fault at an exact step. */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { readObjects } from "../../src/lib/json-merge.ts";
import { kubectl } from "./kubectl.ts";
import { rootOfNode } from "./node-processes.ts";
import { type Platform, systemNamespace } from "./platform.ts";
import { component } from "./cluster-faults.ts";
import { waitUntil } from "./wait-until.ts";

/** In their order. `granted` is the target's, all others are the source's. */
export type HaltPoint =
  "disks" | "memory" | "preSwitchover" | "loaded" | "frozen" | "declared" | "handedOver" | "granted";

const variable = "TWINRUN_FAIL_POINTS";
const pods = kindOf("v1", "Pod");

const hasFailPoints = (pod: KubeObject): boolean =>
  readObjects(pod, "spec", "containers").some((each) => readObjects(each, "env").some(({ name }) => name === variable));
const isReadyPod = (pod: KubeObject): boolean =>
  readObjects(pod, "status", "conditions").some(({ type, status }) => type === "Ready" && status === "True");

/** Replaces all agents by ones that obey fail points. The chart has no value for that, because no user should have one. */
export async function allowFailPoints(platform: Platform): Promise<void> {
  const { cluster, lab } = platform;
  await kubectl(platform, "set", "env", "--namespace", systemNamespace, "daemonset/twinrun-agent", `${variable}=1`);
  await waitUntil("all agents obey fail points", async () => {
    const { items } = await cluster.list(pods, { namespace: systemNamespace, labelSelector: component("agent") });
    for (const { metadata } of items.filter(
      (pod) => !hasFailPoints(pod) && pod.metadata.deletionTimestamp === undefined,
    )) {
      await cluster.remove({ kind: pods, namespace: systemNamespace, name: metadata.name });
    }
    return items.length === lab.nodeNames.length && items.every((pod) => hasFailPoints(pod) && isReadyPod(pod));
  });
}

/** Halts every migrator of one node. */
export class MigrationHalt {
  readonly #platform: Platform;
  readonly #node: string;

  constructor(platform: Platform, node: string) {
    this.#platform = platform;
    this.#node = node;
  }

  arm(point: HaltPoint): void {
    rmSync(this.#pathOf("migration-halted"), { force: true });
    writeFileSync(this.#pathOf("migration-halt"), point);
  }

  get isReached(): boolean {
    return existsSync(this.#pathOf("migration-halted"));
  }

  /** A node without power has lost the file with its memory. */
  release(): void {
    if (this.#platform.lab.isPoweredOn(this.#node)) {
      rmSync(this.#pathOf("migration-halt"), { force: true });
    }
  }

  #pathOf(file: string): string {
    return `${rootOfNode(this.#platform.lab, this.#node)}/run/twinrun/${file}`;
  }
}
