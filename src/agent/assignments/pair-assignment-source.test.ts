import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../test/fixtures/api/guest-pair-rows.ts";
import { buildGuestPair, buildSide } from "../../../test/fixtures/cluster/resources.ts";
import type { GuestAssignment } from "../../replication/core/assignment.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { type PairWatch, PairAssignmentSource } from "./pair-assignment-source.ts";

/** A fake GuestPair watch that the test controls. */
class FakeWatch implements PairWatch {
  objects: readonly unknown[] | undefined;
  onChanged: () => void = () => undefined;
  start(onChanged: () => void): void {
    this.onChanged = onChanged;
  }
  list(): readonly unknown[] | undefined {
    return this.objects;
  }
  close(): void {
    this.onChanged = (): void => undefined;
  }
  give(...objects: readonly unknown[]): void {
    this.objects = objects;
    this.onChanged();
  }
}

type Received = {
  readonly sets: string[][];
  readonly problems: (string | undefined)[];
  last: readonly GuestAssignment[];
};

let directory = "";
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-pairs-"));
  jest.useFakeTimers();
});
afterEach(() => {
  jest.useRealTimers();
  rmSync(directory, { recursive: true, force: true });
});

function open(): {
  watch: FakeWatch;
  received: Received;
  source: PairAssignmentSource;
  requests: string[][];
} {
  const watch = new FakeWatch();
  const source = new PairAssignmentSource({
    recoveryDirectory: "/var/lib/twinrun/recovery",
    watch,
    node: "node-a",
    runDirectory: directory,
    log: silentLog,
  });
  const received: Received = { sets: [], problems: [], last: [] };
  const requests: string[][] = [];
  source.onRoleRequests = (all): void => {
    requests.push(all.map(({ guest, roles }) => `${guest} ${roles.term}`));
  };
  source.watch({
    onAssignments: (assignments) => {
      received.sets.push(assignments.map(({ guest }) => guest));
      received.last = assignments;
    },
    onProblem: (problem) => {
      received.problems.push(problem);
    },
  });
  return { watch, received, source, requests };
}

function pair(name: string, spec: Readonly<Record<string, unknown>> = {}): object {
  // Another spec is another generation.
  const generation = Object.keys(spec).length * 100_000 + (Number(spec["port"] ?? 1) || 2);
  return {
    ...buildGuestPair({ guest: name, ...spec }),
    metadata: { name, namespace: "twinrun", generation },
  };
}

const mail = pair("mail", { port: 7_501 });

test("pairs of this node are assignments, those of others are not", () => {
  const { watch, received, requests } = open();
  watch.give(
    pair("web"),
    mail,
    pair("far", {
      port: 7_502,
      sides: [buildSide("node-b"), buildSide("node-c")],
      roles: { term: 1, primary: "node-b" },
    }),
  );
  expect(received.sets).toEqual([["web", "mail"]]);
  expect(requests).toEqual([["web 1", "mail 1"]]);
  watch.give(mail);
  expect(received.sets.at(-1)).toEqual(["mail"]);
  expect(received.problems).toEqual([]);
});

test("an invalid pair is reported, keeps its last valid version, and affects no other", () => {
  const { watch, received } = open();
  watch.give(pair("web"), mail);
  watch.give(pair("web", { port: "x" }), pair("mail", { port: 7_509 }));
  expect(received.last.map(({ guest, port }) => `${guest} ${port}`)).toEqual(["web 7500", "mail 7509"]);
  expect(received.problems.at(-1)).toEqual(textWith("twinrun/web", "port"));
  watch.give(pair("web"), mail);
  expect(received.problems.at(-1)).toBeUndefined();
});

test("once a quorum record is known, no initial record is created, even if the spec is unchanged", () => {
  const { watch, received } = open();
  watch.give(pair("web"));
  expect(received.last[0]?.firstPrimary).toBe("node-a");
  watch.give({ ...pair("web"), status: { sides: [buildReportedSide("node-a", buildReport())] } });
  expect(received.last[0]?.firstPrimary).toBe("node-b");
});

test("of two pairs with the same port, the first keeps it", () => {
  const { watch, received } = open();
  watch.give(pair("web"), pair("shop"));
  expect(received.sets.at(-1)).toEqual(["web"]);
  expect(received.problems.at(-1)).toEqual(textWith("twinrun/shop", "twinrun/web"));
});

test("an agent that starts while the API server is down falls back to its cache after a delay", () => {
  const first = open();
  first.watch.give(pair("web"));
  first.source.close();
  const { watch, received } = open();
  expect(received.sets).toEqual([]);
  jest.advanceTimersByTime(3_100);
  expect(received.sets).toEqual([["web"]]);
  watch.give(pair("web"), mail);
  expect(received.sets.at(-1)).toEqual(["web", "mail"]);
});

test("an agent that gets a list in time never uses cached pairs that were deleted", () => {
  const first = open();
  first.watch.give(pair("web"));
  first.source.close();
  const { watch, received } = open();
  watch.give(mail);
  jest.advanceTimersByTime(10_000);
  expect(received.sets).toEqual([["mail"]]);
});

test("without a cache, nothing is emitted before the first list", () => {
  const { watch, received } = open();
  watch.onChanged();
  jest.advanceTimersByTime(10_000);
  expect(received.sets).toEqual([]);
});
