/**
 * `kubectl twinrun install` with the real Helm and API server. The cluster has no kubelets or controllers, so this reports the status
 * of workloads and Jobs while a command runs.
 */
import { expect } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse } from "yaml";
import { type Json, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { runHelm } from "../chart/chart.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { requireProgram } from "../lab/kubernetes/programs.ts";
import { root } from "../repository.ts";

export const KUBEVIRTS = "/apis/kubevirt.io/v1/namespaces/default/kubevirts";
export const PODS = "/api/v1/namespaces/twinrun/pods";
export const JOBS = "/apis/batch/v1/namespaces/twinrun/jobs";

export type Outcome = { readonly status: number | null; readonly out: string; readonly errors: string };

export const nameOf = (object: Json): string => readText(object, "metadata", "name") ?? "";

export const ended = (status: number, text: string): object => ({ status, errors: expect.stringContaining(text) });

export class InstallLab {
  readonly plane: ControlPlane;
  readonly directory = mkdtempSync(join(tmpdir(), "twinrun-install-"));
  /** Called twice a second while a command runs, to act as the cluster's controllers. */
  readonly #reconcile: () => Promise<unknown>;
  /** Called as often, with the command's standard error so far. */
  onProgress: ((errors: string) => Promise<void>) | undefined;

  private constructor(plane: ControlPlane, reconcile: () => Promise<unknown>) {
    this.plane = plane;
    this.#reconcile = reconcile;
    ["bin", "helm"].forEach((name) => mkdirSync(join(this.directory, name)));
    ["sh", "dirname", "readlink"].forEach((name) => symlinkSync(`/bin/${name}`, join(this.directory, "bin", name)));
    symlinkSync(requireProgram("helm"), join(this.directory, "helm/helm"));
  }

  static async start(reconcile: () => Promise<unknown>): Promise<InstallLab> {
    return new InstallLab(await startControlPlane(), reconcile);
  }

  async stop(): Promise<void> {
    rmSync(this.directory, { recursive: true });
    await this.plane.stop();
  }

  async send(method: string, path: string, body?: object): Promise<Json> {
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const response = await this.plane.admin.send(method, path, body && { body, type });
    // The command deletes its pods while the test reports on them.
    expect(response.status < 300 || (method === "PATCH" && response.status === 404) || response).toBe(true);
    return response.body as Json;
  }

  async list(path: string): Promise<readonly Json[]> {
    return readObjects(await this.send("GET", path), "items");
  }

  async addNode(number: number, runsVms: boolean, address = `192.0.2.${number}`): Promise<void> {
    const name = `node-${number}`;
    const labels = runsVms ? { "kubevirt.io/schedulable": "true" } : {};
    await this.send("POST", "/api/v1/nodes", { metadata: { name, labels } });
    const status = { addresses: [{ type: "InternalIP", address }], conditions: [{ type: "Ready", status: "True" }] };
    await this.send("PATCH", `/api/v1/nodes/${name}/status`, { status });
  }

  /** Defines a kind of KubeVirt without a schema. */
  async addKind(kind: string): Promise<void> {
    const plural = `${kind.toLowerCase()}s`;
    const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
    const versions = [{ name: "v1", served: true, storage: true, schema }];
    await this.send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
      metadata: { name: `${plural}.kubevirt.io` },
      spec: { group: "kubevirt.io", scope: "Namespaced", names: { plural, kind }, versions },
    });
    while ((await this.plane.admin.send("GET", `/apis/kubevirt.io/v1/${plural}`)).status !== 200) {
      await sleep(100);
    }
  }

  async addKubeVirt(featureGates: readonly string[]): Promise<void> {
    await this.addKind("KubeVirt");
    await this.send("POST", KUBEVIRTS, {
      apiVersion: "kubevirt.io/v1",
      kind: "KubeVirt",
      metadata: { name: "kubevirt" },
      spec: { configuration: { developerConfiguration: { featureGates } } },
      status: { phase: "Deployed", observedKubeVirtVersion: "v1.8.0" },
    });
  }

  /** Reports every workload but `stuck` as ready. */
  async reportWorkloads(stuck?: string): Promise<void> {
    for (const plural of ["deployments", "statefulsets", "daemonsets"]) {
      const path = `/apis/apps/v1/namespaces/twinrun/${plural}`;
      for (const workload of await this.list(path)) {
        const replicas = readPath(workload, "spec", "replicas");
        const counts =
          replicas === undefined
            ? { numberReady: 2 }
            : { replicas, updatedReplicas: replicas, readyReplicas: nameOf(workload) === stuck ? 0 : replicas };
        const status = { ...counts, observedGeneration: readPath(workload, "metadata", "generation") };
        await this.send("PATCH", `${path}/${nameOf(workload)}/status`, { status });
      }
    }
  }

  /** Helm waits for the chart's hooks. */
  async endJob(job: Json, hasPassed: boolean): Promise<void> {
    const time = "2026-01-01T00:00:00Z";
    const types = hasPassed ? ["SuccessCriteriaMet", "Complete"] : ["FailureTarget", "Failed"];
    const conditions = types.map((type) => ({ type, status: "True" }));
    const result = hasPassed ? { completionTime: time, succeeded: 1 } : { failed: 1 };
    await this.send("PATCH", `${JOBS}/${nameOf(job)}/status`, { status: { startTime: time, conditions, ...result } });
  }

  async run(program: string, args: readonly string[], hasHelm = true): Promise<Outcome> {
    const { directory } = this;
    const env = { PATH: `${join(directory, "bin")}${hasHelm ? `:${join(directory, "helm")}` : ""}`, HOME: directory };
    const child = spawn(program, [...args, "--kubeconfig", this.plane.kubeconfigPath], { env });
    const output = { out: "", errors: "" };
    child.stdout.setEncoding("utf8").on("data", (text: string) => (output.out += text));
    child.stderr.setEncoding("utf8").on("data", (text: string) => (output.errors += text));
    const closed = once(child, "close");
    while (child.exitCode === null && child.signalCode === null) {
      await Promise.all([this.#reconcile(), this.onProgress?.(output.errors), sleep(500)]);
    }
    await closed;
    return { status: child.exitCode, ...output };
  }

  install(args: readonly string[] = [], hasHelm = true): Promise<Outcome> {
    return this.run(join(root, "src/main/kubectl-twinrun.sh"), ["install", ...args], hasHelm);
  }

  readHelm(...args: string[]): unknown {
    const flags = ["--namespace=twinrun", "--kubeconfig", this.plane.kubeconfigPath, "--output=json"];
    return parse(runHelm(...args, ...flags).stdout);
  }

  /** Returns the flag that names the file. */
  writeValues(text: string, name = "values.yaml"): string[] {
    writeFileSync(join(this.directory, name), text);
    return ["--values", join(this.directory, name)];
  }
}
