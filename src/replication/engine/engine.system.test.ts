/** Tests of an engine that exits while its guest keeps running, or loses a link. QEMU, the quorum and the links are faked. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { issueShared } from "../../../test/fixtures/replication/agent-host.ts";
import { buildAssignment } from "../../../test/fixtures/replication/guest-assignment.ts";
import { record } from "../../../test/fixtures/replication/protocol-side.ts";
import { QuorumSelector, type SelectorConnection } from "../quorum/client/quorum-selector.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import type { FoundGuest } from "../core/assignment.ts";
import type { QuorumRecord } from "../core/quorum-record.ts";
import type { DiskFault } from "./disks/disk-faults.ts";
import { GenerationStore } from "./disks/generation-store.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import type { Engine } from "./engine.ts";
import { AttachedGuest } from "./guest/attached-guest.ts";
import { DiskHealth } from "./guest/disk-health.ts";
import { Links, type LinksOptions } from "./session/links.ts";
import { SideMachine } from "./side-machine.ts";

let linksOptions: LinksOptions;
jest.unstable_mockModule("./session/links.ts", () => ({
  Links: class extends Links {
    constructor(options: LinksOptions) {
      super((linksOptions = options));
    }
  },
}));
const engineModule = await import("./engine.ts");

let directory: string;
let engine: Engine;
let quorum: { reachable: boolean };
/** The engine's shutdown steps, in order. */
let steps: string[];

function fakeQuorum(): void {
  let alone: QuorumRecord = { ...record, peerState: "Stale" };
  const preferred = {
    reachable: true,
    read: () => Promise.resolve({ tag: "read", record: alone }),
    submit: () => {
      alone = { ...alone, version: alone.version + 1 };
      return Promise.resolve({ tag: "granted", record: alone });
    },
    close: () => undefined,
  };
  quorum = preferred;
  const options = {
    preferred: preferred as unknown as SelectorConnection,
    alternate: undefined,
    node: "a",
    nonce: "n",
  };
  jest.spyOn(QuorumSelector, "open").mockReturnValue(new QuorumSelector(options));
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-engine-"));
  const tls = await issueShared("a");
  const credentials = await TlsCredentials.open(tls);
  jest.useFakeTimers();
  steps = [];
  fakeQuorum();
  jest.spyOn(GenerationStore.prototype, "store").mockResolvedValue();
  jest.spyOn(Links.prototype, "open").mockReturnValue();
  jest.spyOn(Links.prototype, "close").mockImplementation(() => void steps.push("links end"));
  jest.spyOn(AttachedGuest.prototype, "attach").mockResolvedValue("running");
  jest.spyOn(AttachedGuest.prototype, "detach").mockImplementation(async () => {
    await new Promise((resolve) => setTimeout(resolve, 2_000));
    steps.push("QEMU is tidy");
  });
  const assignment = buildAssignment({ mode: "HighAvailability", peerNode: "b", firstPrimary: "a" });
  engine = new engineModule.Engine({
    config: {
      ...assignment,
      node: "a",
      quorum: [],
      tls,
      runDirectory: directory,
      stateDirectory: directory,
      traceFile: "",
    },
    found: {} as FoundGuest,
    credentials,
    nonce: "n",
    log: silentLog,
    sendToAgent: (message) => {
      if (message.tag === "exiting") {
        steps.push(message.reason);
      }
    },
    exit: () => undefined,
  });
  await engine.start();
  await jest.advanceTimersByTimeAsync(5_000);
  expect(engine.report().state).toBe("alone");
});

afterEach(() => {
  jest.useRealTimers();
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

const orders = ["keepGuest", "release"] as const;

test.each(orders)(
  "after %s the links end at once, so that the standby is not the last to announce the guest",
  async (tag) => {
    engine.receiveAgentMessage({ tag });
    await jest.advanceTimersByTimeAsync(0);
    expect(steps).toEqual(["links end"]);
    await jest.advanceTimersByTimeAsync(2_000);
    expect(steps.slice(1, 3)).toEqual(["QEMU is tidy", "released"]);
  },
);

test.each(orders)("%s waits for the quorum, and proceeds when it is back, without any other event", async (tag) => {
  quorum.reachable = false;
  engine.receiveAgentMessage({ tag });
  await jest.advanceTimersByTimeAsync(5_000);
  expect(steps).toEqual([]);
  quorum.reachable = true;
  await jest.advanceTimersByTimeAsync(5_000);
  expect(steps).toContain("released");
});

// test/sim/host-probes.system.test.ts shows that this order decides who wins a partition.
test.each([
  { state: "1", expected: [] },
  { state: "0", expected: [{ tag: "healthChanged", isImpaired: true }] },
])("probes close a link with the uplink's state $state, although the agent is silent", async ({ state, expected }) => {
  const uplink = join(directory, "uplink");
  engine.receiveAgentMessage({ tag: "health", isImpaired: false, sources: { configured: [uplink], derived: [] } });
  writeFileSync(uplink, state);
  const post = jest.spyOn(SideMachine.prototype, "post");
  const linkDown = { tag: "linkDown", link: "one", by: "unreachable" } as const;
  linksOptions.onDown(linkDown.link, linkDown.by);
  expect(post.mock.calls.flat()).toEqual([...expected, linkDown]);

  writeFileSync(uplink, "1");
  await jest.advanceTimersByTimeAsync(1_000);
  expect(post.mock.contexts[0]).toMatchObject({ side: { isImpaired: false } });
});

/** Returns whether the state machine counts as impaired when it learns of the link's loss. */
function loseLink(link: string): boolean {
  const post = jest.spyOn(SideMachine.prototype, "post").mockClear();
  linksOptions.onDown(link, "unreachable");
  expect(post).toHaveBeenLastCalledWith({ tag: "linkDown", link, by: "unreachable" });
  return (post.mock.contexts[0] as SideMachine).side.isImpaired;
}

test("an uplink that works does not hide a lost port, which only the agent sees", () => {
  engine.receiveAgentMessage({ tag: "health", isImpaired: true, sources: { configured: ["lo"], derived: [] } });
  expect(loseLink("one")).toBe(true);
});

test("the engine reads no uplink that its agent has not named, or has withdrawn", () => {
  expect(loseLink("one")).toBe(false);
  engine.receiveAgentMessage({ tag: "health", isImpaired: false, sources: { configured: ["missing0"], derived: [] } });
  engine.receiveAgentMessage({ tag: "health", isImpaired: false, sources: { configured: [], derived: [] } });
  expect(loseLink("two")).toBe(false);
});

test("the loss of an uplink counts for the last link too, although an outdated update has come between", () => {
  const health = { tag: "health", isImpaired: false, sources: { configured: ["missing0"], derived: [] } } as const;
  engine.receiveAgentMessage(health);
  expect(loseLink("one")).toBe(true);
  engine.receiveAgentMessage(health);
  expect(loseLink("two")).toBe(true);
});

test("an uplink that works does not hide a failed disk", () => {
  engine.receiveAgentMessage({ tag: "health", isImpaired: false, sources: { configured: ["lo"], derived: [] } });
  jest.spyOn(DiskHealth.prototype, "listFailed").mockReturnValue([{} as DiskFault]);
  expect(loseLink("one")).toBe(true);
});
