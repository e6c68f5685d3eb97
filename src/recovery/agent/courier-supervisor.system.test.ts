/** Tests the real agent and its couriers with a fake engine and a vault that stores plain files. */
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { AgentHost, issueShared, until } from "../../../test/fixtures/replication/agent-host.ts";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { findFreePort } from "../../../test/fixtures/free-port.ts";
import { buildAssignment, buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import { PlainVault } from "../../../test/fixtures/recovery/plain-vault.ts";
import { FakeSource } from "../../../test/fixtures/recovery/fake-source.ts";
import { FAILBACK_POLICY } from "../../api/failback-policy.ts";
import type { GuestAssignment } from "../../replication/core/assignment.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { listEnvironments } from "../../platform/linux/linux-process.ts";
import { CourierSupervisor } from "./courier-supervisor.ts";

jest.setTimeout(120_000);

let host: AgentHost;
let vault: PlainVault;
let source: FakeSource;
let web: GuestAssignment;

beforeEach(async () => {
  host = await AgentHost.open();
  vault = await PlainVault.open(await issueShared("far", "vault"));
  mkdirSync(join(host.runDirectory, "web"));
  source = await FakeSource.open(join(host.runDirectory, "web"), [2 * 1024 * 1024]);
  web = buildAssignment({
    disks: [{ id: "disk0", path: join(host.directory, "disk0") }],
    qemu: { tag: "local", binary: "qemu-system-x86_64", args: ["-machine", "none", "-display", "none"] },
    recovery: buildRecoveryOrder({
      vault: { host: "127.0.0.1", port: vault.port },
      tls: await issueShared("here", "site"),
      directory: host.directory,
      objectiveSeconds: 5,
    }),
  });
});

afterEach(async () => {
  await host.close();
  await source.close();
  await vault.close();
});

const recovery = { hasDuty: true, backlogBytes: 0, isLogFull: false };
const waitForMessage = (tag: string): Promise<object> =>
  until(
    `the engine receives ${tag}`,
    () => host.listReceived("web").find(({ message }) => message.tag === tag)?.message,
  );

/** Belongs to the guest `web`. */
const findCouriers = (): readonly number[] =>
  listEnvironments((entries) => entries.includes(`TWINRUN_COURIER=${host.runDirectory}/web`)).map(
    ({ identity }) => identity.pid,
  );

test("a courier runs on the sending side, is restarted after an exit, and applies a changed configuration", async () => {
  host.assign(web);
  host.script("web", {});
  source.startWriting();
  await host.start();
  await waitForMessage("configure");
  expect(findCouriers()).toEqual([]);
  await host.sendFromEngine("web", { tag: "report", report: buildReport({ recovery }) });
  const report = await until("a point is there", async () => {
    const status = await host.guest("web");
    return status?.recovery?.points.length === 0 ? undefined : status?.recovery;
  });
  expect(report).toMatchObject({ state: "current", ageSeconds: expect.any(Number) });
  expect((await host.request("GET", "/metrics"))?.body).toMatch(
    /^twinrun_recovery_point_age_seconds\{guest="web"\} [0-9.]+$/m,
  );

  const [first = 0] = findCouriers();
  process.kill(first, "SIGKILL");
  const [second] = await until("another courier runs", () => {
    const found = findCouriers().filter((pid) => pid !== first);
    return found.length === 1 ? found : undefined;
  });
  const { length } = vault.points;
  await until("it goes on", () => vault.points.length > length || undefined);

  const order = buildRecoveryOrder({ ...web.recovery, objectiveSeconds: 77 });
  host.assign({ ...web, recovery: order });
  expect(await waitForMessage("retuned")).toMatchObject({ recovery: { objectiveSeconds: 77 } });
  expect(findCouriers()).toEqual([second]);
  host.assign({ ...web, recovery: undefined });
  await until("no courier is left", () => (findCouriers().length === 0 ? true : undefined));
  expect((await host.guest("web"))?.recovery).toBeUndefined();
});

test("a guest that runs at another site is not booted, and its engine is notified of who started it", async () => {
  vault.supersededBy = { tag: "superseded", generation: 1, by: "ada", reason: "fire", at: "2026-01-31T08:30:00Z" };
  host.assign(web);
  host.script("web", { wants: "primary" });
  await host.start();
  expect(await waitForMessage("guestFailed")).toMatchObject({ message: textWith("ada", "fire") });
  expect(await waitForMessage("superseded")).toMatchObject({ by: "ada", reason: "fire" });
  expect(host.listQemus()).toEqual([]);
  // A stopped guest has no courier, but the side still reports its state.
  expect(findCouriers()).toEqual([]);
  expect((await host.guest("web"))?.recovery).toMatchObject({
    state: "standsStill",
    trouble: { reason: "Superseded", message: expect.stringMatching(/^ada .* \(fire\)$/) },
  });
  expect((await host.request("GET", "/metrics"))?.body).toMatch(/^twinrun_recovery_trouble\{.*"Superseded"\} 1$/m);
});

test("a superseded guest boots if its policy allows that, or if its disaster recovery is removed", async () => {
  vault.supersededBy = { tag: "superseded", generation: 1, by: "ada", reason: "fire", at: "2026-01-31T08:30:00Z" };
  host.assign({ ...web, recovery: buildRecoveryOrder({ ...web.recovery, whenSuperseded: "Alert" }) });
  host.script("web", { wants: "primary" });
  await host.start();
  await waitForMessage("guestFound");
  const isNotifiedOf = (by: string | null): Promise<true> =>
    until(`the engine is told of ${by ?? "nobody"}`, () => {
      const last = host.listReceived("web").findLast(({ message }) => message.tag === "superseded")?.message;
      return last?.tag === "superseded" && last.by === by ? true : undefined;
    });
  host.assign(web);
  await isNotifiedOf("ada");
  host.assign({ ...web, recovery: undefined });
  await isNotifiedOf(null);
});

test("a guest whose failback is cancelled resumes although the vault of its DRPolicy is unreachable", async () => {
  vault.supersededBy = { tag: "superseded", generation: 1, by: "ada", reason: "return", at: "2026-01-31T08:30:00Z" };
  const order = buildRecoveryOrder(web.recovery);
  const notified: (string | undefined)[] = [];
  // Only a cluster can order a failback; an assignment file cannot.
  const couriers = new CourierSupervisor({
    node: "node-a",
    runDirectory: host.runDirectory,
    stateDirectory: host.runDirectory,
    program: () => {
      throw new Error("no side is the DR sender");
    },
    log: silentLog,
    onChanged: () => undefined,
    onGroupCut: () => undefined,
    onOtherSite: (_, site) => notified.push(site?.by),
  });
  try {
    couriers.reconcile([
      { ...web, recovery: { ...order, policy: FAILBACK_POLICY, guest: { ...order.guest, uid: "return-1" } } },
    ]);
    await couriers.findOtherSite("web");
    couriers.reconcile([{ ...web, recovery: { ...order, vault: { host: "127.0.0.1", port: await findFreePort() } } }]);
    expect(notified).toEqual(["ada", undefined]);
    expect(couriers.readReport("web")).toBeUndefined();
  } finally {
    couriers.close();
  }
});

test("a guest boots after a failback, and queries its vault under its original source identity", async () => {
  host.assign(web);
  host.script("web", { wants: "primary" });
  await host.start();
  await waitForMessage("guestFound");
  expect(vault.lastSiteQuery).toMatchObject({ guest: "web", takesBack: true });
  expect(vault.hello).toBeUndefined();
});

test("a failback does not begin while the standby may still start the VM", async () => {
  vault.supersededBy = { tag: "superseded", generation: 1, by: "ada", reason: "fire", at: "2026-01-31T08:30:00Z" };
  vault.returnPoint = { number: 7, id: "last" };
  host.assign(web);
  host.script("web", { wants: "primary", isReadOnly: true });
  await host.start();
  await waitForMessage("restorePending");
  expect((await host.guest("web"))?.qemu).toBeNull();
});

test("a guest that last ran elsewhere is not booted while the vault is unreachable", async () => {
  vault.supersededBy = { tag: "superseded", generation: 1, by: "ada", reason: "fire", at: "2026-01-31T08:30:00Z" };
  host.assign(web);
  host.script("web", { wants: "primary" });
  await host.start();
  await waitForMessage("guestFailed");
  await host.stop("SIGKILL");
  const { length } = host.listReceived("web");
  vault.refusesAll = true;
  await host.start();
  const next = await until("the next engine is answered", () =>
    host
      .listReceived("web")
      .slice(length)
      .find(({ message }) => message.tag === "guestFailed" || message.tag === "guestFound"),
  );
  expect(next.message).toMatchObject({ tag: "guestFailed", message: expect.stringContaining("ada") });
  expect((await host.guest("web"))?.recovery).toMatchObject({ state: "connecting", trouble: { reason: "Superseded" } });
});

test("[boot-without-vault] a guest whose vault is unreachable still boots, with a warning in the log", async () => {
  const gone = { host: "127.0.0.1", port: await findFreePort() };
  host.assign({ ...web, recovery: buildRecoveryOrder({ ...web.recovery, vault: gone }) });
  host.script("web", { wants: "primary" });
  await host.start();
  await waitForMessage("guestFound");
  const warning = host.output.split("\n").find((line) => /"warn".*"guest":"web".*"error":/.test(line));
  expect(JSON.parse(warning ?? "{}")).toMatchObject({ msg: textWith() });
  expect(readFileSync(`/proc/${host.listQemus()[0] ?? 0}/cmdline`, "utf8")).toContain("-machine");
});
