/** The pods of Twinrun while an upgrade or a rollback replaces them. */
import { setTimeout as sleep } from "node:timers/promises";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { type Platform, systemNamespace } from "./platform.ts";
import { log } from "./witness.ts";

export type TwinrunPod = KubeObject & {
  readonly spec: { readonly containers: readonly { readonly image: string; readonly resources?: unknown }[] };
  readonly status?: {
    readonly phase?: string;
    readonly containerStatuses?: readonly { readonly state?: { readonly running?: { readonly startedAt: string } } }[];
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
  };
};
export const pods = kindOf("v1", "Pod");

/** The pod count of each component, and the minimum that must stay ready during a rollout. */
export const components = {
  operator: { all: 2, readyMin: 2 },
  agent: { all: 3, readyMin: 2 },
  quorum: { all: 3, readyMin: 2 },
  etcd: { all: 3, readyMin: 2 },
} as const;
type Component = keyof typeof components;
export const componentNames = Object.keys(components) as Component[];

export const componentOf = ({ metadata }: KubeObject): string => metadata.labels?.["app.kubernetes.io/component"] ?? "";
const isReadyPod = ({ metadata, status }: TwinrunPod): boolean =>
  metadata.deletionTimestamp === undefined &&
  status?.conditions?.some(({ type, status: value }) => type === "Ready" && value === "True") === true;

/** Polls until stopped, then returns the minimum number of ready pods seen for each component. */
export function watchReadiness(platform: Platform): {
  readonly stop: () => Promise<Readonly<Record<string, number>>>;
} {
  const least: Record<string, number> = {};
  const stopping = new AbortController();
  const watching = (async (): Promise<void> => {
    while (!stopping.signal.aborted) {
      const { items } = await platform.cluster.list<TwinrunPod>(pods, { namespace: systemNamespace });
      for (const name of componentNames) {
        const own = items.filter((pod) => componentOf(pod) === name);
        const ready = own.filter(isReadyPod).length;
        if (ready < Math.min(components[name].readyMin, least[name] ?? Infinity)) {
          log(`too few are ready: ${JSON.stringify(own.map(({ metadata, status }) => [metadata.name, status]))}`);
        }
        least[name] = Math.min(ready, least[name] ?? Infinity);
      }
      await sleep(200);
    }
  })();
  return {
    stop: async () => {
      stopping.abort();
      await watching;
      return least;
    },
  };
}

/** Waits until every pod of Twinrun has the desired version and is ready. */
export async function waitForRollout(platform: Platform, matches: (pod: TwinrunPod) => boolean): Promise<void> {
  for (;;) {
    const { items } = await platform.cluster.list<TwinrunPod>(pods, { namespace: systemNamespace });
    const done = componentNames.filter((name) => {
      const own = items.filter((pod) => componentOf(pod) === name);
      return own.length === components[name].all && own.every((pod) => isReadyPod(pod) && matches(pod));
    });
    if (done.length === componentNames.length) {
      return;
    }
    await sleep(500);
  }
}

export function isRenewed({ status }: ProtectedVm): boolean {
  const reconciling = status?.conditions?.find(({ type }) => type === "Reconciling");
  return reconciling?.status === "False" && !reconciling.message.includes("outdated");
}
