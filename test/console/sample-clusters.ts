/** Sample cluster: API objects with a protected VM in each state. All names are invented. */
import { present } from "../../src/lib/assert.ts";
import { type Json, readObject } from "../../src/lib/json-merge.ts";
import { buildMonitoredShop } from "../fixtures/monitoring/monitored-vms.ts";
import type { FakeApiServer, FakeObject } from "../fixtures/cluster/fake-api-server.ts";
import { ago, withPatch, buildInstallation, condition, type Moment } from "./sample-installation.ts";
import type { VaultVm } from "../../src/api/vault-vms.ts";

type VmOptions = {
  readonly name: string;
  readonly namespace: string;
  readonly status: Json;
  readonly mode?: string;
};

const buildHardware = (): Json => ({
  phase: "Applied",
  cpus: 2,
  memory: "4Gi",
  disks: [
    { name: "system", bytes: 20 * 2 ** 30 },
    { name: "orders", bytes: 100 * 2 ** 30 },
  ],
  interfaces: [{ name: "lan", network: "lan" }],
});

const buildVm = ({ name, namespace, status, mode = "FaultTolerant" }: VmOptions): FakeObject =>
  ({
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "ProtectedVM",
    metadata: { name, namespace, uid: `${namespace}/${name}`, creationTimestamp: "2026-01-31T08:00:00Z" },
    spec: {
      mode,
      virtualMachineRef: { name },
      placement: { nodeSelector: { rack: "1" } },
      checkpoint: { maxAddedLatencyMs: 50 },
      storage: { first: {}, second: {} },
    },
    status: {
      hardware: buildHardware(),
      addresses: [{ network: "lan", address: `10.20.0.${3 * name.length}` }],
      ...status,
    },
  }) as FakeObject;

const side = (node: string): Json => ({ node, vmi: { namespace: "shop", name: `web-${node}` } });

const lostNode = (nowMs: number, minutes: number, repaired?: number): Json => ({
  node: "node-a",
  component: "host",
  code: "Silent",
  message: "its agent has been silent on every link for 500 ms",
  firstAt: ago(nowMs, minutes),
  lastAt: ago(nowMs, minutes),
  count: 1,
  ...(repaired === undefined ? {} : { repairedAt: ago(nowMs, repaired) }),
  incidents: [],
  done: "the standby took over, and a new standby is created on another node",
  remedy: "see why node-a is off, and switch it on again",
  state: repaired === undefined ? "OutOfService" : "InService",
});

const isolatedDisk = (nowMs: number): Json => ({
  node: "node-c",
  component: "disk/orders",
  code: "WriteFailed",
  message: "input/output error",
  firstAt: ago(nowMs, 50),
  lastAt: ago(nowMs, 31),
  count: 3,
  repairedAt: ago(nowMs, 30),
  incidents: [],
  done: "no new standby is created there",
  remedy: "replace the disk of node-c",
  state: "Isolated",
});

function buildProtected({ nowMs }: Moment): Json {
  const since = ago(nowMs, 39);
  return {
    conditions: [
      condition("Ready", "True", since, "Protected", "the standby on node-c is in sync"),
      condition("Reconciling", "False", since, "Settled", "the cluster matches the spec"),
      condition("InSync", "True", since, "Protected", "the standby holds every acknowledged checkpoint"),
      condition("QuorumReachable", "True", since, "Reachable", "the quorum is reachable"),
      condition("Running", "True", since, "Running", "the VM runs on node-b"),
    ],
    guest: "web-0a1b2c3d",
    term: 4,
    primary: side("node-b"),
    standby: { ...side("node-c"), lagMs: 14 },
    checkpoint: {
      perSecond: 37.5,
      pause: { p50Ms: 5.1, p99Ms: 9.8 },
      addedLatency: { p50Ms: 12.3, p99Ms: 24.6 },
      dirtyPagesP50: 412,
      epoch: 8_505_213,
    },
    disks: [
      { name: "system", syncPercent: 100 },
      { name: "orders", syncPercent: 100 },
    ],
    links: [
      { name: "replication-1", alive: true, carriesData: true, rttMs: 0.21 },
      { name: "replication-2", alive: true, carriesData: false, rttMs: 0.24 },
    ],
    lastFailover: {
      cause: "node-a was silent on every link",
      at: ago(nowMs, 43),
      detectionMs: 500,
      durationMs: 133,
      epoch: 8_412_077,
    },
    faults: [lostNode(nowMs, 43, 25)],
    history: [
      { at: since, primary: "node-b", standby: "node-c", ready: true, says: "the standby on node-c is in sync" },
      { at: ago(nowMs, 42), primary: "node-b", standby: "node-c", ready: false, says: "node-c receives a copy" },
      { at: ago(nowMs, 43), primary: "node-b", ready: false, says: "node-a went silent, and node-b took over" },
      {
        at: ago(nowMs, 1_500),
        primary: "node-a",
        standby: "node-b",
        ready: true,
        says: "the standby on node-b is in sync",
      },
    ],
  };
}

function buildCopying({ nowMs }: Moment): Json {
  const since = ago(nowMs, 2);
  return {
    ...buildProtected({ nowMs }),
    conditions: [
      condition("Ready", "False", since, "Synchronising", "node-c receives a copy"),
      condition("Reconciling", "True", since, "Synchronising", "node-c receives a copy"),
      condition("InSync", "False", since, "Synchronising", "a full resync is in progress"),
      condition("Running", "True", since, "Running", "the VM runs on node-b"),
    ],
    disks: [
      { name: "system", syncPercent: 100 },
      { name: "orders", syncPercent: 58 },
    ],
    resync: { percent: 62.3, leftBytes: 4_120_000_000, secondsLeft: 74 },
    faults: [lostNode(nowMs, 2.5)],
  };
}

function buildStalled({ nowMs }: Moment): Json {
  const since = ago(nowMs, 26);
  const remedy =
    "only node-b has the label rack=1 and is ready: switch node-a on again, or give another node that label";
  return {
    conditions: [
      condition("Ready", "False", since, "Stalled", "no standby can be created"),
      condition("Stalled", "True", since, "NodesMissing", remedy),
      condition("Running", "True", since, "Running", "the VM runs on node-b"),
    ],
    primary: side("node-b"),
    faults: [lostNode(nowMs, 26), isolatedDisk(nowMs)],
  };
}

const buildOff = ({ nowMs }: Moment): Json => ({
  conditions: [condition("Running", "False", ago(nowMs, 190), "Stopped", "the guest has shut itself down")],
  power: { phase: "Stopped", message: "the guest has shut itself down" },
});

const buildMachineSpec = (name: string, disks: readonly string[]): Json => ({
  template: {
    spec: {
      domain: {
        cpu: { cores: 2 },
        memory: { guest: "4Gi" },
        devices: {
          disks: disks.map((disk) => ({ name: disk, disk: { bus: "virtio" } })),
          interfaces: [{ name: "lan", bridge: {} }],
        },
      },
      networks: [{ name: "lan", multus: { networkName: "lan" } }],
      volumes: disks.map((disk) => ({ name: disk, persistentVolumeClaim: { claimName: `${name}-${disk}` } })),
    },
  },
});

/** A VirtualMachine, and the claims of its disks. */
function buildMachine(key: string, disks: readonly string[], devices: Json = {}): readonly FakeObject[] {
  const [namespace = "", name = ""] = key.split("/");
  const metadata = { name, namespace, uid: `vm-${name}` };
  const machine = {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata,
    spec: buildMachineSpec(name, disks),
  };
  const claims = disks.map((disk, index) => ({
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { name: `${name}-${disk}`, namespace },
    spec: { storageClassName: "local", resources: { requests: { storage: index === 0 ? "20Gi" : "100Gi" } } },
  }));
  return [
    withPatch(machine, {
      status: { printableStatus: "Running" },
      spec: { runStrategy: "Manual", template: { spec: { domain: { devices } } } },
    }),
    ...claims,
  ];
}

/** Adds a DRPolicy to the VM, and recovery points of which the latest is `minutes` old. */
function addPoints(vm: FakeObject, { nowMs }: Moment, minutes: number): FakeObject {
  const isFresh = minutes < 1;
  const test = { at: ago(nowMs, 55), passed: true, message: "the guest agent answered" };
  const points = [0, 1, 2, 60, 120].map((older) => ({
    number: 1_440 - older,
    at: ago(nowMs, minutes + older),
    kind: older < 60 ? "Crash" : "Application",
    bytes: (3 + older) * 1_400_000,
    ...(older === 60 ? { test } : {}),
  }));
  const violation = isFresh
    ? { from: ago(nowMs, 3_000), until: ago(nowMs, 2_996), reason: "VaultUnreachable" }
    : { from: ago(nowMs, minutes - 1), reason: "LinkTooSlow" };
  const fresh = isFresh
    ? condition(
        "RecoveryPointFresh",
        "True",
        ago(nowMs, 2_996),
        "Fresh",
        "the latest recovery point is no older than 60 s",
      )
    : condition(
        "RecoveryPointFresh",
        "False",
        violation.from,
        "LinkTooSlow",
        "the VM writes faster than the WAN link can replicate",
      );
  const { conditions } = (vm as FakeObject & { readonly status: { readonly conditions: readonly Json[] } }).status;
  return withPatch(vm, {
    spec: { disasterRecovery: { policyRef: { name: "far-away" } } },
    status: {
      conditions: [...conditions, fresh],
      snapshots: { items: [{ name: "before-patch", point: 1_100, at: ago(nowMs, 340), kind: "Application" }] },
      disasterRecovery: {
        policy: "far-away",
        objectiveSeconds: 60,
        newestPoint: ago(nowMs, minutes),
        ageSeconds: Math.round(60 * minutes),
        backlogBytes: minutes * 9e7,
        points,
        countedSince: ago(nowMs, 20_000),
        lapses: [violation],
      },
    },
  });
}

/** VMs recovered from this site's vault: a passed test, a takeover in progress, and a completed one. */
export function buildRecoveredVms({ nowMs }: Moment): readonly FakeObject[] {
  const build = (name: string, use: string, status: Json, recovery: Json): FakeObject => {
    const guest = `plant/${name.replace("-recovery-test", "")}`;
    return withPatch(buildVm({ name, namespace: "plant", status }), {
      spec: { virtualMachineRef: null, recoverFrom: { guest, use, reason: "flood" } },
      status: { recovery: { use, guest, site: "hamburg", point: 812, at: ago(nowMs, 95), disks: [], ...recovery } },
    });
  };
  const ready = (is: string, reason: string, message: string): Json => ({
    conditions: [condition("Ready", is, ago(nowMs, 4), reason, message)],
  });
  const test = { result: "Passed", message: "the guest agent responded", at: ago(nowMs, 4) };
  return [
    build("mes-recovery-test", "Test", ready("True", "TestPassed", test.message), { test }),
    build("scada", "Takeover", ready("False", "Creating", "the volumes are filled"), {
      disks: [{ bytes: 100, filledBytes: 41 }],
    }),
    build("historian", "Takeover", buildProtected({ nowMs }), { completedAt: ago(nowMs, 80) }),
  ];
}

/** The ordinary VMI of a VirtualMachine of the sample cluster. */
export function buildRunningInstance(key: string, nodeName: string): FakeObject {
  const [namespace = "", name = ""] = key.split("/");
  const metadata = { name, namespace, uid: `vmi-${name}` };
  const spec = readObject(buildMachineSpec(name, ["system"]), "template", "spec");
  return withPatch(
    { apiVersion: "kubevirt.io/v1", kind: "VirtualMachineInstance", metadata },
    { spec, status: { phase: "Running", nodeName } },
  );
}

/** A ProtectedVM for billing, which is unprotected in the sample cluster. */
export const buildLiveVm = (status: Json): FakeObject => buildVm({ name: "billing", namespace: "shop", status });

const buildEvent = ({ nowMs }: Moment, type: string, reason: string, note: string): FakeObject =>
  ({
    apiVersion: "events.k8s.io/v1",
    kind: "Event",
    metadata: { name: `web.${reason}`, namespace: "shop", uid: `event-${reason}` },
    eventTime: ago(nowMs, reason.length),
    type,
    reason,
    note,
    regarding: { kind: "ProtectedVM", namespace: "shop", name: "web" },
  }) as FakeObject;

/** The GuestPair of web with the reports of both agents, and one event each for it and for the standby's VMI. */
export function buildPairOfWeb(moment: Moment): readonly FakeObject[] {
  const report = (node: string, role: string): Json => ({
    node,
    role,
    state: "protected",
    reportedAt: ago(moment.nowMs, 0.1),
    term: 4,
    epoch: 8_505_213,
    syncPercent: 100,
    takeoversCount: 0,
    conditions: [condition("InSync", "True", ago(moment.nowMs, 39), "Protected", "")],
    links: [{ name: "replication-1", alive: true, rttMs: 0.21 }],
  });
  const metadata = { name: "web-0a1b2c3d", namespace: "twinrun" };
  const sides = [report("node-b", "primary"), report("node-c", "standby")];
  const replicas = sides.map(({ node }, index) => ({
    node,
    links: [{ name: "replication-1", host: `198.51.100.${12 + index}` }],
  }));
  const eventOf = (kind: string, { name, namespace }: typeof metadata, note: string): FakeObject =>
    withPatch(buildEvent(moment, "Normal", kind, note), {
      metadata: { namespace },
      regarding: { kind, name, namespace },
    });
  return [
    withPatch(
      { apiVersion: "twinrun.dev/v1alpha1", kind: "GuestPair", metadata },
      { spec: { sides: replicas }, status: { sides } },
    ),
    eventOf("GuestPair", metadata, "both sides are connected"),
    eventOf("VirtualMachineInstance", { name: "web-node-c", namespace: "shop" }, "the instance has started"),
  ];
}

/** A string that runs a script unless it is rendered as text. */
export const XSS_PAYLOAD = `<img src=x onerror="document.title='harmed'"><script>document.title='harmed'</script>\u202Etxt`;

/** An invented day with a busy afternoon and a nightly backup. */
function buildUsageOfWeb({ nowMs }: Moment): FakeObject {
  const samples = Array.from({ length: 288 }, (_none, index) => {
    const load = Math.cos((index - 60) / 80) ** 4 + (index ** 3 % 17) / 120;
    return {
      at: ago(nowMs, 5 * (287 - index)),
      seconds: 300,
      cpuPercent: Math.round(6 + 55 * load),
      memoryMiB: Math.round(2_000 + 600 * load),
      iops: Math.round(20 + 180 * load + (Math.abs(index - 200) < 5 ? 600 : 0)),
      packets: Math.round(40 + 700 * load),
      p50Ms: Math.round(8 + 7 * load),
      p99Ms: Math.round(15 + 16 * load),
    };
  });
  const head = {
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "UsageHistory",
    metadata: { name: "web", namespace: "shop" },
  };
  return withPatch(head, { spec: { protectedVmUid: "shop/web" }, status: { samples } });
}

/** The vault's VMs, not in start order. */
export function buildVaultVms({ nowMs }: Moment): readonly VaultVm[] {
  const build = (guest: string, order: number): VaultVm => ({
    guest,
    uid: guest.replace("/", "-"),
    site: "hamburg",
    namespace: guest.split("/")[0],
    isAllowed: guest.startsWith("shop/"),
    mode: "FaultTolerant",
    start: { order },
    point: { number: 812, at: ago(nowMs, 14) },
    bytes: 10 * guest.length * 2 ** 30,
  });
  return [build("shop/checkout", 20), build("shop/stock-db", 10), build("shop/directory", 0), build("lab/build", 20)];
}

/** A cluster with a VM in each state. */
export const buildSampleCluster = (moment: Moment): readonly FakeObject[] => [
  addPoints(buildVm({ name: "ledger", namespace: "bank", status: buildStalled(moment) }), moment, 7),
  buildVm({ name: "orders-db", namespace: "shop", status: buildCopying(moment) }),
  addPoints(buildVm({ name: "web", namespace: "shop", status: buildProtected(moment) }), moment, 0.4),
  buildVm({ name: "mail", namespace: "office", status: buildProtected(moment), mode: "HighAvailability" }),
  buildVm({ name: "test-old", namespace: "office", status: buildOff(moment) }),
  buildUsageOfWeb(moment),
  ...buildInstallation(moment),
  ...buildMachine("shop/web", ["system", "orders"]),
  ...["shop/billing", "shop/orders-db", "bank/ledger", "office/mail", "office/test-old"].flatMap((key) =>
    buildMachine(key, ["system"]),
  ),
  ...buildMachine("shop/render", ["system"], { gpus: [{ name: "gpu", deviceName: "example.com/GPU" }] }),
  buildEvent(moment, "Normal", "FailedOver", "node-b resumed from checkpoint 8412077"),
  buildEvent(moment, "Warning", "Unprotected", "the VM is running without a standby"),
];

/** Protected VMs with probes. All except cache replace VMs of the sample cluster. */
export const buildMonitoredVms = (moment: Moment): readonly FakeObject[] =>
  Object.entries(buildMonitoredShop(moment.nowMs)).map(([name, parts]) =>
    withPatch(buildVm({ name, namespace: name === "mail" ? "office" : "shop", status: buildProtected(moment) }), parts),
  );

export const buildManyVms = (count: number, moment: Moment): readonly FakeObject[] => {
  const status = buildProtected(moment);
  return Array.from({ length: count }, (_none, index) => buildVm({ name: `vm-${index}`, namespace: "load", status }));
};

/** The longest valid object name. */
export const LONG_NAME = "w".repeat(253);

/** The sample cluster with web called {@link LONG_NAME}, and {@link XSS_PAYLOAD} in every message and in all other names. */
export function buildXssCluster(moment: Moment): readonly FakeObject[] {
  const { web, "orders-db": database } = buildMonitoredShop(moment.nowMs);
  const slowWeb = {
    ...web,
    status: { monitoring: { ...web.status.monitoring, slowdown: database.status.monitoring.slowdown } },
  };
  const samples = buildSampleCluster(moment).map((each) =>
    each.kind === "ProtectedVM" && each.metadata.name === "web" ? withPatch(each, slowWeb) : each,
  );
  const objects = JSON.stringify([...samples, ...buildRecoveredVms(moment)], (field, value: unknown) => {
    if (typeof value !== "string" || field === "kind") {
      return value;
    }
    const isMessage = ["message", "note", "remedy", "says", "subject", "command"].includes(field);
    const isNamed = [
      "node-b",
      "campus",
      "hall-north",
      "far-away",
      "lan",
      "replication-1",
      "hamburg",
      "payments",
    ].includes(value);
    return value === "web" ? LONG_NAME : isMessage || isNamed ? `${value} ${XSS_PAYLOAD}` : value;
  });
  return JSON.parse(objects) as readonly FakeObject[];
}

/** The object as the API server has it now. Names of the samples are unique within their kind. */
export const findSample = (api: FakeApiServer, kind: string, name: string): FakeObject =>
  present(
    api.objects.find((each) => each.kind === kind && each.metadata.name === name),
    `${kind} ${name}`,
  );

/** Changes an object by a merge patch, as the operator or somebody else would. */
export function changeSample(api: FakeApiServer, kind: string, name: string, patch: Json): void {
  api.put(withPatch(findSample(api, kind, name), patch));
}
