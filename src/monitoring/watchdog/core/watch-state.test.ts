import { describe, expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { parseWatchdogReport, WATCHDOG_REPORT_INTERVAL_MS, type WatchdogReport } from "../../api/watchdog-report.ts";
import { present } from "../../../lib/assert.ts";
import { encodeAlert } from "./alerts.ts";
import { encodeNodeReport } from "./node-report.ts";
import { encodeOperatorReport } from "./operator-report.ts";
import {
  resumeWatch,
  startWatch,
  stepWatch,
  type WatchEffect,
  type WatchdogEvent,
  type WatchSettings,
  type WatchState,
} from "./watch-state.ts";

const buildReport = (report: object): WatchdogReport =>
  present(parseWatchdogReport(JSON.stringify(report)), "the report is valid");

/** The report of each source at a given second; undefined if it is silent. */
type Scenario = Readonly<Record<string, (second: number) => object | undefined>>;
type Given = Partial<WatchSettings> & {
  readonly seconds?: number;
  readonly externalResponds?: boolean;
  /** In this second the watchdog restarts, after twenty seconds of downtime. */
  readonly restartAt?: number;
};

const LOST_AT = 60;
const before = (report: object, later?: object) => (second: number) => (second < LOST_AT ? report : later);
const always = (report: object) => () => report;

/** Simulates a scenario second by second. Sources report every ten seconds, staggered, and at once after a change. */
function simulate(scenario: Scenario, given: Given = {}): readonly (WatchEffect & { readonly second: number })[] {
  const { seconds = 400, externalResponds, restartAt, ...others } = given;
  const settings = { sites: undefined, expects: [], hasExternalService: externalResponds !== undefined, ...others };
  const seen: (WatchEffect & { readonly second: number })[] = [];
  const reported = new Map<string, string>();
  let state = startWatch(0);
  for (let second = 0; second < seconds; second += 1) {
    if (restartAt !== undefined && second >= restartAt - 20 && second < restartAt) {
      continue;
    }
    const events: WatchdogEvent[] = [{ tag: "timePassed" }];
    Object.entries(scenario).forEach(([source, reportAt], index) => {
      const report = reportAt(second);
      const text = JSON.stringify(report);
      if (
        report !== undefined &&
        (text !== reported.get(source) || (second + 3 * index) % (WATCHDOG_REPORT_INTERVAL_MS / 1_000) === 0)
      ) {
        events.push({ tag: "reportReceived", source, report: buildReport(report) });
        reported.set(source, text);
      }
    });
    if (externalResponds === true) {
      events.push({ tag: "externalResponded" });
    }
    if (second === restartAt) {
      state = resumeWatch(JSON.parse(JSON.stringify(state)) as WatchState, second * 1_000);
    }
    for (const event of events) {
      const step = stepWatch(state, event, settings, second * 1_000);
      state = step.state;
      seen.push(...step.effects.map((effect) => ({ ...effect, second })));
    }
  }
  return seen;
}

const list = (effects: readonly WatchEffect[]): readonly string[] =>
  effects.map(({ tag, incident: { subject, code, severity } }) => `${tag} ${subject} ${code} ${severity}`);

const guests = (count: number): string[] => Array.from({ length: count }, (_, index) => `guest-${index}`);
const twoNodes = (count = 1): Scenario => ({
  "node/node-a": before({ runs: guests(count), peersHeard: ["node-b"] }),
  "node/node-b": before(
    { standsBy: guests(count), peersHeard: ["node-a"] },
    { runsAlone: guests(count), peersSilent: ["node-a"] },
  ),
});
const fourNodes = (later: (node: string) => object | undefined): Scenario =>
  Object.fromEntries(["a", "b", "c", "d"].map((name) => [`node/node-${name}`, before({}, later(name))]));
const sites = { east: ["node-a", "node-b"], west: ["node-c", "node-d"] };

describe("grouping into one incident", () => {
  test.each([1, 10, 100])("a lost node with %i guests is one, reported within 30 s", (count) => {
    const [first, ...others] = simulate(twoNodes(count));
    expect(others).toEqual([]);
    expect(list(first === undefined ? [] : [first])).toEqual(["opened node/node-a NodeLost critical"]);
    expect(first?.second).toBeLessThan(LOST_AT + 27);
    expect(first?.incident.startedAtMs).toBe(50_000); // That was its last report.
    expect(first?.incident.notice.users).toEqual(textWith(count === 1 ? [] : String(count)));
  });

  test("a slow disk is not reported as out of service", () => {
    const faults = [{ node: "node-a", component: "disk/data", code: "DiskSlow", firstAt: "2026-01-31T08:00:00Z" }];
    const [opened] = simulate({ "node/node-a": before({}, { faults }) });
    expect(opened?.incident.notice.failed).toEqual(textWith("disk/data", "node-a", "DiskSlow"));
  });

  test("a guest of a lost node that runs nowhere is part of the node's incident", () => {
    const scenario = {
      ...twoNodes(2),
      "node/node-b": before({ standsBy: guests(2) }, { standsBy: guests(2), peersSilent: ["node-a"] }),
    };
    const effects = simulate(scenario);
    expect(list(effects)).toEqual(["opened node/node-a NodeLost critical"]);
    expect(effects[0]?.incident.notice.users).toEqual(textWith("2"));
  });

  test.each<[string, Scenario, Given, readonly string[]]>([
    [
      "a node without guests is lost",
      { "node/node-a": before({}), "node/node-b": always({}) },
      {},
      ["opened node/node-a NodeLost warning"],
    ],
    [
      "a node is silent here, and a peer reaches it",
      { "node/node-a": before({}), "node/node-b": always({ peersHeard: ["node-a"] }) },
      {},
      ["opened node/node-a NodeUnseen warning"],
    ],
    [
      "all nodes of a site are silent",
      fourNodes((node) => ("cd".includes(node) ? {} : undefined)),
      { sites },
      ["opened site/east SiteSilent critical"],
    ],
    [
      "they are silent here, and the other site reaches them",
      fourNodes((node) => ("cd".includes(node) ? { peersHeard: ["node-a", "node-b"] } : undefined)),
      { sites },
      ["opened site/east SiteUnseen warning"],
    ],
    [
      "everybody is silent, and the external service responds",
      fourNodes(() => undefined),
      { sites, externalResponds: true },
      ["opened everything EverythingSilent critical"],
    ],
    [
      "everybody is silent, and so is the external service",
      fourNodes(() => undefined),
      { sites, externalResponds: false },
      [],
    ],
    [
      "the operator is silent",
      { operator: before({ nodes: [{ name: "node-a" }] }), "node/node-a": always({}) },
      { expects: ["operator"], seconds: 700 },
      ["opened operator OperatorSilent warning"],
    ],
    [
      "the operator is silent for four minutes",
      {
        operator: (second) => (second < 60 || second > 300 ? { nodes: [{ name: "node-a" }] } : undefined),
        "node/node-a": always({}),
      },
      { expects: ["operator"], seconds: 700 },
      [],
    ],
    [
      "the always-firing alert is missing",
      { monitoring: before({}), "node/node-a": always({}) },
      { expects: ["monitoring"], seconds: 700 },
      ["opened monitoring MonitoringSilent warning"],
    ],
    [
      "a guest that has run before runs nowhere",
      { "node/node-a": before({ runs: ["web"] }, { standsBy: ["web"] }), "node/node-b": always({ standsBy: ["web"] }) },
      {},
      ["opened guest/web GuestDown critical"],
    ],
    [
      "a guest has shut itself down",
      { "node/node-a": before({ runs: ["web"] }, { ended: ["web"] }), "node/node-b": always({ standsBy: ["web"] }) },
      {},
      [],
    ],
    ["a guest is being created", { "node/node-a": always({ standsBy: ["web"] }) }, {}, []],
    [
      "the quorum is unreachable",
      { "node/node-a": before({}, { isQuorumSilent: true }), "node/node-b": always({}) },
      {},
      ["opened quorum FailoverFrozen critical"],
    ],
    [
      "a cable is cut, which both ends see",
      Object.fromEntries(
        ["node-a", "node-b"].map((node) => [
          `node/${node}`,
          before({}, { faults: [{ node, component: "link/ring", code: "LinkDown", firstAt: "2026-01-31T08:00:00Z" }] }),
        ]),
      ),
      {},
      ["opened link/ring ComponentFailed warning"],
    ],
  ])("%s", (_when, scenario, given, expected) => {
    expect(list(simulate(scenario, given))).toEqual(expected);
  });
});

describe("a guest that is being protected while it runs", () => {
  const order = { attempt: "1", sourceNode: "node-a", maxPauseMs: 300 };
  const reportOf = (source: object, target: object = {}, maxPauseMs = 300): object => {
    const sides = Object.entries({ "node-a": source, "node-b": target }).map(([node, report]) => ({
      node,
      role: "starting",
      liveProtection: { attempt: "1", phase: "Waiting", ...report },
    }));
    const spec = { sides, liveProtection: { ...order, maxPauseMs } };
    const pairs = [{ metadata: { name: "web" }, spec, status: { sides } }] as never;
    return JSON.parse(encodeOperatorReport({ nodes: [], agents: [], sitePairs: [], pairs })) as object;
  };
  const guest = { guest: "web", supervision: "migrating", report: null, faults: [] };
  const migrates = JSON.parse(encodeNodeReport({ guests: [guest], peers: [], isLeaving: false })) as object;
  const [copying, switching] = [reportOf({ phase: "Memory" }), reportOf({ phase: "Switch" })];
  const scenario = { "node/node-a": always(migrates), "node/node-b": always(migrates), operator: always(copying) };

  test.each<[string, Scenario]>([
    ["however long its copy takes", {}],
    ["while the operator is silent", { operator: before(copying) }],
    ["when it has stayed", { operator: before(copying, reportOf({ phase: "Stayed" }, { phase: "Switch" })) }],
    ["for the switch of an earlier attempt", { operator: always(reportOf({ phase: "Switch", attempt: "0" })) }],
    ["when it has moved", { operator: before(copying, reportOf({ phase: "Switch" }, { phase: "Moved" })) }],
    [
      "when it runs on the other node before the operator knows",
      { operator: before(copying, switching), "node/node-b": before(migrates, { runsAlone: ["web"] }) },
    ],
  ])("is no incident %s", (_when, difference) => {
    expect(simulate({ ...scenario, ...difference })).toEqual([]);
  });

  test.each([
    [300, 16],
    [60_000, 75],
  ])("with a pause of %i ms is down when it has been paused for %i s", (maxPauseMs, seconds) => {
    const effects = simulate({ ...scenario, operator: before(copying, reportOf({ phase: "Switch" }, {}, maxPauseMs)) });
    expect(list(effects)).toEqual(["opened guest/web GuestDown critical"]);
    expect(effects[0]?.second).toBe(LOST_AT + seconds);
    expect(effects[0]?.incident.notice.failed).toEqual(textWith("web", "node-a"));
  });

  test.each([
    ["node-b", "copied", copying, textWith()],
    ["node-a", "copied", copying, textWith("1")],
    ["node-b", "switched", switching, textWith("1")],
  ])("is part of the incident of %s, which is lost while it is %s", (node, _phase, later, users) => {
    const operator = (second: number): object => (second < LOST_AT + 10 ? copying : later);
    const effects = simulate({ ...scenario, operator, [`node/${node}`]: before(migrates) });
    expect(list(effects)).toEqual([`opened node/${node} NodeLost critical`]);
    expect(effects[0]?.incident.notice.users).toEqual(users);
  });
});

describe("planned maintenance is not an incident", () => {
  test("a node in maintenance is switched off", () => {
    const nodes = [{ name: "node-a", isPlanned: true }, { name: "node-b" }];
    expect(simulate({ ...twoNodes(), operator: always({ nodes }) })).toEqual([]);
  });

  /** The maintenance of node-a ends in this second. */
  const endMaintenance = (endAt: number, isUp: (second: number) => boolean): Scenario => ({
    "node/node-a": (second) => (isUp(second) ? {} : undefined),
    "node/node-b": always({}),
    operator: (second) => ({ nodes: [{ name: "node-a", isPlanned: second < endAt }, { name: "node-b" }] }),
  });

  test("a maintenance ends while its node still boots", () => {
    expect(simulate(endMaintenance(150, (second) => second < LOST_AT || second > 300))).toEqual([]);
  });

  test.each([
    ["does not come back is reported after five minutes", (second: number) => second < LOST_AT, 450],
    ["is lost just after it is reported as any other", (second: number) => second < 151, 180],
    ["is back and is lost again is reported as any other", (second: number) => second < LOST_AT || second === 200, 230],
  ])("a node whose maintenance has ended and that %s", (_, isUp, second) => {
    const effects = simulate(endMaintenance(150, isUp), { seconds: 500 });
    expect(list(effects)).toEqual(["opened node/node-a NodeLost warning"]);
    expect(effects[0]?.second).toBeCloseTo(second, -1);
  });

  test("an agent is replaced, while its guests keep running", () => {
    const agent = (second: number): object | undefined =>
      second < LOST_AT || second > 180
        ? { runs: ["web"] }
        : second === LOST_AT
          ? { runs: ["web"], isLeaving: true }
          : undefined;
    expect(simulate({ "node/node-a": agent, "node/node-b": always({ standsBy: ["web"] }) })).toEqual([]);
  });
});

describe("the resolution", () => {
  const back = (from: number): Scenario => ({
    "node/node-a": (second) => (second < LOST_AT || second >= from ? {} : undefined),
    "node/node-b": always({}),
  });

  test("is reported once, also by the next process", () => {
    const expected = ["opened node/node-a NodeLost warning", "ended node/node-a NodeLost warning"];
    expect(list(simulate(back(150)))).toEqual(expected);
    expect(list(simulate(back(150), { restartAt: 120 }))).toEqual(expected);
  });

  test("is reported once although its peers reach it before the watchdog does", () => {
    const peer = (second: number): object => (second < LOST_AT || second > 140 ? { peersHeard: ["node-a"] } : {});
    const effects = simulate({ ...back(150), "node/node-b": peer });
    expect(list(effects)).toEqual(["opened node/node-a NodeLost warning", "ended node/node-a NodeLost warning"]);
  });

  test("of a flapping problem is reported after five stable minutes", () => {
    // It is silent for a minute, again and again, for twenty minutes.
    const scenario = {
      ...back(0),
      "node/node-a": (second: number) => (second < 1_200 && second % 120 >= 60 ? undefined : {}),
    };
    const effects = simulate(scenario, { seconds: 2_000 });
    expect(list(effects).map((line) => line.split(" ")[0])).toEqual(["opened", "ended", "opened", "ended"]);
    expect(effects.at(-1)?.second).toBeGreaterThan(1_440);
  });

  test("is not reported because the watchdog itself is isolated", () => {
    const scenario = { "node/node-a": before({}), "node/node-b": (second: number) => (second < 200 ? {} : undefined) };
    const given = { externalResponds: false, seconds: 900 };
    expect(list(simulate(scenario, given))).toEqual(["opened node/node-a NodeLost warning"]);
  });
});

describe("an outage whose nodes return one by one", () => {
  /** Each node is away until its second, and never if it has none. */
  const awayUntil = (seconds: readonly number[]): Scenario =>
    Object.fromEntries(
      ["a", "b", "c", "d"].map((name, index) => [
        `node/node-${name}`,
        (second: number) => (second < LOST_AT || second >= (seconds[index] ?? 0) ? {} : undefined),
      ]),
    );
  const once = (incident: string): string[] => [`opened ${incident} critical`, `ended ${incident} critical`];
  const given = { sites, seconds: 1_200 };

  test("is one incident of the site", () => {
    expect(list(simulate(awayUntil([200, 380]), given))).toEqual(once("site/east SiteSilent"));
  });

  test("is one incident of everything, though the operator is the last", () => {
    const nodes = Object.values(sites).flatMap((names) => names.map((name) => ({ name })));
    const operator = (second: number) => (second < LOST_AT || second > 700 ? { nodes } : undefined);
    const scenario = { ...awayUntil([500, 620, 507, 560]), operator };
    expect(list(simulate(scenario, { ...given, expects: ["operator"] }))).toEqual(once("everything EverythingSilent"));
  });

  test("is no incident if it was the watchdog that was cut off", () => {
    expect(simulate(awayUntil([200, 203, 206, 209]), { ...given, externalResponds: false })).toEqual([]);
  });

  test("leaves a node that stays away as an incident of its own, five minutes later", () => {
    const effects = simulate(awayUntil([200, Infinity]), given);
    expect(list(effects)).toEqual([...once("site/east SiteSilent"), "opened node/node-b NodeLost warning"]);
    expect(effects.at(-1)?.second).toBeLessThan(200 + 310);
  });
});

test("a watchdog that was suspended treats no source as silent", () => {
  const settings = { sites: undefined, expects: [], hasExternalService: false };
  const reportEvent: WatchdogEvent = { tag: "reportReceived", source: "node/node-a", report: buildReport({}) };
  const first = stepWatch(startWatch(0), reportEvent, settings, 0).state;
  const { state } = stepWatch(first, { tag: "timePassed" }, settings, 3_600_000);
  expect(state.incidents).toEqual([]);
});

test("only names, codes and catalogue messages are sent, unless details are enabled", () => {
  const fault = { node: "node-a", component: "disk/root", code: "DiskFailed", firstAt: "2026-01-31T08:00:00Z" };
  const report = { faults: [{ ...fault, message: "SECRET-PATH", done: "SECRET-DONE", remedy: "SECRET-REMEDY" }] };
  const [opened] = simulate({ "node/node-a": before({}, report), "node/node-b": always({}) });
  const incident = present(opened, "a fault is an incident").incident;
  const write = (details: boolean): string => JSON.stringify(encodeAlert(incident, { details }, 0));
  expect(write(false)).not.toContain("SECRET");
  expect(write(true)).toContain("SECRET-PATH");
});

test("in any order of reports there is one incident of a subject at most, and each one ends", async () => {
  const names = ["node-a", "node-b", "node-c"];
  const some = fc.subarray(names);
  const guest = fc.subarray(["web", "db"]);
  const fault = fc.record({
    node: fc.constantFrom(...names),
    component: fc.constantFrom("disk/root", "link/ring"),
    code: fc.constantFrom("DiskFailed", "HostSilent", "CodeOfTomorrow"),
    firstAt: fc.constant("2026-01-31T08:00:00Z"),
  });
  const report = fc.record(
    {
      runs: guest,
      runsAlone: guest,
      standsBy: guest,
      peersHeard: some,
      peersSilent: some,
      isQuorumSilent: fc.boolean(),
      isLeaving: fc.boolean(),
      faults: fc.array(fault, { maxLength: 2 }),
    },
    { requiredKeys: [] },
  );
  const input = fc.record({
    waits: fc.constantFrom(5, 20, 70),
    source: fc.constantFrom(...names.map((name) => `node/${name}`), "operator", "monitoring", "outside"),
    fields: report,
  });
  const settings: WatchSettings = {
    sites: { east: ["node-a", "node-b"], west: ["node-c"] },
    expects: ["operator", "monitoring"],
    hasExternalService: true,
  };
  await fc.assert(
    fc.property(fc.array(input, { maxLength: 25 }), (inputs) => {
      let state: WatchState = startWatch(0);
      let nowMs = 0;
      const open = new Set<string>();
      const step = (event: WatchdogEvent): void => {
        const next = stepWatch(state, event, settings, nowMs);
        state = next.state;
        const subjects = state.incidents.map(({ subject }) => subject);
        expect(new Set(subjects).size).toBe(subjects.length);
        for (const { tag, incident } of next.effects) {
          expect(open.has(incident.subject)).toBe(tag === "ended");
          open[tag === "ended" ? "delete" : "add"](incident.subject);
        }
      };
      const wait = (seconds: number): void => {
        for (let second = 0; second < seconds; second += 5) {
          nowMs += 5_000;
          step({ tag: "timePassed" });
        }
      };
      for (const { waits, source, fields } of inputs) {
        wait(waits);
        step(
          source === "outside"
            ? { tag: "externalResponded" }
            : { tag: "reportReceived", source, report: buildReport(fields) },
        );
      }
      for (let round = 0; round < 40; round += 1) {
        wait(10);
        [...names.map((name) => `node/${name}`), "operator", "monitoring"].forEach((source) => {
          step({ tag: "reportReceived", source, report: buildReport({}) });
        });
      }
      expect([...open]).toEqual([]);
    }),
    { numRuns: 50 },
  );
});

test.each([true, false])("a clock that is set back delays no incident (restart: %s)", (isRestarted) => {
  const settings = { sites: undefined, expects: ["operator"], hasExternalService: false } as const;
  const findOpening = (aheadMs: number): number => {
    let state: WatchState = { ...startWatch(aheadMs), returnedAtMs: aheadMs };
    state = stepWatch(state, { tag: "timePassed" }, settings, aheadMs).state;
    state = isRestarted ? resumeWatch(state, 0) : state;
    return Array.from({ length: 900 }).findIndex((_, second) => {
      const step = stepWatch(state, { tag: "timePassed" }, settings, second * 1_000);
      state = step.state;
      return step.effects.length > 0;
    });
  };
  expect(findOpening(0)).toBeGreaterThan(0);
  expect(findOpening(365 * 86_400_000)).toBe(findOpening(0));
});
