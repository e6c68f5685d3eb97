import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { gunzipSync } from "node:zlib";
import { afterAll, describe, expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type EvaluatedRun, type Evaluation, evaluateFinding, evaluateRecording, scoreRuns } from "./evaluation.ts";
import type { Recording } from "./lab/recording.ts";
import { listCommittedRecordings, loadRecording } from "./recording-files.ts";
import { formatScores } from "./score-table.ts";

const TARGETS = { precision: 0.95, recall: { quiet: 0.8, busy: 0.6 }, blamedBlindCount: 0 };

/** The development set is pinned at its current score, so that a rule change which finds fewer causes is noticed. */
const GROUPS = [
  { name: "served development", isDevelopment: true, ...TARGETS, recall: { ...TARGETS.recall, busy: 0.75 } },
  { name: "were held out for evaluation", isDevelopment: false, ...TARGETS },
];

describe.each(GROUPS)("on the recordings that $name", (group) => {
  const evaluations = listCommittedRecordings()
    .filter((path) => basename(path).startsWith("development") === group.isDevelopment)
    .map((path) => evaluateRecording(loadRecording(path)));
  const runs = evaluations.flatMap((evaluation) => evaluation.runs);
  const alarms = evaluations
    .flatMap(({ controls }) => controls.flatMap((calm) => calm.alarms))
    .filter(({ isReal }) => !isReal);

  test("a cause that is named is the injected one", () => {
    expect(scoreRuns(runs).precision).toBeGreaterThanOrEqual(group.precision);
  });

  test.each([...new Set(runs.map(({ machine }) => machine))])("causes are found on a %s machine", (machine) => {
    const { recall } = scoreRuns(runs.filter((run) => run.machine === machine));
    expect(recall).toBeGreaterThanOrEqual(group.recall[machine]);
  });

  test("others are not blamed when the injected layer's stats are missing", () => {
    expect(scoreRuns(runs).ablatedFindingsCount).toBeLessThanOrEqual(group.blamedBlindCount);
  });

  if (evaluations.some(({ controls }) => controls.length > 0)) {
    test("there is no false alarm", () => {
      expect(alarms).toEqual([]);
    });
  }
});

describe("the evaluation", () => {
  const path = join(import.meta.dirname, "recordings/development-prototype-2.jsonl.gz");
  const recording = loadRecording(path);
  const scratch = mkdtempSync(join(tmpdir(), "twinrun-scores-"));
  afterAll(() => {
    rmSync(scratch, { recursive: true });
  });

  test("deducts two points for a wrong cause, and detects blame when other stats are missing", () => {
    const entries: Recording["entries"] = recording.entries.map((entry) =>
      entry.kind === "mark" ? { ...entry, expected: "StandbyDisk" } : entry,
    );
    const evaluation = evaluateRecording({ ...recording, entries });
    const runs: readonly EvaluatedRun[] = evaluation.runs.filter(({ cause }) => cause === "clientLink");
    expect(scoreRuns(runs)).toMatchObject({
      noticeableCount: 1,
      wrong: 1,
      precision: 0,
      points: -2,
      ablatedFindingsCount: 1,
    });
    expect(formatScores(evaluation)).toContainEqual(
      expect.stringMatching(/^wrong: clientLink, strong, busy: users had/),
    );
  });

  const shiftMarks = (phase: string, ms: number): readonly EvaluatedRun[] => {
    const entries = recording.entries.map((entry) =>
      entry.kind === "mark" && entry.phase === phase ? { ...entry, atMs: entry.atMs + ms } : entry,
    );
    return evaluateRecording({ ...recording, entries }).runs.filter(({ cause }) => cause === "replicationLink");
  };

  test("does not take a slowdown from before the injection for the injected one, and reports it", () => {
    expect(shiftMarks("injected", 0)).toMatchObject([{ outcome: "right", early: [] }]);
    const runs = shiftMarks("injected", 13_000);
    expect(runs).toMatchObject([{ outcome: "unseen", early: [{ causes: ["ReplicationLink"] }] }]);
    expect(formatScores({ runs, controls: [], incomplete: [] })).toContain(
      "slowdowns declared before the injection: 1",
    );
  });

  test("does not take a slowdown that has ended for right", () => {
    const slowdown = present(shiftMarks("injected", 0)[0]?.slowdown, "a slowdown");
    const mark = { expected: "ReplicationLink", atMs: Date.parse(slowdown.since) } as const;
    const findings = [slowdown, { ...slowdown, until: slowdown.since }];
    expect(findings.map((finding) => evaluateFinding(finding, mark))).toEqual(["right", "unseen"]);
  });

  test.each(["healthy", "injected", "over"])("reports a run that lacks the mark %s", (phase) => {
    const entries = recording.entries.filter(
      (entry) => entry.kind !== "mark" || entry.cause !== "clientLink" || entry.phase !== phase,
    );
    expect(formatScores(evaluateRecording({ ...recording, entries }))).toContainEqual(
      expect.stringMatching(/^not evaluated, because a mark is missing: .*clientLink, strong/),
    );
  });

  test("distinguishes false alarms from real slowdowns where no cause is marked", () => {
    const rounds = recording.entries.filter((entry) => entry.kind === "round");
    const evaluateSlowed = (seconds: number): Evaluation => {
      const entries = rounds.map((round, index) => {
        const ms = index >= 100 && index < 100 + seconds ? 100 : 40;
        const probed = {
          probes: { service: [{ ageMs: 0, ms, phases: {}, roundTripsCount: 1 }] },
          services: {},
          pathMs: [],
        };
        return { ...round, nodes: [], guests: { orders: { probed, isInSync: true, usersMs: [] } } };
      });
      return evaluateRecording({ ...recording, entries });
    };
    const [brief, lasting] = [evaluateSlowed(14), evaluateSlowed(60)];
    expect(brief.controls).toMatchObject([{ alarms: [{ probe: "orders/service", usualMs: 40, isReal: false }] }]);
    expect(brief.controls[0]?.hours).toBeCloseTo(0.06, 2);
    expect(formatScores(brief)).toContain("  false alarms, whose minute was not 15 ms and 40 % slower: 1 (unknown 1)");
    expect(formatScores(lasting)).toContain("  real slowdowns that nobody injected: 1 (unknown 1)");
  });

  test("reads plain files too, and refuses what is no recording", () => {
    const load = (content: string | Buffer): Recording => {
      writeFileSync(join(scratch, "file"), content);
      return loadRecording(join(scratch, "file"));
    };
    expect(load(gunzipSync(readFileSync(path))).entries).toHaveLength(recording.entries.length);
    expect(() => load("{}\nhello\n")).toThrow("line 2 is not JSON");
    expect(() => load("")).toThrow("no head");
  });
});
