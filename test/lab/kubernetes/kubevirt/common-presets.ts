/** The hardware settings of every instance type and preference that KubeVirt installs (common-instancetypes 1.7); pure. */
import { type Json, mergeJson } from "../../../../src/lib/json-merge.ts";

type Entry = readonly [name: string, spec: Json];

/** `sizes` is a list of `SIZE:CPUS:MEMORY`. */
const series = (prefix: string, sizes: string, common: (cpus: number) => Json, suffix = ""): Entry[] =>
  sizes.split(" ").map((size) => {
    const [name = "", cpus, guest] = size.split(":");
    const spec = { cpu: { guest: Number(cpus) }, memory: { guest } };
    return [`${prefix}.${name}${suffix}`, mergeJson(spec, common(Number(cpus)))];
  });

const fromMicro =
  "micro:1:1Gi small:1:2Gi medium:1:4Gi large:2:8Gi xlarge:4:16Gi 2xlarge:8:32Gi 4xlarge:16:64Gi 8xlarge:32:128Gi";
const fromNano = `nano:1:512Mi ${fromMicro}`;
const computeSizes = "medium:1:2Gi large:2:4Gi xlarge:4:8Gi 2xlarge:8:16Gi 4xlarge:16:32Gi 8xlarge:32:64Gi";
const memorySizes = "large:2:16Gi xlarge:4:32Gi 2xlarge:8:64Gi 4xlarge:16:128Gi 8xlarge:32:256Gi";
const networkSizes = "medium:4:4Gi large:4:8Gi xlarge:8:16Gi 2xlarge:16:32Gi 4xlarge:32:64Gi 8xlarge:64:128Gi";
const dedicated = { dedicatedCPUPlacement: true, isolateEmulatorThread: true };
const pinned = { ...dedicated, numa: { guestMappingPassthrough: {} } };
const huge = (pageSize: string): Json => ({ hugepages: { pageSize } });

export const commonInstancetypes: ReadonlyMap<string, Json> = new Map([
  ...series("u1", `${fromNano} 2xmedium:2:4Gi`, () => ({})),
  ...series("o1", fromNano, () => ({ memory: { overcommitPercent: 50 } })),
  ...series("d1", `${fromNano} 2xmedium:2:4Gi`, () => ({ cpu: dedicated, ioThreadsPolicy: "auto" })),
  ...series("n1", networkSizes, () => ({ cpu: dedicated, memory: huge("1Gi") })),
  ...series("rt1", fromMicro, () => ({ cpu: { ...pinned, realtime: {} }, memory: huge("1Gi") })),
  ...Object.entries({ "": huge("2Mi"), "1gi": huge("1Gi") }).flatMap(([suffix, memory]) => [
    ...series("m1", memorySizes, () => ({ memory }), suffix),
    ...series(
      "cx1",
      computeSizes,
      (maxSockets) => ({ cpu: { ...pinned, maxSockets }, memory, ioThreadsPolicy: "auto" }),
      suffix,
    ),
  ]),
]);

const family = (names: string, ...parts: readonly Json[]): Entry[] =>
  names.split(" ").map((name) => [name, parts.reduce((spec, part) => mergeJson(spec, part), {})]);

const buses = (disk: string, nic: string): Json => ({
  devices: { preferredDiskBus: disk, preferredInterfaceModel: nic },
});
const linux = mergeJson(buses("virtio", "virtio"), { devices: { preferredRng: {} } });
const ioThread = { devices: { preferredDiskDedicatedIoThread: true } };
const tablet = {
  devices: { preferredAutoattachInputDevice: true, preferredInputBus: "virtio", preferredInputType: "tablet" },
};
const secureBoot = { features: { preferredSmm: {} }, firmware: { preferredEfi: { secureBoot: true } } };
const secureAmd64 = { ...secureBoot, preferredArchitecture: "amd64" };
const spread = (ratio?: number): Json => ({
  cpu: { preferredCPUTopology: "spread", spreadOptions: { across: "SocketsCoresThreads", ratio } },
  devices: { preferredNetworkInterfaceMultiQueue: true },
});
const headless = {
  devices: {
    preferredAutoattachGraphicsDevice: false,
    preferredAutoattachMemBalloon: false,
    preferredAutoattachSerialConsole: true,
  },
};
const enlightenments = "frequencies ipi reenlightenment relaxed reset runtime synic tlbflush vapic vpindex";
const windows = mergeJson(buses("sata", "e1000e"), {
  clock: {
    preferredClockOffset: { utc: {} },
    preferredTimer: {
      hpet: { present: false },
      hyperv: {},
      pit: { tickPolicy: "delay" },
      rtc: { tickPolicy: "catchup" },
    },
  },
  cpu: { preferredCPUTopology: "sockets" },
  devices: { preferredAutoattachInputDevice: true },
  features: {
    preferredAcpi: {},
    preferredApic: {},
    preferredHyperv: {
      ...Object.fromEntries(enlightenments.split(" ").map((name) => [name, {}])),
      spinlocks: { spinlocks: 8191 },
      synictimer: { direct: {} },
    },
  },
  preferredTerminationGracePeriodSeconds: 3600,
});
const virtioWindows = [windows, buses("virtio", "virtio"), tablet, { devices: { preferredVideoType: "virtio" } }];
const tpm = { devices: { preferredTPM: { persistent: true } }, firmware: { preferredEfi: { persistent: true } } };

export const commonPreferences: ReadonlyMap<string, Json> = new Map([
  ...family("alpine cirros linux opensuse.leap opensuse.tumbleweed rhel.7 rhel.8 sles ubuntu", linux),
  ...family("centos.stream9 centos.stream10", linux, ioThread),
  ...family("centos.stream9.desktop centos.stream10.desktop", linux, ioThread, tablet),
  ...family("centos.stream9.dpdk", linux, ioThread, spread(4)),
  ...family("debian linux.efi oraclelinux", linux, { firmware: { preferredEfi: { secureBoot: false } } }),
  ...family("fedora", linux, secureAmd64),
  ...family("legacy", buses("sata", "e1000")),
  ...family("linux.virtiotransitional", linux, { devices: { preferredUseVirtioTransitional: true } }),
  ...family("rhel.7.desktop rhel.8.desktop", linux, tablet),
  ...family("rhel.8.dpdk", linux, spread(4)),
  ...family("rhel.9 rhel.10", linux, ioThread, secureAmd64),
  ...family("rhel.9.desktop", linux, ioThread, secureAmd64, tablet),
  ...family("rhel.9.dpdk", linux, ioThread, secureAmd64, spread(4)),
  ...family("rhel.9.realtime", linux, ioThread, secureAmd64, spread(), headless),
  ...["arm64", "s390x"].flatMap((name) => [
    ...family(`fedora.${name}`, linux, { preferredArchitecture: name }),
    ...family(`rhel.9.${name} rhel.10.${name}`, linux, ioThread, { preferredArchitecture: name }),
  ]),
  ...family("windows.2k3", windows, buses("sata", "rtl8139")),
  ...family("windows.2k8", windows, buses("sata", "e1000")),
  ...family("windows.xp windows.7 windows.2k12", windows),
  ...family("windows.7.virtio windows.2k8.virtio windows.2k12.virtio", ...virtioWindows),
  ...family("windows.10 windows.2k16 windows.2k19", windows, secureBoot),
  ...family("windows.10.virtio windows.2k16.virtio windows.2k19.virtio", ...virtioWindows, secureBoot),
  ...family("windows.11 windows.2k22 windows.2k25", windows, secureBoot, tpm),
  ...family("windows.11.virtio windows.2k22.virtio windows.2k25.virtio", ...virtioWindows, secureBoot, tpm),
]);
