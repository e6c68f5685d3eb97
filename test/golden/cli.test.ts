/** Golden output of kubectl twinrun: cli/NAME.txt. UPDATE=1 rewrites the files for review. */
import { describe, expect, test } from "@jest/globals";
import { checkCluster } from "../../src/ui/doctor/core/cluster-checks.ts";
import { COMMAND_NAMES, COMMANDS } from "../../src/ui/cli/command-table.ts";
import { formatVmDescription } from "../../src/ui/cli/display/description.ts";
import { listEventColumns } from "../../src/ui/cli/display/event-table.ts";
import { sortEvents, type KubeEvent, type DrPolicyView } from "../../src/cluster/core/objects/object-views.ts";
import { listFaultColumns, listFaultViews, formatRemedies } from "../../src/ui/core/fault-table.ts";
import { formatFindings } from "../../src/ui/doctor/core/findings.ts";
import { checkGuest } from "../../src/ui/doctor/core/guest-checks.ts";
import { describeFlag, formatCommandHelp, formatCliHelp } from "../../src/ui/cli/help.ts";
import { known } from "../../src/lib/known.ts";
import { guestColumns, summarizeMaintenance } from "../../src/ui/core/node-maintenance.ts";
import { listGuestsOn } from "../../src/ui/core/node-guests.ts";
import { checkNodes } from "../../src/ui/doctor/core/node-checks.ts";
import { checkPolicies } from "../../src/ui/doctor/core/policy-checks.ts";
import {
  encodePoint,
  encodeRpoReportRow,
  listPointColumns,
  listReportColumns,
  summarizeVms,
} from "../../src/ui/core/recovery-table.ts";
import { formatCsv } from "../../src/lib/csv.ts";
import { plainPalette } from "../../src/lib/colors.ts";
import type { GuestPairView } from "../../src/cluster/core/objects/vm-views.ts";
import { listStatusColumns } from "../../src/ui/cli/display/status-table.ts";
import { formatTable } from "../../src/lib/table.ts";
import type { Condition } from "../../src/api/conditions.ts";
import { encodeMaintenance } from "../../src/cluster/core/objects/maintenance.ts";
import {
  buildClusterFacts,
  buildGuestFacts,
  buildNode,
  buildPod,
  oldKernelReport,
} from "../fixtures/ui/doctor-facts.ts";
import { present } from "../../src/lib/assert.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../fixtures/api/guest-pair-rows.ts";
import { buildPairOn } from "../fixtures/cluster/pairs-on.ts";
import { buildDrPolicy, buildGuestPair, buildSeenFault, recoveryStatus } from "../fixtures/cluster/resources.ts";
import { listPlacementFields } from "../../src/ui/core/described-fields.ts";
import { buildVmView, healthyConditions, buildCondition, nowMs } from "../fixtures/ui/vm-views.ts";
import { expectGolden } from "./golden-text.ts";

const lastFailover = {
  cause: "the primary fell silent",
  at: "2026-01-31T08:24:48Z",
  detectionMs: 500,
  durationMs: 70,
  epoch: 41,
};
const verification = {
  last: {
    at: "2026-01-31T05:12:00Z",
    epoch: 39,
    comparedBytes: 12.4 * 2 ** 30,
    differingBytes: 12_288,
    leftBytes: 0,
    unknownBytes: 0,
  },
  refusal: {
    at: "2026-01-31T08:01:00Z",
    message: "there is no standby in sync to compare: try again once the VM is protected",
  },
};
const group = "shop";
const vms = [
  buildVmView(),
  buildVmView({
    name: "db",
    spec: { failover: { group } },
    status: {
      lastFailover,
      verification,
      disks: [{ name: "system", syncPercent: 99 }],
      resync: { percent: 63.7, leftBytes: 2 ** 30 },
      checkpoint: undefined,
    },
    conditions: [
      buildCondition("Ready", "False", "Synchronising", "the standby is being resynced"),
      buildCondition("InSync", "False", "Synchronising", "63 % of memory and disks"),
    ],
  }),
  buildVmView({
    name: "mail",
    status: { primary: undefined, standby: undefined, checkpoint: undefined, disks: undefined, term: undefined },
    conditions: [
      buildCondition("Ready", "False", "Stalled", "see Stalled"),
      buildCondition("Stalled", "True", "NodesMissing", "node-b does not exist: name another in spec.placement.nodes"),
    ],
  }),
  buildVmView({ name: "new", status: { guest: undefined, primary: undefined, standby: undefined }, conditions: [] }),
];

test("status", () => {
  const table = { withRecovery: false, nowMs };
  expectGolden("status", formatTable(listStatusColumns({ ...table, withNamespace: false, isWide: false }), vms));
  expectGolden("status-wide", formatTable(listStatusColumns({ ...table, withNamespace: true, isWide: true }), vms));
});

describe("recovery points", () => {
  const spec = { virtualMachineRef: { name: "web" }, disasterRecovery: { policyRef: { name: "far-away" } } };
  const fresh = buildCondition(
    "RecoveryPointFresh",
    "True",
    "Fresh",
    "the newest recovery point is no older than 60 s",
  );
  const late = buildCondition("RecoveryPointFresh", "False", "VaultUnreachable", "connection refused");
  const lapses = [{ from: "2026-01-31T08:25:00Z", reason: "VaultUnreachable" }, ...recoveryStatus.lapses];
  const guests = [
    buildVmView({ spec, status: { disasterRecovery: recoveryStatus }, conditions: [...healthyConditions, fresh] }),
    buildVmView({
      name: "db",
      spec,
      status: { disasterRecovery: { ...recoveryStatus, newestPoint: "2026-01-31T08:24:00Z", lapses } },
      conditions: [...healthyConditions, late],
    }),
    buildVmView({ name: "new", spec }),
  ];

  test("in the status, and in the description of a guest whose points are late", () => {
    const columns = listStatusColumns({ withNamespace: false, withRecovery: true, isWide: false, nowMs });
    expectGolden("status-recovery", formatTable(columns, [...guests, buildVmView({ name: "local" })]));
    const fields = formatVmDescription(
      { vm: present(guests[1], "db"), pair: { tag: "absent" }, events: known([]), nowMs },
      plainPalette,
    );
    const start = fields.indexOf("Recovery points:");
    expectGolden("describe-recovery", fields.slice(start, start + 8));
  });

  test("as they are listed", () => {
    const points = guests[0]?.status?.disasterRecovery?.points ?? [];
    expectGolden("recovery-points", formatTable(listPointColumns(nowMs), points));
    expectGolden("recovery-points-csv", formatCsv(points.map(encodePoint)));
  });

  test("in the report, as a table and as CSV", () => {
    const rows = summarizeVms(guests, { nowMs });
    expectGolden("recovery-report", formatTable(listReportColumns({ withNamespace: true, nowMs }), rows));
    expectGolden("recovery-report-csv", formatCsv(rows.map(encodeRpoReportRow)));
  });
});

const event = (reason: string, at: string, difference: Partial<KubeEvent> = {}): KubeEvent => ({
  apiVersion: "events.k8s.io/v1",
  kind: "Event",
  metadata: { name: reason.toLowerCase(), namespace: "shop" },
  reason,
  type: "Normal",
  eventTime: at,
  note: `message of ${reason}`,
  regarding: { kind: "ProtectedVM", namespace: "shop", name: "web" },
  ...difference,
});
const events = [
  event("FailedOver", "2026-01-31T08:24:48Z", { type: "Warning" }),
  event("Protected", "2026-01-31T08:10:00Z"),
  event("Unhealthy", "", {
    eventTime: null,
    deprecatedCount: 5,
    deprecatedLastTimestamp: "2026-01-31T08:29:00Z",
    regarding: { kind: "VirtualMachineInstance", namespace: "shop", name: "web" },
    note: "two\nlines",
  }),
];

test("events", () => {
  const columns = listEventColumns({ withNamespace: true, withObject: true, nowMs });
  expectGolden("events", formatTable(columns, sortEvents(events)));
});

const failed = {
  firstAt: "2026-01-31T08:02:00Z",
  lastAt: "2026-01-31T08:24:10Z",
  incidents: [],
} as const;
const faults = [
  buildSeenFault({
    ...failed,
    component: "host",
    code: "HostSilent",
    state: "Isolated",
    count: 3,
    repairedAt: "2026-01-31T08:25:30Z",
    message: "node-a fell silent on all 2 links at once",
    done: "the VM runs on the reachable node; this node is resynced when it recovers",
    remedy: "find out why the node stopped responding: check its power, kernel log and replication network",
  }),
  buildSeenFault({ ...failed, node: "node-b" }),
  buildSeenFault({
    ...failed,
    component: "link/fast",
    code: "LinkDown",
    state: "InService",
    count: 1,
    repairedAt: "2026-01-31T08:02:40Z",
    clearedAt: "2026-01-31T08:10:00Z",
    message: "no heartbeats arrive over fast from node-b, while another link works",
    done: "replication continues over the other links",
    remedy: "check the cable, the switch and the interface of this link on both nodes",
  }),
];

test("faults", () => {
  const views = listFaultViews([buildVmView({ status: { faults } }), buildVmView({ name: "db" })]);
  const columns = (isWide: boolean) => listFaultColumns({ withNamespace: isWide, withName: true, isWide, nowMs });
  expectGolden("faults", [...formatTable(columns(false), views), ...formatRemedies(views)]);
  expectGolden("faults-wide", formatTable(columns(true), views));
});

describe("describe", () => {
  const members = [{ name: "db", primary: "node-a" }, { name: "web", primary: "node-a" }, { name: "cache" }];
  const report = { reportedAt: "2026-01-31T08:29:55Z" };
  const traffic = { mibPerSecond: 43.31, nodePeakMiBPerSecond: 88, heldToMiBPerSecond: 44.96 };
  const sides = [
    { ...buildReportedSide("node-a", buildReport()), ...report, traffic },
    {
      ...buildReportedSide("node-b", buildReport({ role: "standby" })),
      ...report,
      trouble: "QEMU is not running yet: check pod virt-launcher-web",
      wantedShape: "standby",
    },
  ];
  const pair = { ...buildGuestPair(), status: { sides } } as unknown as GuestPairView;

  test("names the preferred node", () => {
    const vm = buildVmView({ spec: { placement: { nodes: ["node-a", "node-b"], preferredNode: "node-b" } } });
    expect(listPlacementFields(vm)).toContainEqual(["Preferred node", "node-b"]);
  });

  test("of one that is protected", () => {
    const vm = buildVmView({
      spec: {
        virtualMachineRef: { name: "web" },
        placement: { nodes: ["node-a", "node-b"], apartFrom: { app: "db", tier: "1" } },
        failover: { detectionTimeoutMs: 500, reprotect: "Automatic", group },
        start: { order: 2, waitSeconds: 300 },
      },
      status: {
        lastFailover,
        verification,
        faults,
        connections: "survive a failover or switchover",
        group: { name: group, node: "node-a", members },
      },
      conditions: healthyConditions,
    });
    expectGolden(
      "describe",
      formatVmDescription({ vm, pair: known(pair), events: known(events), nowMs }, plainPalette),
    );
  });

  test("of one without a status, for a user with few permissions", () => {
    const vm = { ...buildVmView(), status: {} };
    const hidden = { tag: "unknown", why: "guestpairs is forbidden" } as const;
    expectGolden("describe-new", formatVmDescription({ vm, pair: hidden, events: known([]), nowMs }, plainPalette));
  });
});

const buildPolicy = (name: string, certificateEndsAt: string, ...conditions: readonly Condition[]): DrPolicyView => ({
  ...buildDrPolicy({}, { certificateEndsAt, conditions }),
  metadata: { name },
});
const policies = [
  buildPolicy(
    "far-away",
    "2026-02-09T08:30:00Z",
    buildCondition("Ready", "True", "Usable", "VMs can use it"),
    buildCondition(
      "TargetReachable",
      "False",
      "Unreachable",
      "vault.example.org:7443 is unreachable from node-b: refused",
    ),
    buildCondition("RecoveryPointsFresh", "False", "Late", "shop/web (VaultUnreachable)"),
  ),
  buildPolicy(
    "new",
    "",
    buildCondition("Ready", "False", "Stalled", "there is no Secret twinrun/far-away"),
    buildCondition("Stalled", "True", "SecretNotFound", "there is no Secret twinrun/far-away"),
    buildCondition("TargetReachable", "Unknown", "NotReported", "no node has connected to the vault yet"),
    buildCondition("RecoveryPointsFresh", "Unknown", "NoGuests", "no VM uses it yet"),
  ),
];

test("doctor", () => {
  const facts = buildClusterFacts({
    nodes: known([buildNode("node-a"), buildNode("node-b", { ready: "False" }), buildNode("node-c")]),
    pods: known([
      buildPod("agent", "node-a"),
      buildPod("agent", "node-b", "True", { ...oldKernelReport, swapBytes: 2 ** 32, hasSeccompFilter: true }),
      buildPod("agent", "node-c"),
      buildPod("quorum", "node-c"),
    ]),
    drPolicies: known(policies),
    certificates: { tag: "unknown", why: 'User "tenant" cannot list resource "secrets"', isDenied: true },
  });
  const groups = [
    checkCluster(facts),
    ...checkNodes(facts),
    ...checkPolicies(facts),
    checkGuest(facts, buildGuestFacts()),
  ];
  expectGolden("doctor", formatFindings(groups, plainPalette, false));
  expectGolden("doctor-wide", formatFindings(groups, plainPalette, true));
});

test("maintenance", () => {
  const guests = [
    buildPairOn("web", { runsOn: "node-b", settledFor: "node-a@then" }),
    buildPairOn("db", { runsOn: "node-a" }),
    buildPairOn("mail", { isShutDown: true }),
  ];
  const mark = encodeMaintenance({ by: "root", since: "then", reason: "kernel update", wasCordoned: false });
  const node = buildNode("node-a", { annotations: { "twinrun.dev/maintenance": mark } });
  const facts = { node, nodes: [node, buildNode("node-b")], pairs: guests, pods: known([]) };
  expectGolden("maintenance", [...formatTable(guestColumns, listGuestsOn(facts)), summarizeMaintenance(facts).message]);
});

test("the help of a flag describes no other command", () => {
  const labels = COMMAND_NAMES.flatMap((name) =>
    Object.keys(COMMANDS[name].flags).flatMap((flag) => {
      const help = describeFlag(name, flag);
      const others = COMMAND_NAMES.filter((other) => other !== name).join("|");
      return new RegExp(`\\b(${others})(:| uses| detects)`).test(help) ? [`${name} --${flag}`] : [];
    }),
  );
  expect(labels).toEqual([]);
});

test("[cli-help] help", () => {
  expectGolden("help", formatCliHelp());
  expectGolden(
    "help-commands",
    COMMAND_NAMES.filter((name) => name !== "help").flatMap((name) => [`=== ${name}`, ...formatCommandHelp(name), ""]),
  );
});
