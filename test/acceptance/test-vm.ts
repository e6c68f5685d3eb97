/** The one VM that the cases share. It is created on demand, and replaced if a failed case has left it unusable. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { isTrue } from "../../src/api/conditions.ts";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { ALLOW_DELETE_LABEL } from "../../src/api/unprotect-options.ts";
import { present } from "../../src/lib/assert.ts";
import { messageOf } from "../../src/lib/failure.ts";
import { type Json, mergeJson, readObject, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import type { Commands } from "./commands.ts";
import type { Guest } from "./guest.ts";
import type { Installation } from "./installation.ts";
import { isOwn, type Manifest, OWN_SELECTOR } from "./manifest.ts";
import { skipUnless } from "./skip.ts";

export type VmStatus = NonNullable<ProtectedVm["status"]>;
export type Role = "primary" | "standby";

/** `adopted`: a VirtualMachine that was protected live. `template`: a ProtectedVM with a template. */
type Form = "any" | "adopted" | "template";

/** Stalled means that the operator waits for a user, but it can pass while a replica is replaced. */
const STALLED_MS_MAX = 45_000;
const RECOVERY_SECONDS = 60;

export function formatVmi(status: VmStatus, role: Role): string {
  const { namespace, name } = present(status[role], `a ${role}`).vmi;
  return `vmi ${name} --namespace ${namespace}`;
}

export class TestVm {
  readonly #commands: Commands;
  readonly #manifest: Manifest;
  readonly #installation: Installation;
  readonly #guest: Guest;
  /** A creation that has failed is not tried again for every case. */
  readonly #creationErrors = new Map<string, string>();
  #hasControl: boolean | undefined;
  #isPrepared = false;
  readonly scope: string;
  /** The name and the namespace, as arguments. */
  readonly target: string;

  constructor(commands: Commands, manifest: Manifest, installation: Installation, guest: Guest) {
    this.#commands = commands;
    this.#manifest = manifest;
    this.#installation = installation;
    this.#guest = guest;
    this.scope = `--namespace ${manifest.namespace}`;
    this.target = `${manifest.name} ${this.scope}`;
  }

  /** Runs a command of the plugin on the VM. */
  twinrun(command: string, flags = ""): Promise<string> {
    return this.#commands.show(
      `kubectl twinrun ${command} ${this.target} ${this.#commands.timeoutFlag} ${flags}`.trim(),
    );
  }

  async patch(kind: "protectedvm" | "vm", patch: Json): Promise<void> {
    await this.#commands.show(`kubectl patch ${kind} ${this.target} --type merge --patch '${JSON.stringify(patch)}'`);
  }

  /** Labels an object that a command may have created, so that {@link remove} deletes it. */
  async markAsOwn(kind: string, name = this.#manifest.name): Promise<void> {
    await this.#commands.show(
      `kubectl label ${kind} ${this.scope} --field-selector metadata.name=${name} ${OWN_SELECTOR}`,
    );
  }

  /** Adds a disk with a restart. In an adopted VM its claim would outlive `unprotect`, and be in the way of the next run. */
  async addDisk(disk: string, otherFlags = ""): Promise<void> {
    await this.expectBoot(async () => {
      await this.twinrun("resize", `--add-disk ${disk}=64Mi --restart now --yes ${otherFlags}`);
      const volumes = readObjects(
        await this.#commands.find(`vm ${this.target}`),
        "spec",
        "template",
        "spec",
        "volumes",
      );
      for (const volume of volumes.filter(({ name }) => name === disk)) {
        await this.markAsOwn(
          "pvc",
          present(readText(volume, "persistentVolumeClaim", "claimName"), "the disk's claim"),
        );
      }
    });
  }

  async read(): Promise<ProtectedVm | undefined> {
    return (await this.#commands.find(`protectedvm ${this.target}`)) as ProtectedVm | undefined;
  }

  async readVmiUid(status: VmStatus, role: Role): Promise<string | undefined> {
    return readText(await this.#commands.find(formatVmi(status, role)), "metadata", "uid");
  }

  async countEvents(reason: string): Promise<number> {
    const selector = `reason=${reason},involvedObject.uid=${(await this.read())?.metadata.uid ?? ""}`;
    const events = await this.#commands.list(`events ${this.scope} --field-selector ${selector}`);
    return events.reduce((sum, event) => sum + Number(readObject(event, "series")["count"] ?? 1), 0);
  }

  /** Provides Twinrun and the manifest's other objects. Throws if the VM's name belongs to somebody else's VM. */
  async prepare(): Promise<void> {
    if (this.#isPrepared) {
      return;
    }
    await this.#installation.provide();
    const found = [await this.read(), this.#hasTemplate ? await this.#commands.find(`vm ${this.target}`) : undefined];
    assert(
      found.every((object) => object === undefined || isOwn(object)),
      `VM ${this.#manifest.name} exists without the label ${OWN_SELECTOR}: delete it, or use another name in GUEST`,
    );
    if (this.#manifest.others.length > 0) {
      await this.#commands.apply(...this.#manifest.others);
    }
    this.#isPrepared = true;
  }

  get #hasTemplate(): boolean {
    return "template" in this.#manifest.template;
  }

  requireTemplate(): void {
    skipUnless(this.#hasTemplate, "the ProtectedVM in GUEST has no virtualMachineTemplate");
  }

  requireDataVolume(): void {
    skipUnless(this.#manifest.dataVolume !== undefined, "the first disk in GUEST is not from dataVolumeTemplates");
  }

  /** Resolves when a VM of this form is protected, and the client is connected. */
  async provide(form: Form = "any"): Promise<VmStatus> {
    if (form !== "any") {
      this.requireTemplate();
    }
    await this.prepare();
    const vm = await this.read();
    const found = vm?.spec.virtualMachineRef === undefined ? "template" : "adopted";
    if (vm === undefined || !["any", found].includes(form) || !(await this.#isUsable())) {
      await this.#create(form === "adopted" ? form : "template");
    }
    return this.waitUntilProtected();
  }

  /** Like {@link provide}, for a case that needs the control service. */
  async provideWithControl(form: Form = "any"): Promise<VmStatus> {
    const status = await this.provide(form);
    // It may start later than the counting service.
    this.#hasControl ??= await this.#guest.query("boot", RECOVERY_SECONDS).then(
      (reply) => /^[\da-f-]{36}$/.test(reply),
      () => false,
    );
    skipUnless(this.#hasControl, "the guest OS has no control service at CONTROL_PORT");
    return status;
  }

  /** The client is disconnected after a failure, and at the start of a run. */
  async #isUsable(): Promise<boolean> {
    try {
      if (!this.#guest.isConnected) {
        await this.waitUntilProtected(0, RECOVERY_SECONDS);
        await this.#guest.connect(RECOVERY_SECONDS);
      }
      return true;
    } catch {
      this.#commands.throwIfInterrupted();
      return false; // The waits have printed the cause.
    }
  }

  async #create(form: Exclude<Form, "any">): Promise<void> {
    const earlier = this.#creationErrors.get(form);
    assert(earlier === undefined, `the VM could not be created earlier: ${earlier ?? ""}`);
    try {
      await this.remove();
      await (form === "adopted" ? this.#protectLive() : this.#commands.apply(this.#manifest.protectedVm));
      await this.waitUntilProtected();
      await this.#guest.connect();
    } catch (error) {
      this.#creationErrors.set(form, messageOf(error));
      throw error;
    }
  }

  async #protectLive(): Promise<void> {
    const [commands, manifest] = [this.#commands, this.#manifest];
    await commands.apply(manifest.encodeVirtualMachine());
    await commands.wait(async () => {
      const status = readObject(await commands.find(`vm ${this.target}`), "status");
      const messages = readObjects(status, "conditions").flatMap((each) => readText(each, "message") ?? []);
      const state = readText(status, "printableStatus") ?? "new";
      return state === "Running" ? undefined : [`the VirtualMachine is ${state}`, ...messages].join("; ");
    });
    await this.#guest.connect();
    const source = readText(await commands.find(`vmi ${this.target}`), "status", "nodeName");
    const nodes = manifest.nodes[0] === source ? manifest.nodes : manifest.nodes.toReversed();
    const timeoutMs = readPath(manifest.protectedVm, "spec", "failover", "detectionTimeoutMs");
    const flags = [
      manifest.formatPlacement(nodes),
      ...(typeof timeoutMs === "number" ? [`--detection-timeout ${timeoutMs}ms`] : []),
      // No flag selects storage, so such a ProtectedVM has to be created from the manifest.
      readPath(manifest.protectedVm, "spec", "storage") === undefined ? "--wait" : "--dry-run",
    ];
    await this.twinrun("protect", flags.join(" ")).finally(() => this.markAsOwn("protectedvm"));
    const placement = nodes.length === 0 ? {} : { nodes };
    const spec = { placement, virtualMachineTemplate: null, virtualMachineRef: { name: manifest.name } };
    await commands.show(
      "kubectl apply --server-side --force-conflicts --filename -",
      mergeJson(manifest.protectedVm, { spec }),
    );
  }

  /** Waits for Ready in this term or a later one. Fails early if the client sees an error or the operator has stalled. */
  async waitUntilProtected(term = 0, seconds?: number): Promise<VmStatus> {
    let status: VmStatus = {};
    let progressedAtMs = Date.now();
    await this.#commands.wait(async () => {
      this.#guest.check();
      const vm = present(await this.read(), "the ProtectedVM");
      status = vm.status ?? {};
      const isStalled = isTrue(status.conditions, "Stalled");
      const condition = status.conditions?.find(({ type }) => type === (isStalled ? "Stalled" : "Ready"));
      const cause =
        condition === undefined ? "the ProtectedVM has no status" : `${condition.reason}: ${condition.message}`;
      progressedAtMs = isStalled ? progressedAtMs : Date.now();
      assert(Date.now() - progressedAtMs < STALLED_MS_MAX, cause);
      if (!isTrue(status.conditions, "Ready")) {
        return cause;
      }
      if (status.power !== undefined) {
        return `the VM is ${status.power.phase}`;
      }
      const isCurrent = status.observedGeneration === vm.metadata.generation && (status.term ?? 0) >= term;
      return isCurrent ? undefined : "the status does not show the change";
    }, seconds);
    return status;
  }

  /** Asserts that the connection survives the action, and that the VM is then protected on the same node or on its standby's. */
  async expectConnectionKept(ends: "there" | "elsewhere", act: (before: VmStatus) => Promise<unknown>): Promise<void> {
    const before = await this.waitUntilProtected();
    await act(before);
    const after = await this.waitUntilProtected((before.term ?? 0) + Number(ends === "elsewhere"));
    await this.#guest.waitForReplies();
    assert.equal(after.primary?.node, before[ends === "there" ? "primary" : "standby"]?.node);
    assert(ends === "elsewhere" || after.term === before.term, "the VM has failed over");
  }

  async storeToken(): Promise<string> {
    const token = randomUUID();
    assert.equal(await this.#guest.query(`store ${token}`), "done");
    return token;
  }

  /** Asserts that the action boots the guest OS again, and that a persistent disk has its last write or `restoredToken`. */
  async expectBoot(act: () => Promise<unknown>, restoredToken?: string): Promise<void> {
    const guest = this.#guest;
    const bootId = await guest.query("boot");
    const token = await this.storeToken();
    guest.check();
    guest.disconnect();
    await act();
    await this.#commands.wait(async () => {
      const reply = await guest.send("boot");
      return { "": "the guest OS does not reply", [bootId]: "the guest OS has not booted again" }[reply];
    });
    if (this.#manifest.dataVolume !== undefined) {
      assert.equal(await guest.query("load"), restoredToken ?? token, "the disk does not have the expected data");
    }
    await guest.connect();
  }

  /** Deletes what the suite has created for the VM, including its disks. */
  async remove(): Promise<void> {
    this.#guest.disconnect();
    const commands = this.#commands;
    const isProtected = (await commands.hasDefinition("protectedvms.twinrun.dev")) && isOwn(await this.read());
    if (isProtected) {
      // Without this consent, the deletion first brings a user's own claims up to date.
      const annotations = this.#manifest.hasForeignDisks ? {} : { "twinrun.dev/discard-disks": "true" };
      await this.patch("protectedvm", { metadata: { labels: { [ALLOW_DELETE_LABEL]: "true" }, annotations } });
      await commands.show(`kubectl delete protectedvm ${this.target} ${commands.timeoutFlag}`);
    }
    const hasCdi = await commands.hasDefinition("datavolumes.cdi.kubevirt.io");
    const kinds = [
      "vm",
      "virtualmachinepreferences",
      ...(hasCdi ? ["datasources.cdi.kubevirt.io", "datavolumes"] : []),
      "pvc",
    ];
    const own = `${kinds.join()} ${this.scope} --selector ${OWN_SELECTOR}`;
    if ((await commands.list(own)).length > 0) {
      await commands.show(`kubectl delete ${own} --ignore-not-found --cascade=foreground ${commands.timeoutFlag}`);
    }
  }
}
