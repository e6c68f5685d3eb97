import { describe, expect, test } from "@jest/globals";
import { type PeerWatch, type ObservedLink, stepPeers } from "./peer-watch.ts";

const up = (name: string): ObservedLink => ({ name, alive: true, wasClosed: false });
const silent = (name: string): ObservedLink => ({ name, alive: false, wasClosed: false });
const closed = (name: string): ObservedLink => ({ name, alive: false, wasClosed: true });

/** Polls once a second; each part lasts the given number of seconds. Repairs are listed only after a fault. */
function watch(parts: readonly (readonly [seconds: number, links: readonly ObservedLink[]])[]): readonly string[] {
  const reported: string[] = [];
  let state: PeerWatch = [];
  let second = 0;
  const wrong = new Set<string>();
  for (const [seconds, links] of parts) {
    for (let passed = 0; passed < seconds; passed += 1) {
      const step = stepPeers(state, [{ peer: "node-b", links }], { node: "node-a", nowMs: second * 1_000 });
      state = step.watch;
      for (const { peer, event } of step.events) {
        expect(peer).toBe("node-b");
        const what = `${event.node} ${event.component}`;
        const isChange = event.tag === "faulted" || wrong.delete(what);
        if (event.tag === "faulted") {
          wrong.add(what);
        }
        reported.push(...(isChange ? [`${second} s: ${what} ${event.tag === "faulted" ? event.code : "works"}`] : []));
      }
      second += 1;
    }
  }
  return reported;
}

const both = [up("fast"), up("slow")];

describe("a peer", () => {
  test("that was never seen has no fault", () => {
    expect(watch([[120, [silent("fast"), silent("slow")]]])).toEqual([]);
  });

  test("that is silent on every link has a host fault, which is repaired once heartbeats have resumed for a while", () => {
    const lost = [silent("fast"), silent("slow")];
    expect(
      watch([
        [20, both],
        [40, lost],
        [30, both],
      ]),
    ).toEqual(["22 s: node-b host HostSilent", "70 s: node-b host works"]);
  });

  test("that was silent and resets its old connections on return had a host fault, not an agent fault", () => {
    const [lost, reset] = [
      [silent("fast"), silent("slow")],
      [closed("fast"), closed("slow")],
    ];
    expect(
      watch([
        [20, both],
        [1, lost],
        [40, reset],
        [30, both],
      ]),
    ).toEqual(["22 s: node-b host HostSilent", "71 s: node-b host works"]);
  });

  test("that flaps is one incident", () => {
    const lost = [silent("fast"), silent("slow")];
    const flapping = [
      [5, lost],
      [8, both],
      [5, lost],
      [8, both],
      [5, lost],
    ] as const;
    expect(watch([[20, both], ...flapping, [20, both]])).toEqual([
      "22 s: node-b host HostSilent",
      "61 s: node-b host works",
    ]);
  });

  test("whose agent is replaced has no fault, unless the agent does not return", () => {
    const gone = [closed("fast"), closed("slow")];
    expect(
      watch([
        [20, both],
        [25, gone],
        [30, both],
      ]),
    ).toEqual([]);
    expect(
      watch([
        [20, both],
        [35, gone],
        [30, both],
      ]),
    ).toEqual(["50 s: node-b agent AgentSilent", "65 s: node-b agent works"]);
  });
});

describe("a link", () => {
  test("that fails while another works is a fault of the local side until it is stable again", () => {
    const cut = [up("fast"), silent("slow")];
    expect(
      watch([
        [20, both],
        [20, cut],
        [20, both],
      ]),
    ).toEqual(["25 s: node-a link/slow LinkDown", "50 s: node-a link/slow works"]);
  });

  test("that recovers slightly later than the others has no fault", () => {
    const lost = [silent("fast"), silent("slow")];
    const late = [up("fast"), silent("slow")];
    expect(
      watch([
        [20, both],
        [9, lost],
        [4, late],
        [20, both],
      ]),
    ).toEqual(["22 s: node-b host HostSilent", "39 s: node-b host works"]);
  });

  test("that never worked is reported if another one works", () => {
    expect(watch([[20, [up("fast"), silent("slow")]]])).toEqual(["5 s: node-a link/slow LinkDown"]);
  });
});
