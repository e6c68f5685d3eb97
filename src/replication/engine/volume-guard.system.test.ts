/** The guard with real images and replica records, in an engine that has no QEMU. */
import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findFreePort } from "../../../test/fixtures/free-port.ts";
import { issueShared } from "../../../test/fixtures/replication/agent-host.ts";
import { buildSide, record } from "../../../test/fixtures/replication/protocol-side.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { advanceAsOwner, type Generation } from "../core/generation.ts";
import type { Message, RefusalCode } from "../core/messages.ts";
import type { ReplicaRecord } from "../core/replica-record.ts";
import type { SideEvent, SideState } from "../core/side-state.ts";
import { GenerationStore } from "./disks/generation-store.ts";
import { StandbyDisk } from "./disks/standby-disk.ts";
import { Problems } from "./guest/problems.ts";
import { Links } from "./session/links.ts";
import { VolumeGuard } from "./volume-guard.ts";
import { RecordFiles } from "./volumes/record-files.ts";
import { ReplicaVolumes } from "./volumes/replica-volumes.ts";

const DATA = randomBytes(2 ** 20);
const STATES = {
  primary: { role: "primary", tag: "booting" },
  standby: { role: "standby", tag: "waiting", ready: true, holds: null },
} satisfies Record<string, SideState>;

const LINKS = [{ name: "ring", localHost: "127.0.0.1", peerHost: "127.0.0.1" }];
const SERIAL = { lineage: "2/0/disk", serial: 7 };

/** A standby that is in sync, as its owner knows it. */
type Standby = {
  readonly port: number;
  readonly ownerCredentials: TlsCredentials;
  readonly cleanStop?: object;
  readonly term?: number;
};

let directory: string;
const closing: (() => void)[] = [];
const standbyDisks: StandbyDisk[] = [];
const imagePath = (): string => join(directory, "disk.img");
const readRecord = (): ReplicaRecord => JSON.parse(readFileSync(`${imagePath()}.replica`, "utf8")) as ReplicaRecord;

/** Starts an engine, up to the check of its volumes. */
async function startEngine(role: keyof typeof STATES, standby?: Standby, isOver = false) {
  const qemu = { tag: "pod", namespace: "shop", instance: "web-a" } as const;
  const config = { guest: "web", node: "a", peerNode: "b", disks: [], qemu, stateDirectory: join(directory, "state") };
  const generations = new GenerationStore(config, silentLog);
  const side = {
    ...buildSide("a", STATES[role], [], 0),
    shape: null,
    record: { ...record, term: standby?.term ?? record.term, peer: standby === undefined ? "replaced" : "b" },
    generation: undefined as Generation | undefined,
  };
  const volumes = new ReplicaVolumes({ replica: config, generations, side: () => side, log: silentLog });
  side.generation = (await volumes.load()) ?? { ...advanceAsOwner(undefined, record), syncedVersion: record.version };
  do {
    await generations.store(side.generation); // On a busy host this can time out.
  } while (!generations.isDurable);
  const events: SideEvent[] = [];
  const restart = jest.fn<(message: string) => void>();
  const problems = new Problems(silentLog);
  const parts = {
    config: { ...config, checkpoint: {}, links: LINKS, port: standby?.port },
    options: { credentials: standby?.ownerCredentials },
    changes: { cleanStop: standby?.cleanStop },
    provenance: { complete: (hello: Message) => ({ ...hello, serial: SERIAL }) },
    machine: { isOver },
    side,
    volumes,
    problems,
    guest: { disks: [{ id: "disk", device: "disk", path: imagePath() }], machine: { disks: [] }, blockers: [] },
    attached: { standbyDisks, layout: () => buildSide("a", STATES[role], [], 0).shape },
    post: (event: SideEvent) => events.push(event),
    log: silentLog,
  };
  const guard = new VolumeGuard(parts as unknown as ConstructorParameters<typeof VolumeGuard>[0], restart);
  await guard.onAttached("none");
  expect(await guard.check(role)).toBe(true);
  return { guard, volumes, events, problems, side, restart };
}

async function boot(): Promise<void> {
  const { volumes, events } = await startEngine("primary");
  expect(events).toMatchObject([{ tag: "volumesChecked", isUnbootable: false }]);
  await volumes.markConsistent(); // On a busy host the boot does not wait for it.
}

async function expectRefusal(state: string): Promise<void> {
  const { events, problems } = await startEngine("primary");
  expect(events).toMatchObject([{ tag: "volumesChecked", isUnbootable: true }]);
  expect(problems.get("guest")).toContain(state);
}

async function startStandby() {
  const { guard } = await startEngine("standby");
  const disk = await StandbyDisk.open({ id: "disk", path: imagePath() });
  standbyDisks.push(disk);
  return { guard, disk };
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-guard-"));
  writeFileSync(imagePath(), DATA);
  await boot();
});

afterEach(async () => {
  jest.restoreAllMocks();
  closing.splice(0).forEach((close) => close());
  await Promise.all(standbyDisks.splice(0).map((disk) => disk.close()));
  rmSync(directory, { recursive: true });
});

test("a replica boots again with its data, and not once its image is empty", async () => {
  await boot();
  rmSync(imagePath());
  writeFileSync(imagePath(), Buffer.alloc(DATA.length));
  await expectRefusal("Empty");
});

test("a replica is stored as Inconsistent before a resync's first write, and then does not boot", async () => {
  const { guard, disk } = await startStandby();
  guard.beginOverwrite();
  expect(await disk.runInOrder(async () => readFileSync(`${imagePath()}.replica`, "utf8"))).toContain("Inconsistent");
  await expectRefusal("Inconsistent");
});

test("a resync overwrites the last sampled block only after the record has given it up", async () => {
  const { guard, disk } = await startStandby();
  guard.beginOverwrite();
  await disk.settle();
  expect(readRecord().volumes?.[0]?.samples).not.toEqual([]);
  const { write } = RecordFiles.prototype;
  const wasIntact: boolean[] = [];
  jest.spyOn(RecordFiles.prototype, "write").mockImplementation(async function (this: RecordFiles, ...parameters) {
    await write.apply(this, parameters);
    wasIntact.push(readFileSync(imagePath()).equals(DATA));
  });
  disk.write(0, randomBytes(DATA.length));
  await disk.settle();
  expect([wasIntact, readRecord().volumes?.[0]?.samples]).toEqual([[true], []]);
});

test("a resync writes nothing if Inconsistent cannot be stored", async () => {
  const { guard, disk } = await startStandby();
  jest.spyOn(RecordFiles.prototype, "write").mockRejectedValue(new Error("EIO"));
  guard.beginOverwrite();
  disk.write(0, Buffer.alloc(4096, 1));
  await Promise.allSettled([disk.settle()]);
  expect(readFileSync(imagePath()).equals(DATA)).toBe(true);
  expect(disk.failure).toBeDefined();
});

test("a standby may become the owner only once its record lets it boot", async () => {
  const { guard, volumes, side } = await startEngine("standby");
  await volumes.beginOverwrite();
  expect(await guard.storeBootable()).toBe(false);
  Object.assign(side, { state: { role: "standby", tag: "asking" } });
  const write = jest.spyOn(RecordFiles.prototype, "write").mockRejectedValue(new Error("EIO"));
  expect(await guard.storeBootable()).toBe(false);
  write.mockRestore();
  expect(await guard.storeBootable()).toBe(true);
  await boot();
});

test("a standby responds to its primary only once its record lets it boot", async () => {
  const { guard, volumes } = await startEngine("standby");
  const responses: string[] = [];
  const respond = (name: string): void => guard.afterBootable(() => responses.push(`${name} ${readRecord().state}`));
  await volumes.beginOverwrite();
  respond("of an abandoned resync");
  guard.beginOverwrite();
  await volumes.beginOverwrite();
  guard.endOverwrite();
  ["first", "second"].forEach(respond);
  await guard.completed;
  expect(responses).toEqual(["first Consistent", "second Consistent"]);
});

test("a standby that cannot store the end of a resync responds when that has been repeated", async () => {
  const { guard, volumes } = await startEngine("standby");
  await volumes.beginOverwrite();
  const write = jest.spyOn(RecordFiles.prototype, "write").mockRejectedValue(new Error("EIO"));
  const responses: string[] = [];
  guard.afterBootable(() => responses.push(readRecord().state));
  guard.endOverwrite();
  await guard.completed;
  write.mockRestore();
  expect(responses).toEqual([]);
  const tick = jest.spyOn(volumes, "tick");
  guard.tick();
  await tick.mock.results[0]?.value;
  expect(responses).toEqual(["Consistent"]);
});

describe("an owner whose standby is in sync", () => {
  const welcome: Message = { tag: "welcome", version: 4, node: "b", term: 2, holds: null, disksKnown: false };
  const refuse = (code: RefusalCode): Message => ({ tag: "refuse", code, message: "b is ahead", term: 2 });

  async function listen(response: Message | undefined) {
    const port = await findFreePort();
    const ownerCredentials = await TlsCredentials.open(await issueShared("a"));
    const credentials = await TlsCredentials.open(await issueShared("b"));
    const received: Message[] = [];
    const closed = Promise.withResolvers<string>();
    const nothing = (): void => undefined;
    const links: Links = new Links({
      links: LINKS,
      port,
      peerNode: "a",
      credentials,
      state: () => "waiting",
      onUp: (link) => links.send(link, { tag: "heartbeat", sequence: 1, echo: 0, waitedUs: 0, timeoutMs: 600 }),
      onDown: closed.resolve,
      onMessage: (link, message) => {
        received.push(message);
        if (response !== undefined) {
          links.send(link, response);
        }
      },
      onEchoed: nothing,
      onData: nothing,
      onProblem: nothing,
      onPeerAlive: nothing,
    });
    links.open("listen");
    closing.push(() => [links, credentials, ownerCredentials].forEach((each) => each.close()));
    return { port, ownerCredentials, received, closed: closed.promise };
  }

  test("does not boot if that is ahead, and leaves it without a link until an override selects the owner", async () => {
    const standby = await listen(refuse("PrimaryOutdated"));
    const before = readRecord();
    const { guard, events, problems, side, restart } = await startEngine("primary", standby);
    expect(standby.received).toMatchObject([{ tag: "hello", generation: side.generation, serial: SERIAL }]);
    expect(events).toEqual([{ tag: "volumesChecked", isUnbootable: true, isLost: false }]);
    expect([problems.get("generation"), readRecord()]).toEqual(["b is ahead", before]);
    await standby.closed;
    guard.tick();
    expect(restart).not.toHaveBeenCalled();
    side.record = { ...side.record, term: side.record.term + 1 };
    guard.tick();
    expect(restart.mock.calls).toEqual([["an override has selected this replica"]]);
  });

  test.each([
    ["accepts it", welcome],
    ["refuses it for another reason", refuse("MachineMismatch")],
    ["is silent", undefined],
  ])("boots if that %s", async (_, response) => {
    const standby = await listen(response);
    const cleanStop = response === undefined ? { cleanStop: { term: record.term } } : {};
    const { events, volumes } = await startEngine("primary", { ...standby, ...cleanStop });
    expect(events).toMatchObject([{ isUnbootable: false }]);
    await volumes.markConsistent();
  });

  describe("and has refused it before its engine was restarted", () => {
    const cleanStop = { term: record.term };

    beforeEach(async () => {
      await startEngine("primary", await listen(refuse("PrimaryOutdated")));
    });

    test.each([
      ["is silent", undefined],
      ["is not ready", refuse("NotStandby")],
    ])("does not boot if that %s", async (_, response) => {
      const { events, problems } = await startEngine("primary", { ...(await listen(response)), cleanStop });
      expect(events).toMatchObject([{ isUnbootable: true }]);
      expect(problems.get("generation")).toBe("b has reported writes that a lacks");
    });

    test("boots once that accepts it, and from then on also without it", async () => {
      for (const response of [welcome, undefined]) {
        const { events, volumes } = await startEngine("primary", { ...(await listen(response)), cleanStop });
        expect(events).toMatchObject([{ isUnbootable: false }]);
        await volumes.markConsistent();
      }
    });

    test("boots after an override", async () => {
      const standby = { ...(await listen(refuse("Retired"))), term: record.term + 1 };
      const { events, volumes } = await startEngine("primary", standby);
      expect(events).toMatchObject([{ isUnbootable: false }]);
      await volumes.markConsistent();
    });
  });

  test("leaves the record alone if its engine has ended meanwhile", async () => {
    const before = readRecord();
    await startEngine("primary", await listen(welcome), true);
    expect(readRecord()).toEqual(before);
  });

  test("queries it without a record of its volumes too, but not if they are lost", async () => {
    const standby = await listen(refuse("PrimaryOutdated"));
    writeFileSync(imagePath(), Buffer.alloc(DATA.length));
    expect((await startEngine("primary", standby)).problems.get("guest")).toContain("Empty");
    expect(standby.received).toEqual([]);
    rmSync(directory, { recursive: true });
    mkdirSync(directory);
    writeFileSync(imagePath(), DATA);
    const { volumes, problems } = await startEngine("primary", standby);
    expect([volumes.content, problems.get("generation")]).toEqual([undefined, "b is ahead"]);
  });

  test("is not queried by a standby", async () => {
    const standby = await listen(refuse("PrimaryOutdated"));
    await startEngine("standby", standby);
    expect(standby.received).toEqual([]);
  });
});
