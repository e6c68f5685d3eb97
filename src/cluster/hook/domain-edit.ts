/**
 * Libvirt domain edit that prepares a guest for protection. It is pure and idempotent: on a retry KubeVirt calls the
 * hook with the edited domain, and QEMU fails on a duplicate ID.
 *
 *   memoryBacking source memfd, access shared    lets the engine map guest memory and track dirty pages
 *   memAccess shared on every NUMA cell          a cell's setting would override the one above
 *   memballoon freePageReporting off             no tracker sees discarded pages, so the shim would have to retain them
 *   interface driver qemu                        vhost would bypass the shim for writes and packets; queues are unchanged
 *   interface mac, TWINRUN_MAC_TRANSLATION       on OVN the VMI has the replica's address, and the agent translates the VM's
 *   disk driver error_policy stop                an I/O error pauses the guest, which resumes on the healthy side
 *   disk and controller without iothread         QEMU can abort when the mirror of such a disk starts or stops
 *   pm suspend-to-mem, suspend-to-disk off       a guest that sleeps when idle is unreachable; explicit settings are preserved
 *   cpu model and features                       those that both nodes have (cpu-edit.ts)
 *   clock timer tsc frequency                    that of the running VM: QEMU rejects a state with another one
 *   -chardev, -mon twinrun                       a second monitor, for the engine
 *   -global migration.send-configuration=off     the saved device state has no such section; both sides must agree
 *   -incoming defer, standby only                QEMU waits for the device state of a takeover
 *   -device ide-cd, on request                   an empty CD drive, which the engine fills while the guest runs
 *   emulator, TWINRUN_QEMU_DIRECTORY             start-qemu.sh, without which KubeVirt's QEMU ignores LD_PRELOAD
 *   LD_PRELOAD, TWINRUN_SHIM, TWINRUN_OUTPUT     the shim, which buffers output until an engine releases it
 *   TWINRUN_SPEEDUPS, on request                 turns the shim's speed-ups off, or on for an untested QEMU
 *   TWINRUN_GUEST, TWINRUN_NODE                  identify this QEMU to the agent
 *
 * A guest that was started without the hook keeps its running machine (machine-edit.ts), including free page reporting,
 * which its balloon driver has negotiated. The shim then retains the reported pages.
 *
 * TWINRUN_RUN_DIRECTORY is omitted on purpose: it marks the QEMUs that a local launcher may kill.
 */
import { CD_DEVICE } from "../../api/cd-drive.ts";
import { formatMacTranslations } from "../../api/mac-translation.ts";
import { QMP_PATH_IN_POD, qemuDeviceOf, qemuEnvironment } from "../../api/vmi-contract.ts";
import { Failure } from "../../lib/failure.ts";
import { planCpuEdit } from "./cpu-edit.ts";
import { listDomainBlockers, type DomainBlocker } from "./domain-blockers.ts";
import type { HookedVmi } from "./hooked-vmi.ts";
import { planMachineEdit } from "./machine-edit.ts";
import {
  escapeXml,
  findChild,
  listChildren,
  parseXml,
  readAttribute,
  readXmlText,
  XmlEdits,
  type XmlElement,
} from "../../lib/xml-document.ts";

export type DomainEditRequest = HookedVmi & {
  /** The shim as virt-launcher sees it. */
  readonly shimPath: string;
  /** start-qemu.sh as virt-launcher sees it; undefined if it cannot be executed there. */
  readonly emulatorPath?: string | undefined;
};

export type DomainFailureDetail =
  | { readonly code: "NoDomain"; readonly root: string }
  | { readonly code: "DomainNotProtectable"; readonly obstacles: readonly DomainBlocker[] };
export class DomainFailure extends Failure<DomainFailureDetail> {}

const QEMU_NAMESPACE = "http://libvirt.org/schemas/domain/qemu/1.0";
/** The executables that start-qemu.sh wraps. */
const STOCK_EMULATOR = /^\/usr\/(libexec\/qemu-kvm|bin\/qemu-system-\w+)$/;
/** Not the hook's own directory: with KubeVirt's feature gate Root, QEMU's user cannot write there. */
const QEMU_COPY_DIRECTORY = "/var/run/kubevirt-private/twinrun-qemu";

/** The domain for QEMU's start; throws a {@link DomainFailure}, a MachineEditFailure or an XmlFailure. */
export function planDomainEdit(originalXml: string, request: DomainEditRequest): string {
  requireProtectable(parseXml(originalXml));
  const { runningMachine } = request;
  const xml = editMachine(originalXml, request);
  const domain = parseXml(xml);
  const edits = new XmlEdits(xml);
  editMemory(domain, edits);
  if (runningMachine === undefined) {
    editBalloon(domain, edits);
    editTsc(domain, request, edits);
  }
  editDevices(domain, edits);
  editMacAddresses(domain, request, edits);
  editIoThreads(domain, edits);
  editSleep(domain, edits);
  const hasStartScript = editEmulator(xml, domain, request, edits);
  editCommandLine(domain, request, hasStartScript, edits);
  return edits.apply();
}

function editMachine(xml: string, { runningMachine, cpu }: DomainEditRequest): string {
  if (runningMachine !== undefined) {
    return planMachineEdit(xml, runningMachine);
  }
  return cpu === undefined ? xml : planCpuEdit(xml, cpu);
}

function requireProtectable(domain: XmlElement): void {
  if (domain.name !== "domain") {
    throw new DomainFailure(
      { code: "NoDomain", root: domain.name },
      `a libvirt domain was expected, not <${domain.name}>`,
    );
  }
  const obstacles = listDomainBlockers(domain);
  if (obstacles.length > 0) {
    const message = `this VM cannot be protected: ${obstacles.map(({ message }) => message).join(" · ")}`;
    throw new DomainFailure({ code: "DomainNotProtectable", obstacles }, message);
  }
}

function editMemory(domain: XmlElement, edits: XmlEdits): void {
  const backing = findChild(domain, "memoryBacking");
  if (backing === undefined) {
    edits.append(domain, "<memoryBacking><source type='memfd'/><access mode='shared'/></memoryBacking>");
  } else {
    setChild(backing, { name: "source", attribute: "type", value: "memfd" }, edits);
    setChild(backing, { name: "access", attribute: "mode", value: "shared" }, edits);
  }
  for (const cell of listChildren(findChild(findChild(domain, "cpu"), "numa"), "cell")) {
    edits.setAttribute(cell, "memAccess", "shared");
  }
}

function editBalloon(domain: XmlElement, edits: XmlEdits): void {
  for (const balloon of listChildren(findChild(domain, "devices"), "memballoon")) {
    if (readAttribute(balloon, "freePageReporting") === "on") {
      edits.setAttribute(balloon, "freePageReporting", "off");
    }
  }
}

function editTsc(domain: XmlElement, { tscFrequency }: DomainEditRequest, edits: XmlEdits): void {
  if (tscFrequency === undefined) {
    return;
  }
  const clock = findChild(domain, "clock");
  const timer = listChildren(clock, "timer").find((each) => readAttribute(each, "name") === "tsc");
  if (timer === undefined) {
    const added = `<timer name='tsc' frequency='${tscFrequency}'/>`;
    edits.append(clock ?? domain, clock === undefined ? `<clock offset='utc'>${added}</clock>` : added);
  } else {
    edits.setAttribute(timer, "frequency", String(tscFrequency));
  }
}

function editDevices(domain: XmlElement, edits: XmlEdits): void {
  const devices = findChild(domain, "devices");
  for (const nic of listChildren(devices, "interface")) {
    setChild(nic, { name: "driver", attribute: "name", value: "qemu" }, edits);
  }
  for (const disk of listChildren(devices, "disk")) {
    if ((readAttribute(disk, "device") ?? "disk") === "disk") {
      setErrorPolicy(disk, edits);
    }
  }
}

function editMacAddresses(domain: XmlElement, { macTranslations = [] }: DomainEditRequest, edits: XmlEdits): void {
  for (const nic of listChildren(findChild(domain, "devices"), "interface")) {
    const alias = readAttribute(findChild(nic, "alias"), "name");
    const translation = macTranslations.find(({ name }) => qemuDeviceOf(name) === alias);
    if (translation !== undefined) {
      setChild(nic, { name: "mac", attribute: "address", value: translation.guest }, edits);
    }
  }
}

/** The guest does not see I/O threads, so a standby without them works for a primary that has them. */
function editIoThreads(domain: XmlElement, edits: XmlEdits): void {
  const devices = ["disk", "controller"].flatMap((name) => listChildren(findChild(domain, "devices"), name));
  for (const driver of devices.flatMap((device) => listChildren(device, "driver"))) {
    edits.removeAttribute(driver, "iothread");
    for (const pool of listChildren(driver, "iothreads")) {
      edits.remove(pool);
    }
  }
}

/** This changes only tables of the firmware, so a standby with it works for a primary that was started without it. */
function editSleep(domain: XmlElement, edits: XmlEdits): void {
  const arch = readAttribute(findChild(findChild(domain, "os"), "type"), "arch") ?? "";
  if (!/^(x86_64|i686)$/.test(arch)) {
    return; // libvirt refuses to start any other machine with it.
  }
  const pm = findChild(domain, "pm");
  const unset = ["suspend-to-mem", "suspend-to-disk"].filter((kind) => findChild(pm, kind) === undefined);
  const settings = unset.map((kind) => `<${kind} enabled='no'/>`).join("");
  if (pm === undefined) {
    edits.append(domain, `<pm>${settings}</pm>`);
  } else if (settings !== "") {
    edits.append(pm, settings);
  }
}

/** Sets the policy for failed writes and, unless the domain says something else, for failed reads. */
function setErrorPolicy(disk: XmlElement, edits: XmlEdits): void {
  const driver = findChild(disk, "driver");
  setChild(disk, { name: "driver", attribute: "error_policy", value: "stop" }, edits);
  if (driver !== undefined && readAttribute(driver, "rerror_policy") !== undefined) {
    edits.setAttribute(driver, "rerror_policy", "stop");
  }
}

/** Returns whether start-qemu.sh starts QEMU. A custom emulator that another hook has set stays. */
function editEmulator(xml: string, domain: XmlElement, { emulatorPath }: DomainEditRequest, edits: XmlEdits): boolean {
  const devices = findChild(domain, "devices");
  if (emulatorPath === undefined || devices === undefined) {
    return false;
  }
  const emulator = findChild(devices, "emulator");
  if (emulator === undefined) {
    edits.append(devices, `<emulator>${escapeXml(emulatorPath)}</emulator>`);
    return true;
  }
  const path = readXmlText(xml, emulator) ?? "";
  if (path !== emulatorPath && !STOCK_EMULATOR.test(path)) {
    return false;
  }
  edits.setText(emulator, emulatorPath);
  return true;
}

function editCommandLine(
  domain: XmlElement,
  request: DomainEditRequest,
  hasStartScript: boolean,
  edits: XmlEdits,
): void {
  const commandLine = new CommandLine(domain, edits);
  const chardev = `socket,id=twinrun,path=${QMP_PATH_IN_POD},server=on,wait=off`;
  commandLine.setArgument("-chardev", chardev, (value) => /^[^,]+,id=twinrun(,|$)/.test(value));
  commandLine.setArgument("-mon", "chardev=twinrun,mode=control");
  commandLine.setArgument("-global", "migration.send-configuration=off");
  if (request.startedAs === "standby") {
    commandLine.setArgument("-incoming", "defer");
  }
  if (request.hasCdDrive === true && hasFreeSataPort(domain)) {
    commandLine.setArgument("-device", `ide-cd,bus=ide.5,id=${CD_DEVICE}`);
  }
  commandLine.setVariable("LD_PRELOAD", joinPreload(request.shimPath, commandLine.readVariable("LD_PRELOAD")));
  if (hasStartScript) {
    // The shim recognizes this QEMU by its name. TWINRUN_SHIM would activate it in the script's shell.
    commandLine.setVariable("TWINRUN_QEMU_DIRECTORY", QEMU_COPY_DIRECTORY);
  } else {
    commandLine.setVariable("TWINRUN_SHIM", "1");
  }
  commandLine.setVariable("TWINRUN_OUTPUT", "held");
  commandLine.setVariable(qemuEnvironment.guest, request.guest);
  commandLine.setVariable(qemuEnvironment.node, request.node);
  if (request.macTranslations !== undefined) {
    commandLine.setVariable(qemuEnvironment.macTranslation, formatMacTranslations(request.macTranslations));
  }
  if (request.speedups !== undefined) {
    commandLine.setVariable(qemuEnvironment.speedups, request.speedups);
  }
  commandLine.close();
}

/** The chipset of a q35 has six SATA ports, and libvirt gives the last to the disk sdf. So the drive moves no other device. */
function hasFreeSataPort(domain: XmlElement): boolean {
  const isOnLastPort = (disk: XmlElement): boolean => {
    const [target, address] = [findChild(disk, "target"), findChild(disk, "address")];
    const isLast = readAttribute(target, "dev") === "sdf" || readAttribute(address, "unit") === "5";
    return readAttribute(target, "bus") === "sata" && isLast;
  };
  const machine = readAttribute(findChild(findChild(domain, "os"), "type"), "machine") ?? "";
  return machine.includes("q35") && !listChildren(findChild(domain, "devices"), "disk").some(isOnLastPort);
}

/** The shim comes first, because the first library that has a symbol is the one that is called. */
function joinPreload(shimPath: string, present = ""): string {
  return [shimPath, ...present.split(/[ :]+/).filter((path) => path !== "" && path !== shimPath)].join(":");
}

type ChildSetting = { readonly name: string; readonly attribute: string; readonly value: string };

function setChild(parent: XmlElement, { name, attribute, value }: ChildSetting, edits: XmlEdits): void {
  const child = findChild(parent, name);
  if (child === undefined) {
    edits.append(parent, `<${name} ${attribute}='${escapeXml(value)}'/>`);
  } else {
    edits.setAttribute(child, attribute, value);
  }
}

/**
 * libvirt's passthrough to QEMU's command line and environment. Its element is known by its namespace: KubeVirt writes
 * `qemu:commandline`, Go's libvirtxml (which KubeVirt uses where a Plugin is installed) `commandline` with an xmlns of its own.
 */
class CommandLine {
  readonly #domain: XmlElement;
  readonly #edits: XmlEdits;
  readonly #element: XmlElement | undefined;
  /** The prefix with its colon; empty if the namespace is the default one. */
  readonly #prefix: string;
  readonly #fragments: string[] = [];

  constructor(domain: XmlElement, edits: XmlEdits) {
    this.#domain = domain;
    this.#edits = edits;
    this.#element = domain.children.find(
      (child) => localNameOf(child.name) === "commandline" && namespaceOf(child, domain) === QEMU_NAMESPACE,
    );
    this.#prefix = this.#element === undefined ? "qemu:" : prefixOf(this.#element.name);
  }

  /** `isSame` matches an existing value to replace. The default is equality. */
  setArgument(flag: string, value: string, isSame = (present: string): boolean => present === value): void {
    const args = listChildren(this.#element, `${this.#prefix}arg`);
    const found = args.find((arg, index) => {
      const before = args[index - 1];
      return readAttribute(before, "value") === flag && isSame(readAttribute(arg, "value") ?? "");
    });
    if (found === undefined) {
      this.#fragments.push(...[flag, value].map((text) => `<${this.#prefix}arg value='${escapeXml(text)}'/>`));
    } else {
      this.#edits.setAttribute(found, "value", value);
    }
  }

  readVariable(name: string): string | undefined {
    return readAttribute(this.#findVariable(name), "value");
  }

  setVariable(name: string, value: string): void {
    const found = this.#findVariable(name);
    if (found === undefined) {
      this.#fragments.push(`<${this.#prefix}env name='${name}' value='${escapeXml(value)}'/>`);
    } else {
      this.#edits.setAttribute(found, "value", value);
    }
  }

  close(): void {
    const { attributes } = this.#domain;
    if (this.#element !== undefined) {
      for (const fragment of this.#fragments) {
        this.#edits.append(this.#element, fragment);
      }
    } else {
      const isDeclared = attributes.some(({ name, value }) => name === "xmlns:qemu" && value === QEMU_NAMESPACE);
      const declaration = isDeclared ? "" : ` xmlns:qemu='${QEMU_NAMESPACE}'`;
      this.#edits.append(
        this.#domain,
        `<qemu:commandline${declaration}>${this.#fragments.join("")}</qemu:commandline>`,
      );
    }
  }

  #findVariable(name: string): XmlElement | undefined {
    return listChildren(this.#element, `${this.#prefix}env`).find((env) => readAttribute(env, "name") === name);
  }
}

const localNameOf = (name: string): string => name.slice(name.indexOf(":") + 1);
const prefixOf = (name: string): string => name.slice(0, name.indexOf(":") + 1);

function namespaceOf(child: XmlElement, domain: XmlElement): string | undefined {
  const prefix = prefixOf(child.name).slice(0, -1);
  const declaration = prefix === "" ? "xmlns" : `xmlns:${prefix}`;
  return readAttribute(child, declaration) ?? readAttribute(domain, declaration);
}
