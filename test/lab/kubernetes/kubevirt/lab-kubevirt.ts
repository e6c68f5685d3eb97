/**
 * KubeVirt stand-in for the lab: CRDs, admission rules, controllers, and virt-handler's work on every node.
 *
 * It is one process on the lab's host and reaches launchers through /proc, so it needs no pods. Everything else goes
 * through the API server as KubeVirt's service account. Guests keep running while the API server or this process is
 * down.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { hasKubeCode } from "../../../../src/platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import type { ControlPlane } from "../control-plane.ts";
import { controllerUserIn, listAdmissionPolicies } from "./admission.ts";
import { cdiPolicies } from "./cdi-admission.ts";
import { Controller } from "./controller.ts";
import { customResourceDefinitions } from "./custom-resources.ts";
import type { LauncherImage } from "./launcher-image.ts";
import { serverNameIn, SubresourceServer } from "./subresource-server.ts";
import { commonPresetObjects } from "./preset-store.ts";

export type KubevirtOptions = {
  readonly plane: Pick<ControlPlane, "ca" | "writeKubeconfig">;
  /**
   * Made by `provideLauncherImage`; the caller gives their archives to every node. The first is in use until `spec.imageTag` of
   * the KubeVirt resource selects another.
   */
  readonly launchers: readonly LauncherImage[];
  /**
   * Address at which the API server reaches this host. Required for pause, unpause, start, stop, restart and the
   * eviction webhook.
   */
  readonly address?: string;
  /** Files that DataVolumes may reference as lab://NAME. */
  readonly images?: Readonly<Record<string, string>>;
  /** Default: kubevirt. */
  readonly namespace?: string;
  /** Default: Sidecar. */
  readonly featureGates?: readonly string[];
  readonly log?: (line: string) => void;
};

/** Resolves when VMIs can be created. */
export async function startKubevirt(options: KubevirtOptions): Promise<LabKubevirt> {
  const { plane, launchers, address, namespace = "kubevirt", images = {}, log = () => undefined } = options;
  const certificate = await plane.ca.issue({
    name: `kubevirt-${randomUUID().slice(0, 8)}`,
    subject: `/O=system:masters/CN=${controllerUserIn(namespace)}`,
  });
  const cluster = Cluster.fromKubeconfig(plane.writeKubeconfig("kubevirt", certificate));
  await install(cluster, namespace, options.featureGates ?? ["Sidecar"]);
  const controller = new Controller({ cluster, images, launchers, log });
  await controller.start();
  if (address === undefined) {
    return new LabKubevirt(cluster, controller, undefined);
  }
  const hosts = [address, serverNameIn(namespace)];
  const own = await plane.ca.issue({
    name: `virt-api-${randomUUID().slice(0, 8)}`,
    subject: "/CN=virt-api",
    hosts,
  });
  return new LabKubevirt(
    cluster,
    controller,
    await SubresourceServer.start({ cluster, controller, namespace, address, certificate: own }),
  );
}

/** Created by {@link startKubevirt}. */
export class LabKubevirt {
  readonly #cluster: Cluster;
  readonly #controller: Controller;
  readonly #server: SubresourceServer | undefined;

  constructor(cluster: Cluster, controller: Controller, server: SubresourceServer | undefined) {
    this.#cluster = cluster;
    this.#controller = controller;
    this.#server = server;
  }

  /** Leaves the guests running. */
  async stop(): Promise<void> {
    await this.#server?.stop();
    await this.#controller.stop();
    this.#cluster.close();
  }
}

/** Idempotent. */
async function install(cluster: Cluster, namespace: string, featureGates: readonly string[]): Promise<void> {
  const kubevirt = {
    apiVersion: "kubevirt.io/v1",
    kind: "KubeVirt",
    metadata: { name: "kubevirt", namespace },
    spec: {
      configuration: {
        developerConfiguration: { useEmulation: true, featureGates },
      },
    },
  };
  const objects = [
    { apiVersion: "v1", kind: "Namespace", metadata: { name: namespace } },
    ...(customResourceDefinitions as KubeObject[]),
  ];
  for (const object of objects) {
    await createOnce(cluster, object);
  }
  await waitForKinds(cluster);
  for (const object of [
    ...(listAdmissionPolicies(namespace) as KubeObject[]),
    ...(cdiPolicies as KubeObject[]),
    kubevirt,
  ]) {
    await createOnce(cluster, object);
  }
  await Promise.all(commonPresetObjects.map((object) => createOnce(cluster, object)));
}

async function createOnce(cluster: Cluster, object: KubeObject): Promise<void> {
  await cluster.create(object).catch((cause: unknown) => {
    if (!hasKubeCode(cause, "AlreadyExists")) {
      throw cause;
    }
  });
}

async function waitForKinds(cluster: Cluster): Promise<void> {
  const kinds = [
    kindOf("kubevirt.io/v1", "KubeVirt"),
    kindOf("kubevirt.io/v1", "VirtualMachine"),
    kindOf("kubevirt.io/v1", "VirtualMachineInstance"),
    kindOf("cdi.kubevirt.io/v1beta1", "DataVolume"),
  ];
  for (const kind of kinds) {
    while (
      !(await cluster.list(kind).then(
        () => true,
        () => false,
      ))
    ) {
      await sleep(50);
    }
  }
}
