import { describe, expect, test } from "@jest/globals";
import { aVmi } from "../../../test/fixtures/cluster/hooked-vmi.ts";
import { failureWith, type Names } from "../../../test/fixtures/messages.ts";
import { type DomainEditRequest, DomainFailure, planDomainEdit } from "./domain-edit.ts";
import type { DomainBlocker } from "./domain-blockers.ts";
import { parseVmi } from "./hooked-vmi.ts";

const QEMU = "http://libvirt.org/schemas/domain/qemu/1.0";
const request: DomainEditRequest = {
  guest: "web",
  node: "node-a",
  startedAs: "primary",
  shimPath: "/hooks/lib/shim.so",
};
const standby: DomainEditRequest = { ...request, startedAs: "standby" };
const domain = (content: string, devices = ""): string =>
  `<domain xmlns:qemu='${QEMU}'>${content}<devices>${devices}</devices></domain>`;
const edit = (xml: string, as: DomainEditRequest = request): string => planDomainEdit(xml, as);

describe("memory", () => {
  test.each([
    ["", "<memoryBacking><source type='memfd'/><access mode='shared'/></memoryBacking>"],
    ["<memoryBacking/>", "<memoryBacking><source type='memfd'/><access mode='shared'/></memoryBacking>"],
    [
      "<memoryBacking><locked/><source type='file'/><access mode='private'/></memoryBacking>",
      "<memoryBacking><locked/><source type='memfd'/><access mode='shared'/></memoryBacking>",
    ],
    [
      "<memoryBacking><hugepages/><source type='memfd'/></memoryBacking>",
      "<memoryBacking><hugepages/><source type='memfd'/><access mode='shared'/></memoryBacking>",
    ],
    [
      "<cpu><numa><cell id='0' memAccess='private'/><cell id='1'/></numa></cpu>",
      "<cell id='0' memAccess='shared'/><cell id='1' memAccess='shared'/>",
    ],
  ])("%s is made shared", (given, expected) => {
    expect(edit(domain(given))).toContain(expected);
  });

  test("free page reporting is switched off where it is on", () => {
    expect(edit(domain("", "<memballoon freePageReporting='on'/>"))).toContain("<memballoon freePageReporting='off'/>");
    expect(edit(domain("", "<memballoon model='none'/>"))).toContain("<memballoon model='none'/>");
  });
});

describe("network cards", () => {
  const nic = "<interface type='ethernet'><driver name='vhost' queues='4'/><link state='up'/></interface>";

  // KubeVirt reconciles the link state with the VMI whenever they differ.
  test("vhost is off, queues and the link's state stay, on either side", () => {
    const edited = "<interface type='ethernet'><driver name='qemu' queues='4'/><link state='up'/></interface>";
    expect(edit(domain("", nic))).toContain(edited);
    expect(edit(domain("", nic), standby)).toContain(edited);
    expect(edit(domain("", "<interface type='bridge'/>"), standby)).toContain(
      "<interface type='bridge'><driver name='qemu'/></interface>",
    );
  });
});

describe("the CD drive", () => {
  const [DRIVE, withDrive] = ["ide-cd,bus=ide.5,id=twinrun-cd", { ...request, hasCdDrive: true } as const];
  const machine = (type: string, devices = ""): string =>
    domain(`<os><type machine='${type}'>hvm</type></os>`, devices);
  const sata = (name: string): string => `<disk device='cdrom'><target dev='${name}' bus='sata'/></disk>`;

  test("is added once, and only on request", () => {
    const edited = edit(machine("pc-q35-10.0", sata("sde")), withDrive);
    expect([edited.split(DRIVE).length - 1, edit(edited, withDrive)]).toEqual([1, edited]);
    expect(edit(machine("q35"))).not.toContain(DRIVE);
  });

  test("is left out where QEMU would not start with it", () => {
    expect(edit(machine("q35", sata("sdf")), withDrive)).not.toContain(DRIVE);
    expect(edit(machine("pc-i440fx-10.0"), withDrive)).not.toContain(DRIVE);
  });
});

describe("disks", () => {
  test.each([
    [
      "<disk device='disk'><driver name='qemu' error_policy='report'/></disk>",
      "<driver name='qemu' error_policy='stop'/>",
    ],
    [
      "<disk><driver error_policy='enospace' rerror_policy='report'/></disk>",
      "<driver error_policy='stop' rerror_policy='stop'/>",
    ],
    ["<disk device='disk'><source/></disk>", "<driver error_policy='stop'/>"],
    ["<disk device='cdrom'><driver error_policy='report'/></disk>", "<driver error_policy='report'/>"],
  ])("%s: an error stops the guest instead of reaching it", (given, expected) => {
    expect(edit(domain("", given))).toContain(expected);
  });
});

describe("sleep", () => {
  const pc = (content: string): string => domain(`<os><type arch='x86_64' machine='q35'>hvm</type></os>${content}`);
  const off = (kind: string): string => `<${kind} enabled='no'/>`;

  test.each([
    ["", `<pm>${off("suspend-to-mem")}${off("suspend-to-disk")}</pm>`],
    ["<pm/>", `<pm>${off("suspend-to-mem")}${off("suspend-to-disk")}</pm>`],
    ["<pm><suspend-to-mem enabled='yes'/></pm>", `<pm><suspend-to-mem enabled='yes'/>${off("suspend-to-disk")}</pm>`],
  ])("[sleep-disabled] %s: both kinds are off unless configured", (given, expected) => {
    const edited = edit(pc(given));
    expect(edited).toContain(expected);
    expect(edit(edited)).toBe(edited);
  });

  test("other machines than PCs have no such setting", () => {
    expect(edit(domain("<os><type arch='aarch64' machine='virt'>hvm</type></os>"))).not.toContain("<pm>");
  });
});

describe("emulator", () => {
  const withScript = { ...request, emulatorPath: "/hooks/lib/start-qemu.sh" };

  test.each(["", "<emulator>/usr/libexec/qemu-kvm</emulator>"])("the start script replaces %j", (given) => {
    const edited = edit(domain("", given), withScript);
    expect(edited).toContain("<devices><emulator>/hooks/lib/start-qemu.sh</emulator></devices>");
    expect(edited).not.toContain("TWINRUN_SHIM");
    expect(edit(edited, withScript)).toBe(edited);
  });

  test("another hook's emulator stays, and gets the shim whatever its name", () => {
    const edited = edit(domain("", "<emulator>/opt/vmm</emulator>"), withScript);
    expect(edited).toContain("<devices><emulator>/opt/vmm</emulator></devices>");
    expect(edited).toContain("name='TWINRUN_SHIM' value='1'");
  });
});

describe("command line", () => {
  test("only the standby waits for a state", () => {
    const incoming = "<qemu:arg value='-incoming'/><qemu:arg value='defer'/>";
    expect(edit(domain(""))).not.toContain(incoming);
    expect(edit(domain(""), standby)).toContain(incoming);
  });

  test.each([
    [undefined, undefined],
    ["on", undefined],
    ["off", "off"],
    ["all", "all"],
    ["false", "off"],
  ])("twinrun.dev/speedups: %s reaches the shim as %s", (speedups, value) => {
    const edited = edit(domain(""), { ...request, ...parseVmi(aVmi({ speedups })) });
    expect(/'TWINRUN_SPEEDUPS' value='(\w*)'/.exec(edited)?.[1]).toBe(value);
  });

  test("other hooks' QEMU settings are preserved, with their preloaded libraries after the shim", () => {
    const arg = `<qemu:arg value="-fw_cfg"/>`;
    const given = `<qemu:commandline>${arg}<qemu:env name='LD_PRELOAD' value='/a.so /b.so'/></qemu:commandline>`;
    const edited = edit(domain(given));
    expect(edited).toContain(arg);
    expect(edited).toContain("<qemu:env name='LD_PRELOAD' value='/hooks/lib/shim.so:/a.so:/b.so'/>");
  });

  test.each([
    ["as Go's libvirtxml writes it", `<domain><commandline xmlns='${QEMU}'/></domain>`, "<arg value='-mon'/>"],
    ["with another prefix", `<domain xmlns:q='${QEMU}'><q:commandline/></domain>`, "<q:arg value='-mon'/>"],
    ["missing, with its namespace", "<domain/>", `<qemu:commandline xmlns:qemu='${QEMU}'>`],
    ["of another namespace", "<domain><commandline/></domain>", `<commandline/><memoryBacking>`],
  ])("the element %s", (_, given, expected) => {
    expect(edit(given)).toContain(expected);
    expect(edit(edit(given))).toBe(edit(given));
  });

  test("an earlier edit with other values is replaced, not doubled", () => {
    const earlier = edit(domain(""), { ...request, node: "node-b", shimPath: "/other.so" }).replace(
      "path=/var/run",
      "path=/elsewhere",
    );
    const edited = edit(earlier);
    expect(edited).toContain("value='node-a'");
    expect(edited.match(/id=twinrun,/g)).toHaveLength(1);
    expect(edited).not.toContain("/elsewhere");
  });
});

describe("refusals", () => {
  const disk = (attributes: string, content = ""): string =>
    `<disk ${attributes}>${content}<alias name='ua-data'/><target dev='vdb'/></disk>`;

  const overlay = (over: string): string => {
    const source = "<source file='/var/run/kubevirt-ephemeral-disks/disk-data/data/disk.qcow2'/>";
    const backing = `<backingStore type='file'><format type='raw'/><source file='${over}'/></backingStore>`;
    return disk("type='file'", `<driver type='qcow2'/>${source}${backing}`);
  };
  const ephemeral = overlay("/var/run/kubevirt-private/vmi-disks/data/disk.img");

  test.each<[xml: string, code: DomainBlocker["code"], message: Names]>([
    [domain("<launchSecurity type='sev'/>"), "MemoryEncrypted", "launchSecurity"],
    [domain("", "<interface type='vhostuser'/>"), "DeviceWritesMemoryFromOutside", "interface (vhostuser)"],
    [domain("", "<interface type='vdpa'/>"), "DeviceWritesMemoryFromOutside", "masquerade"],
    [domain("", "<interface type='hostdev'/>"), "DeviceIsOfTheHost", []],
    [domain("", "<interface type='user'/>"), "OutputCannotBeHeld", []],
    [domain("", "<interface type='direct'/>"), "OutputCannotBeHeld", []],
    [domain("", "<filesystem type='mount'/>"), "DeviceWritesMemoryFromOutside", "virtiofsd"],
    [domain("", "<hostdev mode='subsystem'/>"), "DeviceIsOfTheHost", []],
    [domain("", "<vsock/>"), "DeviceWritesMemoryFromOutside", "vsock"],
    [domain("", "<shmem name='a'/>"), "DeviceWritesMemoryFromOutside", "shmem"],
    [domain("", "<tpm><backend type='passthrough'/></tpm>"), "DeviceIsOfTheHost", "tpm"],
    [domain("<features><hyperv mode='passthrough'/></features>"), "StateCannotBeSaved", "hypervPassthrough"],
    [domain("", "<memory model='virtio-mem'/>"), "MemoryHotplug", "maxGuest"],
    [domain("", "<video><driver name='vhostuser'/></video>"), "DeviceWritesMemoryFromOutside", "video"],
    [domain("", disk("type='vhostuser'")), "DeviceWritesMemoryFromOutside", "data"],
    [domain("", disk("device='lun'")), "DeviceIsOfTheHost", "data"],
    [domain("", disk("", "<shareable/>")), "DiskIsShared", "data"],
    [domain("", disk("", "<driver type='qcow2'/>")), "DiskNotRaw", ["data", "qcow2"]],
    [domain("", ephemeral), "DiskNotRaw", ["data", "qcow2"]],
    [
      domain("", disk("", "<driver type='qcow2'/><source file='/cbt/data.qcow2'><dataStore type='file'/></source>")),
      "DiskNotRaw",
      ["data", "changed block tracking"],
    ],
  ])("%s", (xml, code, message) => {
    expect(() => edit(xml)).toThrow(
      expect.objectContaining({
        detail: { code: "DomainNotProtectable", obstacles: [expect.objectContaining({ code })] },
      }),
    );
    expect(() => edit(xml)).toThrow(failureWith("DomainNotProtectable", message));
  });

  test("all blockers are reported at once", () => {
    const xml = domain("<launchSecurity/>", "<vsock/><hostdev/>");
    expect(() => edit(xml)).toThrow(/launchSecurity.* · vsock.* · hostdev/);
    expect(() => edit(xml)).toThrow(DomainFailure);
  });

  test("read-only disks may be of any format", () => {
    const readonly = disk("", "<readonly/><driver type='qcow2'/>") + disk("device='cdrom'", "<driver type='qcow2'/>");
    expect(() => edit(domain("", readonly))).not.toThrow();
  });

  test("pod-local images are accepted, because they are converted to raw later", () => {
    const empty = disk("", "<driver type='qcow2'/><source file='/var/run/libvirt/empty-disks/data.qcow2'/>");
    const container = overlay("/var/run/kubevirt/container-disks/disk_0.img");
    expect(() => edit(domain("", container + empty))).not.toThrow();
  });

  test("a document that is not a domain is refused", () => {
    expect(() => edit("<network/>")).toThrow(failureWith("NoDomain", "<network>"));
  });
});

test("an emulated TPM is left as it is", () => {
  const tpm = "<tpm model='tpm-crb'><backend type='emulator' version='2.0' persistent_state='yes'/></tpm>";
  expect(edit(domain("", tpm))).toContain(tpm);
});

test.each([
  "<disk><driver type='raw' iothread='2'/></disk>",
  "<disk><driver type='raw'><iothreads><iothread id='1'/></iothreads></driver></disk>",
  "<controller type='scsi'><driver iothread='1' queues='2'/></controller>",
])("%s loses its I/O thread", (device) => {
  const edited = edit(domain("", device));
  expect(edited).not.toContain("iothread");
  expect(edit(edited)).toBe(edited);
});
