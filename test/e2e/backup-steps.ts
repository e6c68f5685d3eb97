/** The steps of docs/guides/backup.md for a backup product, on a template VM with Block volumes, an adopted and an imported VM. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "@jest/globals";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import type { RetiredVolume } from "../../src/api/retired-volumes.ts";
import { mergeJson } from "../../src/lib/json-merge.ts";
import { findMissingInImage } from "../lab/clients/synced-disk.ts";
import { defaultDiskBytes } from "../lab/guests.ts";
import { devicePathOf } from "../lab/kubernetes/kubevirt/vmi.ts";
import type { Backup } from "./backup-product.ts";
import { buildMachine, buildProtectedGuest, buildProtection, type ManifestOptions } from "./guest-manifests.ts";
import { kubectl, twinrun } from "./kubectl.ts";
import { isReady, type Platform, systemNamespace, tenantNamespace } from "./platform.ts";
import { components } from "./rollout.ts";
import { diskOf, qemuOf, rootOf } from "./side-files.ts";
import { ClusterWitness, faultMsMax, log } from "./witness.ts";

const TIMEOUT_MS = faultMsMax / 2;
const nodes = ["node-a", "node-b"];
/** Detection time is not tested here. */
const common = { kind: "busybox", placement: { nodes }, detectionTimeoutMs: 5_000 } as const;
const template: ManifestOptions = { ...common, name: "web", address: "10.77.0.61", volumeMode: "Block" };
const adopted: ManifestOptions = { ...common, name: "db", address: "10.77.0.62" };
const imported: ManifestOptions = { ...common, name: "mail", address: "10.77.0.63" };
const vms = [template, adopted, imported];

const hasReason = ({ status }: ProtectedVm, reason: string): boolean =>
  status?.conditions?.some((each) => each.reason === reason) === true;

const otherNode = (node: string): string => nodes.find((each) => each !== node) ?? "";

/** The VMs that fail over: before the backup while no operator runs, and after it. */
type Failovers = { readonly missedFailover?: string; readonly laterFailover?: string };

/** `failed` is what the backup has failed to save. */
type RestoreResult = { readonly failed: readonly string[]; readonly retired: readonly RetiredVolume[] };

export class BackupSteps {
  readonly #platform: Platform;
  readonly #backUp: (platform: Platform) => Promise<Backup>;
  /** Each client writes to sectors of its own, so that older data cannot pass for its writes. */
  #firstConnection = 0;

  constructor(platform: Platform, backUp: (platform: Platform) => Promise<Backup>) {
    this.#platform = platform;
    this.#backUp = backUp;
  }

  async createVms(storageClassName: string): Promise<void> {
    const machine = mergeJson(buildMachine({ ...adopted, storageClassName }), { spec: { runStrategy: "Halted" } });
    await this.#platform.apply(buildProtectedGuest({ ...template, storageClassName }));
    await this.#platform.apply(machine as ReturnType<typeof buildMachine>);
    await this.#platform.apply(buildProtection({ ...adopted, storageClassName }));
    await this.#importVm(storageClassName);
    await this.#waitFor(isReady);
  }

  /** Ends the primary's QEMU. With `Manual`, its replica stays stale. */
  async failOver(name: string, reprotect: "Automatic" | "Manual"): Promise<void> {
    await this.#setReprotect(name, reprotect);
    const { guest = "", primary } = (await this.#platform.waitUntilReady(name, TIMEOUT_MS)).status ?? {};
    process.kill(qemuOf(guest, primary?.node ?? ""), "SIGKILL");
    const hasSettled = (vm: ProtectedVm): boolean =>
      ![undefined, primary?.node].includes(vm.status?.primary?.node) &&
      (reprotect === "Manual" ? vm.status?.staleClaims !== undefined : isReady(vm));
    await this.#platform.waitForProtectedVm(name, hasSettled, TIMEOUT_MS);
  }

  /** Backs up under writing clients, deletes the namespace and restores it. */
  async loseAndRestore({ missedFailover, laterFailover }: Failovers = {}): Promise<RestoreResult> {
    const firstConnection = this.#firstConnection;
    const before = await this.#waitFor(({ status }) => status?.primary !== undefined);
    const recorded = before.map(({ status }) => status?.primary?.node ?? "");
    const primaries = recorded.map((node, index) => (vms[index]?.name === missedFailover ? otherNode(node) : node));
    await this.#failOverWithoutOperator(before.find(({ metadata }) => metadata.name === missedFailover));
    const clients = await Promise.all(vms.map((vm) => ClusterWitness.watch(this.#platform, vm, { firstConnection })));
    const confirmed = clients.map(({ confirmedCounts }) => confirmedCounts);
    this.#firstConnection += confirmed[0]?.length ?? 0;
    const backup = await this.#backUp(this.#platform);
    await this.#scaleOperator(components.operator.all);
    // The VMs get ahead of their backup.
    await Promise.all(clients.map((client) => client.waitForReplies().then(() => client.expectNothingLost())));
    await (laterFailover === undefined ? undefined : this.failOver(laterFailover, "Automatic"));

    log("deleting the namespace");
    await kubectl(this.#platform, "label", "namespace", tenantNamespace, "twinrun.dev/allow-delete=true");
    await kubectl(this.#platform, "delete", "namespace", tenantNamespace, `--timeout=${TIMEOUT_MS}ms`);
    expect(await kubectl(this.#platform, "get", "guestpairs", "--all-namespaces", "--output=name")).toBe("");

    log("restoring");
    await backup.restore();
    await this.#waitFor((vm) => hasReason(vm, "RestoreUnconfirmed"));
    expect(await kubectl(this.#platform, "get", "vmi", "-n", tenantNamespace, "--output=name")).toBe("");
    await Promise.all(vms.map(({ name }, index) => this.#confirm(name, recorded[index] ?? "", primaries[index] ?? "")));
    const restored = await this.#waitFor(isReady);
    for (const [index, { status }] of restored.entries()) {
      const primary = primaries[index] ?? "";
      expect(status).toMatchObject({ guest: before[index]?.status?.guest, primary: { node: primary } });
      const guest = status?.guest ?? "";
      const disks = nodes.map((node) =>
        vms[index] === template ? rootOf(guest, node) + devicePathOf("disk") : diskOf(guest, node),
      );
      for (const [connection, count] of (confirmed[index] ?? []).entries()) {
        expect(count).toBeGreaterThan(0);
        expect(disks.flatMap((disk) => findMissingInImage([disk], firstConnection + connection, count) ?? [])).toEqual(
          [],
        );
      }
      expect(await this.#listSockets(guest, otherNode(primary))).not.toBe("");
      // The two snapshots were taken at different times.
      execFileSync("cmp", [`--bytes=${defaultDiskBytes.busybox}`, ...disks]);
      log(`${guest} is protected on ${primary}, with ${confirmed[index]?.join(" + ") ?? ""} confirmed writes`);
    }
    return { failed: backup.failed, retired: restored.flatMap(({ status }) => status?.retiredVolumes ?? []) };
  }

  async release(name: string, claim: string): Promise<void> {
    await twinrun(this.#platform, "retired", "release", name, claim, "--yes", "-n", tenantNamespace);
    await this.#platform.waitForProtectedVm(name, ({ status }) => status?.retiredVolumes === undefined, TIMEOUT_MS);
  }

  async expectServing(): Promise<void> {
    for (const vm of vms) {
      const client = await ClusterWitness.watch(this.#platform, vm, { firstConnection: this.#firstConnection });
      await client.expectNothingLost();
    }
  }

  /** Follows the operator's advice: first for the node that the backup names, and then for the `current` one. */
  async #confirm(name: string, recorded: string, current: string): Promise<void> {
    const select = async (reason: string, node: string): Promise<void> => {
      const { status } = await this.#platform.waitForProtectedVm(name, (vm) => hasReason(vm, reason), TIMEOUT_MS);
      expect(JSON.stringify(status?.conditions)).toContain(`--force-owner ${node}`);
      expect(() => qemuOf(status?.guest ?? "", recorded)).toThrow();
      // A replica that accepts no primary is safe even if its agent misses the next update.
      expect(await this.#listSockets(status?.guest ?? "", otherNode(recorded))).toBe("");
      const flags = ["--force-owner", node, "--reason", "restore", "--i-know-the-other-side-is-down", "--yes"];
      await twinrun(this.#platform, "failover", name, "-n", tenantNamespace, ...flags);
      log(`${name}: selected ${node} after ${reason}`);
    };
    await select("RestoreUnconfirmed", recorded);
    await (current === recorded ? undefined : select("GenerationConflict", current));
    await this.#setReprotect(name, "Automatic");
  }

  /** Lists the sockets on the port at which the VM's standby accepts a primary. */
  async #listSockets(guest: string, node: string): Promise<string> {
    const output = `--output=jsonpath={.items[?(@.spec.guest=="${guest}")].spec.port}`;
    const port = await kubectl(this.#platform, "get", "guestpairs", "--all-namespaces", output);
    const states = ["state", "listening", "state", "established"];
    const command = ["ss", "--no-header", "--tcp", ...states, "sport", port];
    return port === "" ? "" : this.#platform.lab.node(node).execute(command);
  }

  async #failOverWithoutOperator(vm: ProtectedVm | undefined): Promise<void> {
    if (vm !== undefined) {
      await this.#scaleOperator(0);
      process.kill(qemuOf(vm.status?.guest ?? "", vm.status?.primary?.node ?? ""), "SIGKILL");
    }
  }

  async #scaleOperator(count: number): Promise<void> {
    const inSystem = (...args: readonly string[]): Promise<string> =>
      kubectl(this.#platform, "-n", systemNamespace, ...args);
    await inSystem("scale", "deployment/twinrun-operator", `--replicas=${count}`);
    if (count === 0) {
      await inSystem(
        "wait",
        "--for=delete",
        "pods",
        "--selector=app.kubernetes.io/component=operator",
        "--timeout=120s",
      );
    }
  }

  async #importVm(storageClassName: string): Promise<void> {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-backup-"));
    const [image, manifest] = [join(directory, "disk.raw"), join(directory, "vm.json")];
    const spec = {
      template: { spec: { volumes: null, domain: { devices: { disks: null } } } },
      dataVolumeTemplates: null,
    };
    try {
      writeFileSync(image, "imported");
      truncateSync(image, defaultDiskBytes.busybox);
      const vm = mergeJson(buildProtectedGuest({ ...imported, storageClassName }), {
        spec: { virtualMachineTemplate: { spec } },
      });
      writeFileSync(manifest, JSON.stringify(vm));
      const flags = ["--template", manifest, "--storage-class", storageClassName, "-n", tenantNamespace];
      await twinrun(this.#platform, "import", image, "--format", "raw", ...flags);
    } finally {
      rmSync(directory, { recursive: true });
    }
  }

  async #setReprotect(name: string, reprotect: string): Promise<void> {
    const patch = `--patch=${JSON.stringify({ spec: { failover: { reprotect } } })}`;
    await kubectl(this.#platform, "patch", "pvm", name, "-n", tenantNamespace, "--type=merge", patch);
  }

  #waitFor(condition: (vm: ProtectedVm) => boolean): Promise<readonly ProtectedVm[]> {
    return Promise.all(vms.map(({ name }) => this.#platform.waitForProtectedVm(name, condition, TIMEOUT_MS)));
  }
}
