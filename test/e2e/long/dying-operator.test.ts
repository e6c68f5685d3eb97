/**
 * Operator crash test on real nodes with real guests. The operator dies after every action: from a ProtectedVM's
 * creation, through re-protection on another node, to its deletion. The result must equal that of an operator that does
 * not crash.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { isTrue } from "../../../src/api/conditions.ts";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { formatHostPort } from "../../../src/lib/host-port.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { hookImage } from "../../lab/kubernetes/images.ts";
import { mountToken, writeTokenKubeconfig } from "../../lab/kubernetes/service-accounts.ts";
import { kubectl } from "../kubectl.ts";
import { isReady, type Platform, sharePlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { components } from "../rollout.ts";
import { describeOnCluster, log, setUpMsMax, ClusterWitness } from "../witness.ts";
import { removeConfirmed } from "../../../src/ui/console/confirmed-deletion.ts";

const root = join(import.meta.dirname, "../../..");
const pool = { "twinrun.test/pool": "x" };
/** Kubernetes takes 50 s to find a node gone, Twinrun waits a minute more for it. */
const lifecycleMsMax = 900_000;
/** The operator removes records from the quorum, and this machine has no route to the pods. */
const quorumNodePort = 30_700;
const quorumService = {
  apiVersion: "v1",
  kind: "Service",
  metadata: { name: "quorum-for-tests", namespace: systemNamespace },
  spec: {
    type: "NodePort",
    selector: { "app.kubernetes.io/component": "quorum" },
    ports: [{ port: 7000, nodePort: quorumNodePort }],
  },
};

/** Runs the operator locally with its service account's permissions, and restarts it after each crash. */
class DyingOperator {
  readonly #platform: Platform;
  readonly #directory = mkdtempSync(join(tmpdir(), "twinrun-operator-"));
  readonly #crashes = new Map<string, number>();
  /** Every action that it died after. */
  readonly #known = new Set<string>();
  /** The number of actions that the next process may complete before the one that it dies after. */
  #allowedActionsCount = 0;
  #child: ChildProcess | undefined;
  #isStopping = false;
  #restartLoop: Promise<void> | undefined;

  constructor(platform: Platform) {
    this.#platform = platform;
  }

  /** The number of crashes after each action. */
  get crashes(): ReadonlyMap<string, number> {
    return this.#crashes;
  }

  async start(): Promise<void> {
    await this.#platform.apply(quorumService);
    const options = { namespace: systemNamespace, account: "twinrun-operator" };
    const mounted = await mountToken(this.#platform.lab.plane, options, join(this.#directory, "account"));
    this.#restartLoop = this.#runLifecycle(writeTokenKubeconfig(this.#platform.lab.plane, mounted));
  }

  /** `lastAction` is the last action that it logged, if it got that far. It writes the status before its first action. */
  #recordCrash(lastAction: RegExpExecArray | undefined): void {
    const [line = "", action = "writeStatus"] = lastAction ?? [];
    this.#crashes.set(action, (this.#crashes.get(action) ?? 0) + 1);
    // Each process repeats this first action, so the next one must get a step further.
    this.#allowedActionsCount = line !== "" && this.#known.has(line) ? this.#allowedActionsCount + 1 : 0;
    this.#known.add(line);
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#child?.kill("SIGTERM");
    await this.#restartLoop;
    await this.#platform.cluster.remove({ kind: kindOf("v1", "Service"), ...quorumService.metadata });
    rmSync(this.#directory, { recursive: true });
  }

  /** Each crash leaves the leader Lease held. This avoids waiting 15 s for it to expire. */
  async #prepareRestart(): Promise<boolean> {
    const leases = kindOf("coordination.k8s.io/v1", "Lease");
    await this.#platform.cluster.remove({ kind: leases, namespace: systemNamespace, name: "twinrun-operator" });
    return !this.#isStopping;
  }

  async #runLifecycle(kubeconfig: string): Promise<void> {
    const { lab } = this.#platform;
    const failPoint = join(this.#directory, "fail-point");
    for (let life = 1; await this.#prepareRestart(); life += 1) {
      writeFileSync(failPoint, `any ${this.#allowedActionsCount}\n`);
      const args = [
        ...["--disable-warning=ExperimentalWarning", join(root, "src/main/operator.ts")],
        ...[`--namespace=${systemNamespace}`, `--identity=dying-${life}`, `--hook-image=${hookImage}`],
        `--kubeconfig=${kubeconfig}`,
        ...lab.nodeNames.map(
          (node) =>
            `--quorum=${formatHostPort({ host: lab.network.addressingOf(node).address, port: quorumNodePort })}`,
        ),
      ];
      const environment = { TWINRUN_FAIL_POINTS: "1", TWINRUN_FAIL_POINT_FILE: failPoint, TMPDIR: this.#directory };
      const child = spawn(process.execPath, args, {
        env: { ...process.env, ...environment },
        stdio: ["ignore", "pipe", "inherit"],
      });
      this.#child = child;
      let lastAction = "";
      child.stdout.on("data", (text: Buffer) => (lastAction += text.toString()));
      const [, signal] = (await once(child, "close")) as [number | null, string | null];
      if (signal === "SIGKILL") {
        this.#recordCrash([...lastAction.matchAll(/"action":"(\w+)"(,"object":"[^"]*")?/g)].at(-1));
      }
    }
  }
}

/** Lists the kinds and namespaces of all objects created for guests. Names are omitted because they contain uids. */
async function listCreated({ cluster }: Platform): Promise<readonly string[]> {
  const kinds = [
    ["twinrun.dev/v1alpha1", "GuestPair"],
    ["kubevirt.io/v1", "VirtualMachineInstance"],
    ["cdi.kubevirt.io/v1beta1", "DataVolume"],
    ["v1", "PersistentVolumeClaim"],
    ["v1", "Pod"],
    ["v1", "Secret"],
  ] as const;
  const found = await Promise.all(
    kinds.map(async ([apiVersion, kind]) => {
      const { items } = await cluster.list(kindOf(apiVersion, kind), { labelSelector: "twinrun.dev/guest" });
      return items.map(({ metadata }) => `${kind} in ${metadata.namespace ?? ""}`);
    }),
  );
  return found.flat().sort();
}

async function waitForCreated(platform: Platform, created: readonly string[]): Promise<void> {
  while (JSON.stringify(await listCreated(platform)) !== JSON.stringify(created)) {
    await sleep(1_000);
  }
}

/** Waits for its pods to go, because a terminating operator still reconciles. */
async function stopInstalledOperator(platform: Platform): Promise<void> {
  const labels = "app.kubernetes.io/component=operator";
  await kubectl(platform, "--namespace", systemNamespace, "scale", "deployment/twinrun-operator", "--replicas=0");
  const pods = ["pods", "--selector", labels, "--timeout=120s"];
  await kubectl(platform, "--namespace", systemNamespace, "wait", "--for=delete", ...pods);
}

async function restoreOperator(platform: Platform): Promise<void> {
  const deployment = ["--namespace", systemNamespace, "deployment/twinrun-operator"];
  await kubectl(platform, "scale", ...deployment, `--replicas=${components.operator.all}`);
  await kubectl(platform, "rollout", "status", ...deployment, "--timeout=3m");
}

/** Meeting the latency bound depends on the host's load, so it is not part of the final state. */
const finalStateOf = ({ status }: ProtectedVm): unknown =>
  status?.conditions
    ?.filter(({ type }) => type !== "LatencyWithinBound")
    .map(({ type, status: value, reason }) => [type, value, reason]);

describeOnCluster(import.meta.filename)("a guest of an operator", () => {
  let platform: Platform;
  let baseline: Lifecycle;
  let dying: DyingOperator | undefined;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    for (const name of platform.lab.nodeNames) {
      await platform.cluster.patch({ kind: kindOf("v1", "Node"), name }, { metadata: { labels: pool } });
    }
  }, setUpMsMax);

  afterAll(async () => {
    await dying?.stop();
    await restoreOperator(platform);
    await platform.stop();
  }, setUpMsMax);

  type Lifecycle = { readonly created: readonly string[]; readonly ready: unknown; readonly reprotected: unknown };

  /** A guest may be Ready before a fault of one of its nodes or links is known to be over. */
  async function waitForFinalState(name: string): Promise<unknown> {
    const isHealthy = (vm: ProtectedVm): boolean => isReady(vm) && isTrue(vm.status?.conditions, "ComponentsHealthy");
    return finalStateOf(await platform.waitForProtectedVm(name, isHealthy));
  }

  /** Runs the lifecycle from creation to deletion. The client must not notice anything before the deletion. */
  async function runLifecycle(name: string, address: string): Promise<Lifecycle> {
    const witness = await ClusterWitness.start(platform, {
      name,
      kind: "busybox",
      address,
      placement: { nodeSelector: pool },
    });
    const created = await listCreated(platform);
    const ready = await waitForFinalState(name);
    const { primary, standby } = await witness.readContext();
    await platform.lab.powerOff(primary);
    const moved = await platform.waitForProtectedVm(
      name,
      (vm) => isReady(vm) && vm.status?.primary?.node === standby,
      lifecycleMsMax / 2,
    );
    log(`${name}: protected again on ${standby} and ${moved.status?.standby?.node ?? "no node"}, ${primary} is off`);
    expect([primary, standby]).not.toContain(moved.status?.standby?.node);
    await platform.lab.powerOn(primary);
    await waitForCreated(platform, created);
    log(`${name}: ${primary} is back, and nothing of the guest is left there`);
    const reprotected = await waitForFinalState(name);
    await witness.waitForReplies();
    const result = await witness.stop();
    expect(result).toMatchObject({ faults: [], connectionsSurvived: 4 });
    const ref = { kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"), namespace: tenantNamespace, name };
    await removeConfirmed(platform.cluster, ref);
    await waitForCreated(platform, []);
    while ((await platform.readProtectedVm(name)) !== undefined) {
      await sleep(200);
    }
    return { created, ready, reprotected };
  }

  test(
    "that does not crash is protected again on another node when one stays off, and leaves nothing there",
    async () => {
      baseline = await runLifecycle("calm", "10.77.0.63");
    },
    lifecycleMsMax,
  );

  test(
    "that dies after every action reaches the same state, without duplicates",
    async () => {
      await stopInstalledOperator(platform);
      dying = new DyingOperator(platform);
      await dying.start();
      const life = await runLifecycle("dying", "10.77.0.64");
      while (!dying.crashes.has("removeFinalizer")) {
        await sleep(100); // The ProtectedVM is gone a moment before the operator crashes.
      }
      log(`the operator died: ${[...dying.crashes].map(([action, times]) => `${action} ${times}`).join(", ")}`);
      expect(life).toEqual(baseline);
      for (const action of ["applyFinalizer", "apply", "create", "delete"]) {
        expect([...dying.crashes.keys()]).toContain(action);
      }
    },
    lifecycleMsMax,
  );
});
