/** From the statuses of ProtectedVMs, through the operator's report, to the alerts that leave the watchdog. */
import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildPairOn } from "../../../../test/fixtures/cluster/pairs-on.ts";
import { monitoring } from "../../../api/monitoring.ts";
import type { ProbeStatus, Slowdown } from "../../../api/monitoring-status.ts";
import { WATCHDOG_REPORT_BYTES_MAX, parseWatchdogReport } from "../../api/watchdog-report.ts";
import { present } from "../../../lib/assert.ts";
import { type Alert, encodeAlert, parseAlert } from "./alerts.ts";
import { encodeOperatorReport } from "./operator-report.ts";
import type { MonitoredVm } from "./service-report.ts";
import { startWatch, stepWatch } from "./watch-state.ts";

const at = "2026-01-31T10:42:00Z";
const MESSAGE =
  "db is slow since 10:42: 354 ms instead of 94. 218 of the extra 260 ms are disk requests of volume data on node-a.";
const PROBLEM = "nothing listens on port 80: start the service, or correct the port";
const slowDisk: Slowdown = {
  probe: "web",
  since: at,
  latencyMs: 354,
  causes: ["Disk"],
  shares: [{ layer: "Disk", ms: 218, subject: "volume data on node-a" }],
  unexplainedMs: 42,
  says: MESSAGE,
  remedy: { says: "A switchover moves db to node-b.", command: "kubectl twinrun switchover db -n shop" },
};
const waitsFor = (subject: string): Slowdown => ({
  ...slowDisk,
  causes: ["Dependency"],
  shares: [{ layer: "Dependency", ms: 250, subject }],
});

type Given = {
  readonly namespace?: string;
  readonly slowdown?: Slowdown;
  readonly dependsOn?: readonly string[];
  readonly notify?: Record<string, string>;
  readonly warning?: string;
  readonly isDown?: boolean;
};

function buildVm(name: string, state: ProbeStatus["state"], given: Given = {}): MonitoredVm {
  const { namespace = "shop", dependsOn = [], notify, slowdown = state === "Slow" ? slowDisk : undefined } = given;
  const spec = monitoring.parse({
    probes: [{ name: "web", port: 80, http: { path: "/health?token=SECRET" } }],
    dependsOn: dependsOn.map((protectedVm) => ({ protectedVm })),
  });
  const primary = given.isDown === true ? undefined : { node: "node-a", vmi: { namespace, name } };
  const probes = [
    { name: "web", state, warning: given.warning, trouble: { Failing: PROBLEM, Unknown: "SECRET" }[state as string] },
  ];
  return {
    metadata: { namespace, name },
    spec: { monitoring: { ...spec, notify } },
    status: { guest: `${name}-0a1b2c3d`, term: 1, primary, monitoring: { at, probes, slowdown } },
  };
}

const encode = (protectedVms: readonly MonitoredVm[], pairs: readonly ReturnType<typeof buildPairOn>[] = []): string =>
  encodeOperatorReport({ nodes: [], agents: [], pairs, sitePairs: [], protectedVms });

/** A time interval. Without `vms` the operator is silent, and so is a node that is null. */
type Interval = {
  readonly seconds?: number;
  readonly vms?: readonly MonitoredVm[];
  readonly operator?: object;
  readonly a?: object | null;
  readonly b?: object | null;
};

const db = ["db-0a1b2c3d"];

/** Returns the alerts that are sent. Every source reports every five seconds. */
function simulate(...intervals: readonly Interval[]): readonly Alert[] {
  const settings = { sites: { "": ["node-a", "node-b"] }, expects: [], hasExternalService: false };
  const alerts: Alert[] = [];
  let state = startWatch(0);
  let nowMs = 0;
  for (const { seconds = 120, vms, operator, a = { runs: db }, b = { standsBy: db } } of intervals) {
    const reported = {
      "node/node-a": a,
      "node/node-b": b,
      operator: vms === undefined ? null : { ...(JSON.parse(encode(vms)) as object), ...operator },
    };
    const events = Object.entries(reported)
      .filter(([, received]) => received !== null)
      .map(([source, received]) => ({
        source,
        report: present(parseWatchdogReport(JSON.stringify(received)), "a valid report"),
      }));
    for (const endMs = nowMs + seconds * 1_000; nowMs < endMs; nowMs += 5_000) {
      for (const event of events) {
        const step = stepWatch(state, { tag: "reportReceived", ...event }, settings, nowMs);
        state = step.state;
        alerts.push(...step.effects.map(({ incident }) => encodeAlert(incident, { details: false }, nowMs)));
      }
    }
  }
  return alerts;
}

const list = (alerts: readonly Alert[]): readonly string[] =>
  alerts.map(({ labels, endsAt }) => {
    // The clock starts at 0, and an open alert ends a day ahead.
    const what = Date.parse(endsAt) < 24 * 3_600_000 ? "over" : labels["alertname"];
    return `${labels["incident"] ?? ""} ${what ?? ""}`;
  });

const [healthy, slow, failing] = [[buildVm("db", "Met")], [buildVm("db", "Slow")], [buildVm("db", "Failing")]];
const [SLOW, FAILING, OVER] = ["TwinrunServiceSlow", "TwinrunServiceFailing", "over"].map(
  (what) => `service/shop/db ${what}`,
);
const takenOver = { a: null, b: { runsAlone: db, peersSilent: ["node-a"] } };

test("a slow service is one notification with message and remedy, however its values change, and one more at its end", () => {
  const slower = [buildVm("db", "Slow", { slowdown: { ...waitsFor("Service pay"), says: "Other values." } })];
  const alerts = simulate({ vms: slow }, { vms: slower }, { vms: healthy });
  expect(list(alerts)).toEqual([SLOW, OVER]);
  expect(alerts[0]?.annotations).toMatchObject({
    summary: textWith(MESSAGE, "web", "shop/db", "1970-01-01T00:00:00Z"),
    remedy: textWith("db", "node-b", "kubectl twinrun switchover db -n shop"),
  });
  expect(alerts[0]?.labels).toMatchObject({ severity: "warning", namespace: "shop", name: "db" });
});

test("a failing service is critical, and its notification has the prober's remedy but nothing of the request", () => {
  const vms = [...failing, buildVm("other", "Unknown")];
  expect(simulate({ vms })).toMatchObject([{ labels: { severity: "critical" }, annotations: { remedy: PROBLEM } }]);
  expect(encode(vms)).not.toContain("SECRET");
});

test.each<[string, readonly Interval[], readonly (string | undefined)[]]>([
  ["a probe fails for half a minute", [{ vms: failing, seconds: 30 }, { vms: healthy }], []],
  ["a slowdown meets the objective", [{ vms: [buildVm("db", "Met", { slowdown: slowDisk })] }], []],
  ["a slow service begins to fail", [{ vms: slow }, { vms: failing }], [SLOW, OVER, FAILING]],
  ["the operator falls silent", [{ vms: slow }, { seconds: 900 }, { vms: slow }], [SLOW]],
  ["the prober is gone", [{ vms: slow }, { vms: [buildVm("db", "Unknown")] }, { vms: slow }], [SLOW]],
  ["the guest is deleted", [{ vms: slow }, { vms: [] }], [SLOW, OVER]],
  ["the guest's node is lost", [{ vms: healthy }, { vms: failing, ...takenOver }], ["node/node-a TwinrunNodeLost"]],
  [
    "the node of a slow guest is lost",
    [{ vms: slow }, { vms: slow, ...takenOver }],
    [SLOW, "node/node-a TwinrunNodeLost"],
  ],
  [
    "a guest fails that has a new standby since its node was lost",
    [{ vms: healthy }, { vms: failing, a: null, b: { runs: db, peersSilent: ["node-a"] } }],
    ["node/node-a TwinrunNodeLost", FAILING],
  ],
  [
    "nobody runs the guest",
    [{ vms: healthy }, { vms: failing, a: { standsBy: db } }],
    ["guest/db-0a1b2c3d TwinrunGuestDown"],
  ],
  ["its node is in maintenance", [{ vms: slow, operator: { nodes: [{ name: "node-b", isPlanned: true }] } }], []],
  ["its agent is being replaced", [{ vms: slow, a: { runs: db, isLeaving: true } }], []],
])("%s", (_when, intervals, expected) => {
  expect(list(simulate(...intervals))).toEqual(expected);
});

test("the notification of a lost node names its guests with affected services", () => {
  const [lost] = simulate({ vms: healthy }, { vms: failing, ...takenOver });
  expect(lost?.annotations["done"]).toEqual(textWith("shop/db"));
});

test("a guest that has shut itself down is not reported", () => {
  const report = encode([buildVm("db", "Failing", { isDown: true })], [buildPairOn("db", { isShutDown: true })]);
  expect(parseWatchdogReport(report)?.services).toEqual({ troubled: [], unclear: [], leftOutCount: 0 });
});

test.each([{ guestState: "Paused" }, { power: { phase: "Stopping", message: "stopping" } }] as const)(
  "failed probes are not reported with %j",
  (status) => {
    const vm = buildVm("db", "Failing");
    const report = encode([{ ...vm, status: { ...vm.status, ...status } }], []);
    expect(parseWatchdogReport(report)?.services).toEqual({ troubled: [], unclear: [], leftOutCount: 0 });
  },
);

describe("dependencies", () => {
  const ledger = buildVm("ledger", "Slow", { dependsOn: ["db"], slowdown: waitsFor("db: volume data on node-a") });
  const web = buildVm("web", "Slow", { dependsOn: ["ledger"], slowdown: waitsFor("ledger -> db: volume data") });

  test.each(["Slow", "Met"] as const)(
    "one that slows others down is the only incident, if it is %s itself",
    (state) => {
      const alerts = simulate({ vms: [web, ledger, buildVm("db", state, { slowdown: slowDisk })] }, { vms: healthy });
      expect(list(alerts)).toEqual([SLOW, OVER]);
      expect(alerts[0]?.annotations["summary"]).toEqual(textWith(MESSAGE, "ledger", "web"));
    },
  );

  const failsWith = (name: string, other: string, namespace = "shop"): MonitoredVm =>
    buildVm(name, "Failing", { dependsOn: [other], namespace });

  test.each<[string, readonly MonitoredVm[], readonly (string | undefined)[]]>([
    ["one that fails", [failsWith("web", "db"), ...failing], [FAILING]],
    ["two that fail in a circle", [failsWith("web", "db"), failsWith("db", "web")], [FAILING]],
    [
      "a circle that others lead into",
      [failsWith("app", "web"), failsWith("web", "db"), failsWith("db", "web"), failsWith("wiki", "app")],
      [FAILING],
    ],
    ["one that is down", [failsWith("web", "db"), buildVm("db", "Unknown", { isDown: true })], []],
    [
      "a namesake in another namespace",
      [failsWith("web", "db", "blog"), ...failing],
      ["service/blog/web TwinrunServiceFailing", FAILING],
    ],
    [
      "a slow one that is not to blame",
      [buildVm("web", "Slow", { dependsOn: ["db"] }), ...slow],
      [SLOW, "service/shop/web TwinrunServiceSlow"],
    ],
  ])("%s", (_what, vms, expected) => {
    expect(list(simulate({ vms }))).toEqual(expected);
  });
});

describe("a tenant's labels", () => {
  const notify = {
    team: "payments",
    severity: "none",
    node: "node-b",
    name: "other",
    "a-b": "c",
    __name__: "x",
    empty: "",
  };
  const labelled = (state: ProbeStatus["state"]): readonly MonitoredVm[] => [buildVm("db", state, { notify })];
  const own = { source: "watchdog", team: "payments", guest: "db-0a1b2c3d" };

  test("are on the notifications of its service, unless they are Twinrun's own or Alertmanager would refuse them", () => {
    const ofService = { alertname: "TwinrunServiceSlow", incident: "service/shop/db", namespace: "shop", name: "db" };
    const expected = { ...own, ...ofService, severity: "warning" };
    expect(simulate({ vms: labelled("Slow") })[0]?.labels).toEqual(expected);
    const unfiltered = { namespace: "shop", name: "db", guest: own.guest, probe: "web", labels: notify };
    expect(simulate({ vms: [], operator: { services: { troubled: [unfiltered], unclear: [] } } })[0]?.labels).toEqual(
      expected,
    );
  });

  test("are on the notification that its guest is down, also while the operator is silent", () => {
    const [down] = simulate({ vms: labelled("Met") }, {}, { a: { standsBy: db } });
    const ofGuest = { alertname: "TwinrunGuestDown", incident: "guest/db-0a1b2c3d", severity: "critical" };
    expect(down?.labels).toEqual({ ...own, ...ofGuest });
  });

  test("do not take the notification of a node away from its administrators", () => {
    const [lost] = simulate({ vms: labelled("Met") }, { vms: labelled("Met"), ...takenOver });
    expect(Object.keys(lost?.labels ?? {}).sort()).toEqual(["alertname", "incident", "node", "severity", "source"]);
  });

  test("stay as they were until the incident ends, also for a watchdog that adopts it", () => {
    const changed = [buildVm("db", "Slow", { notify: { team: "other" } })];
    const [opened, ended] = simulate({ vms: labelled("Slow") }, { vms: changed }, { vms: healthy });
    expect(ended?.labels).toEqual(opened?.labels);
    const adopted = present(parseAlert(present(opened, "a notification")), "it is an incident");
    expect(encodeAlert(adopted, { details: false }, 0).labels).toEqual(opened?.labels);
  });
});

describe("the size of the message", () => {
  const many = (count: number, state: ProbeStatus["state"], given: Given = {}): readonly MonitoredVm[] =>
    Array.from({ length: count }, (_, index) =>
      buildVm(`a-${index}`, state, { notify: { team: "ü".repeat(9) }, ...given }),
    );

  test.each([20, 100, 1_000])(
    "stays within the limit with %i unhealthy guests of one tenant, and another tenant is still notified",
    (count) => {
      const text = encode([...many(count, "Slow", { namespace: "blog" }), ...slow]);
      expect(new TextEncoder().encode(text).length).toBeLessThanOrEqual(WATCHDOG_REPORT_BYTES_MAX);
      const { troubled = [], leftOutCount = 0 } = parseWatchdogReport(text)?.services ?? {};
      expect(troubled.map(({ name }) => name)).toContain("db");
      expect(troubled.length + leftOutCount).toBe(count + 1);
    },
  );

  test("has space for the labels of 500 guests", () => {
    expect(parseWatchdogReport(encode(many(500, "Met")))?.audiences?.[0]?.guests).toHaveLength(500);
  });

  test("ends no incident of a guest that does not fit", () => {
    const crowded = [...many(200, "Failing"), ...slow];
    expect(list(simulate({ vms: slow }, { vms: crowded, seconds: 40 }))).toEqual([SLOW]);
  });
});

test("a watchdog ignores fields that a newer operator adds to its report", () => {
  const report = { nodes: [{ name: "node-a" }], services: { troubled: [], unclear: [], more: 1 }, ofTomorrow: [{}] };
  expect(parseWatchdogReport(JSON.stringify(report))?.nodes).toHaveLength(1);
});

describe("a probe warning", () => {
  const warning = "the certificate expired: renew it";
  const warned = { vms: [buildVm("db", "Met", { warning, notify: { team: "shop" } })], seconds: 400 };
  const [opened, ended] = ["probe/shop/db/web TwinrunProbeWarning", "probe/shop/db/web over"];

  test("notifies the VM's team once, and again at its end", () => {
    const alerts = simulate(warned, { vms: healthy });
    expect(list(alerts)).toEqual([opened, ended]);
    expect(alerts[0]).toMatchObject({
      labels: { severity: "warning", team: "shop" },
      annotations: { remedy: warning },
    });
  });

  test("is not reported if it is brief, and outlasts the operator's silence", () => {
    expect(simulate({ ...warned, seconds: 120 }, { vms: healthy, seconds: 400 })).toEqual([]);
    expect(list(simulate(warned, { seconds: 900 }))).toEqual([opened]);
  });

  test("displaces no failing service from a full report, and stays open if it does not fit", () => {
    const many = Array.from({ length: 200 }, (_, index) => buildVm(`a${index}`, "Met", { warning }));
    const vms = [...many, buildVm("db", "Failing", { warning: warning.repeat(2) })];
    expect(encode(vms).length).toBeLessThanOrEqual(WATCHDOG_REPORT_BYTES_MAX);
    expect(list(simulate(warned, { vms }))).toEqual([opened, FAILING]);
  });
});
