import { describe, expect, test } from "@jest/globals";
import {
  chooseOutdatedMember,
  type EtcdMember,
  type EtcdPod,
  ETCD_SETTLE_MS,
  isEtcdChanging,
  mayHaveEarlierCa,
} from "./etcd-rollout.ts";

const nowMs = 100_000;
const fine: EtcdPod = { name: "", isOutdated: false, isRunning: true, isFailing: false, readySinceMs: 0 };
const old: EtcdPod = { ...fine, isOutdated: true };
const crashing: EtcdPod = { ...old, isRunning: false, isFailing: true, readySinceMs: undefined };
const member = (index: number, pod: EtcdPod | undefined, isPending = false): EtcdMember => {
  const name = `twinrun-etcd-${index}`;
  return { name, isPending, pod: pod === undefined ? undefined : { ...pod, name: `${name}-0` } };
};
const choose = (...pods: (EtcdPod | undefined)[]): string | undefined =>
  chooseOutdatedMember(
    pods.map((pod, index) => member(index, pod)),
    nowMs,
  );

describe("members of etcd are replaced", () => {
  test("not at all while all are up to date", () => {
    expect(choose(fine, fine, fine)).toBeUndefined();
  });

  test("one after the other", () => {
    expect(choose(old, old, old)).toBe("twinrun-etcd-0-0");
    expect(choose(fine, old, old)).toBe("twinrun-etcd-1-0");
    expect(choose(fine, fine, old)).toBe("twinrun-etcd-2-0");
  });

  test("only while the others are there, ready and settled", () => {
    expect(choose(undefined, old, old)).toBeUndefined();
    expect(choose({ ...fine, readySinceMs: undefined }, old, old)).toBeUndefined();
    expect(choose({ ...fine, readySinceMs: nowMs - ETCD_SETTLE_MS + 1 }, old, old)).toBeUndefined();
    expect(choose({ ...fine, readySinceMs: nowMs - ETCD_SETTLE_MS }, old, old)).toBe("twinrun-etcd-1-0");
  });

  test("first the one that is not ready anyway", () => {
    expect(choose(old, { ...old, readySinceMs: undefined }, fine)).toBe("twinrun-etcd-1-0");
    expect(choose(old, old, crashing)).toBe("twinrun-etcd-2-0");
  });

  test("when they are outdated and not ready, although others are down too", () => {
    const starting = { ...fine, readySinceMs: undefined };
    expect(choose(crashing, crashing, crashing)).toBe("twinrun-etcd-0-0");
    expect(choose(undefined, crashing, crashing)).toBe("twinrun-etcd-1-0");
    expect(choose(starting, { ...fine, readySinceMs: nowMs }, crashing)).toBe("twinrun-etcd-2-0");
    expect(choose(starting, crashing, old)).toBe("twinrun-etcd-1-0");
  });

  test("not while they run and the quorum may need them, because a kubelet's absence also makes a pod unready", () => {
    const unready = { ...old, readySinceMs: undefined };
    expect(choose(undefined, unready, old)).toBeUndefined();
    expect(choose({ ...fine, readySinceMs: nowMs }, unready, old)).toBeUndefined();
    expect(choose(unready, unready, unready)).toBeUndefined();
    expect(choose(unready, crashing, old)).toBe("twinrun-etcd-1-0");
  });

  test("not while a member's StatefulSet is missing", () => {
    expect(choose(old, old)).toBeUndefined();
  });

  test("not by a template that only fails, because a member that is merely restarting would never return", () => {
    const failingUpdate = { ...crashing, isOutdated: false };
    const restarting = { ...old, isRunning: false, readySinceMs: undefined };
    expect(choose(failingUpdate, restarting, restarting)).toBeUndefined();
    expect(choose(failingUpdate, restarting, old)).toBeUndefined();
    expect(choose(failingUpdate, crashing, fine)).toBe("twinrun-etcd-1-0");
  });

  test("and count as changing until the last one has settled; one that does not get ready is no change", () => {
    const isChanging = (...pods: readonly (EtcdPod | undefined)[]): boolean =>
      isEtcdChanging(
        pods.map((pod, index) => member(index, pod)),
        nowMs,
      );
    expect([isChanging(), isChanging(fine, fine, { ...fine, readySinceMs: undefined })]).toEqual([false, false]);
    expect([isChanging(fine, old), isChanging(fine, undefined)]).toEqual([true, true]);
    expect(isChanging(fine, { ...fine, readySinceMs: nowMs - 1_000 })).toBe(true);
    expect(isEtcdChanging([member(0, fine, true)], nowMs)).toBe(true);
  });

  test("not before it is known which are outdated", () => {
    expect(chooseOutdatedMember([member(0, old), member(1, fine, true), member(2, fine)], nowMs)).toBeUndefined();
  });
});

test.each([
  ["before the renewal, while the files still spread", -9, 0.01, false],
  ["before the renewal", -9, 1, true],
  ["with the CA", 0, 900, false],
  ["just after the renewal, in good time before the earlier CA expires", 0.001, 913, true],
  ["after its replacement for that", 913, 2_400, false],
  ["at an unknown time", NaN, 913, false],
])("a member that started %s", (_, startedDay, today, isOutdated) => {
  const dayMs = 86_400_000;
  const ca = { notBeforeMs: 100 * dayMs, notAfterMs: 3_750 * dayMs };
  expect(mayHaveEarlierCa((100 + startedDay) * dayMs, ca, (100 + today) * dayMs)).toBe(isOutdated);
});
