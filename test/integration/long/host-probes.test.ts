/** Host probes between two real hosts: what they detect, what they leave to the timeout, and a peer that has none. */
import { expect, jest, test } from "@jest/globals";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { createCluster, type GuestView } from "../../lab/cluster.ts";
import { defaultFailover, readDetection, waitForHostProbes } from "../../lab/detection.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { deviceName, withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { otherHost, pairHosts, type PairHost, placeGuest } from "../../lab/placement.ts";
import { expectUnnoticed, runWithClients, type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { buildEarlierRelease, installOnHosts } from "../installed-release.ts";

jest.setTimeout(4 * waitTimeoutMs);

const countUnreachable = ({ lab }: Scenario, host: PairHost): number =>
  readFileSync(join(lab.logDirectory, `agent-${host}.log`), "utf8").split("does not respond on a link").length - 1;

async function waitForDetection({ cluster }: Scenario, text: string): Promise<void> {
  await cluster.waitFor(text, (views) => views.every((view) => readDetection(view).includes(text)), waitTimeoutMs);
}

/** Returns the number of links that the other host's probes have closed. */
async function losePower(scenario: Scenario, host: PairHost, survivor: PairHost): Promise<number> {
  const { cluster } = scenario;
  const before = countUnreachable(scenario, survivor);
  await cluster.powerOff(host);
  await cluster.waitFor(
    "the VM runs alone",
    ([view]) => view?.sides[survivor]?.report?.state === "alone",
    waitTimeoutMs,
  );
  cluster.powerOn(host);
  await waitUntilOn(scenario, survivor);
  return countUnreachable(scenario, survivor) - before;
}

test("the probes find a failed primary, standby and link, and clients notice nothing", () =>
  runWithClients({ failover: defaultFailover }, async (scenario) => {
    const { lab, cluster, guest } = scenario;
    await waitForHostProbes(cluster, waitTimeoutMs);
    expect(await losePower(scenario, "a", "b")).toBeGreaterThan(0);
    await waitForHostProbes(cluster, waitTimeoutMs);
    expect(await losePower(scenario, "a", "b")).toBeGreaterThan(0);
    await waitForHostProbes(cluster, waitTimeoutMs);
    await waitForDetection(scenario, "derived from the round trip");

    const [sinceMs, before] = [Date.now(), countUnreachable(scenario, "b")];
    lab.cutLink("replication1");
    await waitForDetection(scenario, "need two links");
    expect(countUnreachable(scenario, "b")).toBe(before + 1);
    expect(cluster.listTransitions(guest.name, sinceMs)).toEqual([]);
  }));

test("a stopped engine is left to the timeout, and a partition makes the probes back off", () =>
  runWithClients({ failover: defaultFailover }, async (scenario) => {
    const { lab, cluster } = scenario;
    for (const host of pairHosts) {
      const [view] = await waitForHostProbes(cluster, waitTimeoutMs);
      const pid = present(view?.sides[host]?.enginePid, "an engine");
      process.kill(pid, "SIGSTOP");
      await sleep(200);
      process.kill(pid, "SIGCONT");
      await sleep(1_500);
    }
    expect(pairHosts.map((host) => countUnreachable(scenario, host))).toEqual([0, 0]);

    await waitForHostProbes(cluster, waitTimeoutMs);
    lab.separateHosts(true);
    await cluster.waitFor("the VM runs alone", ([view]) => view?.report?.state === "alone", waitTimeoutMs);
    lab.separateHosts(false);
    await waitForDetection(scenario, "after a false alarm");
  }));

const LINKS = ["replication1", "replication2"] as const;

/** Returns the host that continues after `cut`, and protects the VM again. A reboot keeps the probes from backing off. */
async function findWinner(scenario: Scenario, cut: (primary: PairHost) => void): Promise<"primary" | "standby"> {
  const { lab, cluster } = scenario;
  const [before] = await waitForHostProbes(cluster, waitTimeoutMs);
  const primary = present(before?.primary, "a primary");
  cut(primary);
  const findAlone = ([view]: readonly GuestView[]): PairHost | undefined =>
    pairHosts.find((host) => view?.sides[host]?.report?.state === "alone");
  const views = await cluster.waitFor("the VM runs alone", (all) => findAlone(all) !== undefined, waitTimeoutMs);
  const winner = present(findAlone(views), "a winner");
  await cluster.powerOff(otherHost(winner));
  lab.setInterfaces(winner, "up");
  lab.plugCable("guest", primary);
  LINKS.forEach((link) => lab.restoreLink(link));
  cluster.powerOn(otherHost(winner));
  await waitUntilOn(scenario, winner);
  return winner === primary ? "primary" : "standby";
}

/** As on a busy host. The standby asks the quorum long before the agent continues. */
function stallAgent({ cluster }: Scenario, host: PairHost): void {
  const pid = present(cluster.agents[host].pid, "an agent");
  process.kill(pid, "SIGSTOP");
  setTimeout(() => process.kill(pid, "SIGCONT"), 600);
}

test("a primary whose kernel cannot send on the links continues, however slow its agent is", () =>
  runWithClients({ failover: defaultFailover }, async (scenario) => {
    const disable = LINKS.map((link) => `link set ${deviceName[link]} down`).join("\\n");
    const cut = (primary: PairHost): void => {
      stallAgent(scenario, primary);
      scenario.lab.run(primary, ["sh", "-c", `printf '${disable}\\n' | ip -batch -`]);
    };
    expect(await findWinner(scenario, cut)).toBe("primary");
  }));

test("a primary that loses its uplink together with the links yields, wherever the agent is between two checks", () =>
  runWithClients({ failover: defaultFailover }, async (scenario) => {
    const { lab } = scenario;
    for (let round = 0; round < 5; round += 1) {
      const winner = await findWinner(scenario, (primary) => {
        if (round === 0) {
          stallAgent(scenario, primary);
        }
        lab.pullCable("guest", primary);
        LINKS.forEach((link) => lab.cutLink(link, primary));
      });
      expect(winner).toBe("standby");
    }
  }));

test("without a witness the probes are off, because a short partition would cause split brain", () =>
  runWithClients({ failover: defaultFailover, store: "pair without witness" }, async (scenario) => {
    const { cluster, guest } = scenario;
    await cluster.waitUntilRedundant(waitTimeoutMs);
    await cluster.waitFor(
      "the limit is settled",
      ([view]) => view !== undefined && /a pair store|a witness/.test(readDetection(view)),
      waitTimeoutMs,
    );
    expect(readDetection(await cluster.readGuest(guest.name))).toContain(
      "timeout of 500 ms: host probes need a witness",
    );
  }));

test("a peer of 0.5.0 that has retained a default without probes works in both roles, with the timeout alone", () =>
  withLab({}, async (lab) => {
    buildEarlierRelease(lab, "0.5.0");
    const stateDirectory = join(lab.diskDirectory("b"), "state");
    mkdirSync(stateDirectory, { recursive: true });
    writeFileSync(join(stateDirectory, "agent-compatibility-version"), "0.4.0\n");
    const image = await provideImage("busybox", () => undefined);
    const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
    const sourceTree = installOnHosts(lab, "current");
    const cluster = await createCluster(lab, {
      guests: [guest],
      firstPrimary: "a",
      sourceTree,
      failover: defaultFailover,
    });
    const scenario = { lab, cluster, guest };
    cluster.startQuorum();
    cluster.startAgent("a");
    await waitForGuest(guest, waitTimeoutMs);
    // A running agent has resolved the link, so A stays on this release.
    installOnHosts(lab, "earlier");
    cluster.startAgent("b");
    await waitUntilOn(scenario, "a");
    await waitForDetection(scenario, "the other replica does not use host probes");
    await expectUnnoticed(scenario, async () => {
      expect(await losePower(scenario, "b", "a")).toBe(0);
      await cluster.switchOver("a", guest.name);
      await waitUntilOn(scenario, "b");
      expect(await losePower(scenario, "b", "a")).toBe(0);
      installOnHosts(lab, "current");
      await losePower(scenario, "a", "b");
    });
  }));
