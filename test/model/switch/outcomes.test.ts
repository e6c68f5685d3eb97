/** The exact set of possible guest outcomes after one fault at a given moment, over all interleavings. */
import { expect, test } from "@jest/globals";
import { listGuestOutcomes } from "./explore.ts";
import type { SwitchFault } from "./moves.ts";
import { awaitsStart, type GuestOutcome, type SwitchWorld } from "./world.ts";

const isDeclared = ({ record }: SwitchWorld): boolean => record?.owner === "source" && record.peerState === "InSync";
const isHandedOver = ({ record }: SwitchWorld): boolean => record?.owner === "target";

const moments = {
  "before the source has a record": ({ source, record }) => source.qemu === "runs" && record === undefined,
  "during the copy": ({ source, target }) => source.link === "open" && target.qemu === "empty",
  "while the last of the state is sent": ({ target }) => target.qemu === "filling",
  "when the target has everything, before the freeze": ({ source, target }) =>
    awaitsStart(target) && source.qemu === "waits" && !source.isFrozen,
  "after the freeze, before declareInSync is sent": ({ source }) =>
    source.isFrozen && source.machine?.phase === "freezing",
  "while declareInSync is on its way": ({ source }) =>
    source.machine?.phase === "declaring" && source.call?.tag === "ask",
  "after declareInSync, before handOver": isDeclared,
  "after handOver, before the target's guest is started": (world) => isHandedOver(world) && awaitsStart(world.target),
  "when the target's guest is seen": ({ source, target }) => target.qemu === "seen" && source.isFrozen,
} satisfies Record<string, (world: SwitchWorld) => boolean>;

type Row = readonly [fault: SwitchFault, moment: keyof typeof moments, outcomes: readonly GuestOutcome[]];

const STAYS = "resumes at the source";
const MOVES = "resumes at the target";

const whileDown: readonly Row[] = [
  ["the source's agent dies", "during the copy", [STAYS]],
  ["the source's agent dies", "while the last of the state is sent", [STAYS]],
  ["the source's agent dies", "when the target has everything, before the freeze", [STAYS]],
  ["the source's agent dies", "after the freeze, before declareInSync is sent", ["is paused"]],
  ["the source's agent dies", "after declareInSync, before handOver", [MOVES]],
  ["the source's agent dies", "after handOver, before the target's guest is started", [MOVES]],
  ["the source's node dies", "during the copy", ["is down"]],
  ["the source's node dies", "after declareInSync, before handOver", [MOVES]],
  ["the target's agent dies", "after handOver, before the target's guest is started", ["is paused"]],
  ["the target's node dies", "during the copy", [STAYS]],
  ["the target's node dies", "after declareInSync, before handOver", ["is paused", STAYS]],
  ["the target's node dies", "after handOver, before the target's guest is started", ["is paused"]],
  ["the quorum goes down", "before the source has a record", [STAYS]],
  ["the quorum goes down", "during the copy", [STAYS]],
  ["the quorum goes down", "while declareInSync is on its way", [STAYS]],
  ["the quorum goes down", "after declareInSync, before handOver", ["is paused"]],
];

const afterRecovery: readonly Row[] = [
  ["the target's QEMU dies", "during the copy", [STAYS]],
  ["the target's QEMU dies", "while the last of the state is sent", [STAYS]],
  ["the target's QEMU dies", "when the target has everything, before the freeze", [STAYS]],
  ["the target's QEMU dies", "after declareInSync, before handOver", [STAYS]],
  ["the target's QEMU dies", "after handOver, before the target's guest is started", [STAYS]],
  ["the target's QEMU dies", "when the target's guest is seen", ["boots at the target"]],
  ["the link breaks", "during the copy", [STAYS]],
  ["the link breaks", "after declareInSync, before handOver", [STAYS, MOVES]],
  ["the link breaks", "after handOver, before the target's guest is started", [MOVES]],
  ["the source's agent dies", "after the freeze, before declareInSync is sent", [STAYS]],
  ["the source's agent dies", "while declareInSync is on its way", [STAYS, MOVES]],
  ["the source's node dies", "during the copy", ["boots at the source"]],
  ["the source's node dies", "after the freeze, before declareInSync is sent", ["boots at the source"]],
  ["the source's node dies", "after declareInSync, before handOver", [MOVES]],
  ["the target's agent dies", "after handOver, before the target's guest is started", [MOVES]],
  ["the target's node dies", "after declareInSync, before handOver", ["boots at the target", STAYS]],
  ["the target's node dies", "after handOver, before the target's guest is started", ["boots at the target"]],
  ["the quorum goes down", "before the source has a record", [MOVES]],
  ["the quorum goes down", "after declareInSync, before handOver", [STAYS, MOVES]],
  ["the operator cancels the source", "after handOver, before the target's guest is started", [MOVES]],
];

const once = ([fault, moment]: Row) => ({ faults: [fault], when: moments[moment], faultsMax: 1, attemptsMax: 1 });

test.each(whileDown)("[live-model-outages] %s %s, and stays down: the guest %j", (...row) => {
  expect(listGuestOutcomes({ ...once(row), isPermanent: true })).toEqual(row[2]);
});

test.each(afterRecovery)("[live-model-outcomes] %s %s: in the end the guest %j", (...row) => {
  expect(listGuestOutcomes(once(row))).toEqual(row[2]);
});

test("an override resumes the guest at the source if the target's node is permanently lost after handOver", () => {
  const row: Row = ["the target's node dies", "after handOver, before the target's guest is started", [STAYS]];
  expect(listGuestOutcomes({ ...once(row), isPermanent: true, hasOverride: true })).toEqual(row[2]);
});

test("without a fault the guest moves with its memory", () => {
  expect(listGuestOutcomes({ faults: [], faultsMax: 0, attemptsMax: 1 })).toEqual([MOVES]);
});
