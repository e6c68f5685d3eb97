/** `stop --all`: VMs stop in order before a power loss, and start again whatever becomes of that loss. */
import { describe, expect, test } from "@jest/globals";
import { powerAnnotations } from "../../src/api/requests.ts";
import type { Node } from "../../src/cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { offerShutdown, offerShutdownEnd, type SiteChange } from "../../src/ui/core/shutdown-request.ts";
import { findVmState } from "../../src/ui/core/vm-state.ts";
import { OperatorScenario } from "./scenario.ts";

const BLACKOUT = "power node-a off; power node-b off; wait 8";
const RETURN = "power node-a on; power node-b on";
const PROTECTED = { db: "Protected", web: "Protected" };
const STOPPED = { db: "Stopped", web: "Stopped" };

describe.each([
  ["a steady operator", false],
  ["an operator that dies after every action", true],
])("with %s", (_, crashes) => {
  let scenario: OperatorScenario;

  /** Returns the lines that the commands add to the timeline. */
  async function run(commands: string): Promise<string> {
    const before = scenario.lines.length;
    await scenario.run(commands.replaceAll(";", "\n"));
    return scenario.lines.slice(before).join("\n");
  }
  const listVms = (): readonly ProtectedVmView[] => scenario.listProtectedVms() as readonly ProtectedVmView[];
  const readStates = (): object => Object.fromEntries(listVms().map((vm) => [vm.metadata.name, findVmState(vm)]));
  const listRunning = (): string =>
    scenario.cluster.volumes
      .listRunning()
      .map(({ metadata }) => metadata.name.split("-")[0] ?? "")
      .toSorted()
      .join("+");

  /** The adopted VM db starts first. The operator runs only when the real one would. */
  async function begin(): Promise<void> {
    scenario = new OperatorScenario(crashes);
    await run(
      "node node-a ha=yes; node node-b ha=yes; vm db lan; apply db ref=db nodes=node-a,node-b; annotate db twinrun.dev/allow-restart true; " +
        "apply web select=ha=yes order=1; wait 40; grace 3",
    );
    scenario.reconcilesEverySecond = false;
    expect(readStates()).toEqual(PROTECTED);
  }

  /** No run strategy restarts db after a shutdown from inside. */
  async function beginManual(): Promise<void> {
    await begin();
    await run('spec db {"runStrategy":"Manual"}; wait 2');
  }

  function send<Change extends SiteChange>(change: Change): Change {
    for (const { vm, patch } of change.patches) {
      scenario.cluster.patch("ProtectedVM", { namespace: "shop", name: vm.metadata.name }, patch);
    }
    return change;
  }

  function offer(timeoutMs?: number): ReturnType<typeof offerShutdown> {
    const nodes = scenario.cluster.listKind("Node") as readonly Node[];
    const vmis = scenario.cluster.listKind("VirtualMachineInstance");
    const { nowMs } = scenario.cluster;
    return offerShutdown(listVms(), nodes, { nowMs, forMs: 900_000, isForced: false, timeoutMs, vmis });
  }

  const requestShutdown = (timeoutMs?: number): SiteChange => send(offer(timeoutMs));

  /** The guest OS of each VM takes its whole grace period. */
  async function beginSlow(graceSeconds: Readonly<Record<string, number>>): Promise<void> {
    scenario = new OperatorScenario(crashes);
    await run("node node-a; node node-b");
    for (const [order, [name, terminationGracePeriodSeconds]] of Object.entries(graceSeconds).entries()) {
      const virtualMachineTemplate = { spec: { template: { spec: { terminationGracePeriodSeconds } } } };
      await run(`apply ${name} nodes=node-a,node-b order=${order}`);
      await run(`spec ${name} ${JSON.stringify({ virtualMachineTemplate })}`);
    }
    await run("wait 45; grace 3600");
    scenario.reconcilesEverySecond = false;
  }

  const listUnasked = (): string =>
    scenario.cluster
      .listPairs()
      .flatMap(({ metadata, spec }) => (spec.power === undefined ? (metadata.name.split("-")[0] ?? "") : []))
      .toSorted()
      .join("+");

  /** Returns the successive sets of running VMs. */
  async function watch(seconds: number): Promise<readonly string[]> {
    const seen = [listRunning()];
    for (let passed = 0; passed < seconds; passed += 1) {
      await run("wait 1");
      seen.push(listRunning());
    }
    return seen.filter((each, index) => each !== seen[index - 1]);
  }

  async function shutDown(): Promise<void> {
    const { evaluate } = requestShutdown();
    await run("wait 25");
    expect(evaluate(listVms())).toEqual({ tag: "done", message: "2 VMs stopped" });
  }

  test("VMs stop in reverse order, and start in order when the power returns", async () => {
    await begin();
    const { evaluate } = requestShutdown();
    expect(evaluate(listVms()).tag).toBe("waiting");
    expect(await watch(25)).toEqual(["db+web", "db", ""]);
    expect(evaluate(listVms()).tag).toBe("done");
    expect(scenario.lines.join()).not.toContain("PoweredOff");
    requestShutdown(); // The other server's script runs the command too.
    await run(`${BLACKOUT}; ${RETURN}`);
    expect(await watch(35)).toEqual(["", "db", "db+web"]);
    expect(readStates()).toEqual(PROTECTED);
    expect(JSON.stringify(listVms().map(({ metadata }) => metadata))).not.toContain(powerAnnotations.stopUntilReboot);
  });

  test.each([
    ["the power never fails", "wait 1"],
    ["only one server reboots", "power node-a off; wait 8; power node-a on"],
  ])("if %s, they start when the time is up", async (_name, commands) => {
    await begin();
    await shutDown();
    await run(`${commands}; wait 20; skip 780; wait 10`);
    expect(readStates()).toEqual(STOPPED);
    await run("skip 70");
    expect(await watch(35)).toEqual(["", "db", "db+web"]);
    expect(readStates()).toEqual(PROTECTED);
  });

  test("if only one server returns, both VMs start there, and the late one stops nothing", async () => {
    await begin();
    await shutDown();
    await run(`${BLACKOUT}; power node-b on; wait 120`);
    expect(listVms().map(({ status }) => status?.primary?.node)).toEqual(["node-b", "node-b"]);
    await run("power node-a on");
    expect(await watch(30)).toEqual(["db+web"]);
    expect(readStates()).toEqual(PROTECTED);
  });

  test.each([
    ["during the shutdown", "wait 3", BLACKOUT],
    ["before an operator has seen the request", "operator off", `${BLACKOUT}; ${RETURN}; operator on`],
  ])("they start if the power fails %s", async (_name, before, after) => {
    await begin();
    requestShutdown();
    await run(`${before}; ${after}; ${RETURN}; wait 60`);
    expect(readStates()).toEqual(PROTECTED);
  });

  test("a VM whose shutdown ends first waits for those that start before it", async () => {
    await begin();
    await shutDown();
    await run(`annotate web ${powerAnnotations.stopUntilReboot}`);
    expect(await watch(15)).toEqual([""]);
  });

  test("they do not start on battery", async () => {
    await begin();
    await shutDown();
    await run("ail node-a power/ups OnBattery discharging; wait 5; skip 900; wait 20");
    expect(readStates()).toEqual(STOPPED);
    await run("heal node-a; wait 40");
    expect(readStates()).toEqual(PROTECTED);
  });

  test.each([
    ["stop", "twinrun stop db"],
    ["virtctl stop", "virtctl stop db"],
  ])("a VM that was off after %s stays off", async (_name, command) => {
    await begin();
    await run(`${command}; wait 15`);
    await shutDown();
    expect(listVms()[0]?.status?.power?.message).toContain("kubectl twinrun start db");
    await run(`${BLACKOUT}; ${RETURN}; wait 35`);
    expect(readStates()).toEqual({ db: "Stopped", web: "Protected" });
  });

  test.each([
    ["while it waits for its turn", "grace 25; wait 4; shutdown node-a; wait 45"],
    ["before an operator has seen the request", "operator off; shutdown node-a; wait 5; operator on; wait 30"],
  ])("a VM that shuts itself down %s starts again", async (_name, commands) => {
    await beginManual();
    const { evaluate } = requestShutdown();
    await run(commands);
    expect(evaluate(listVms()).tag).toBe("done");
    expect(listRunning()).toBe("");
    await run(`${BLACKOUT}; ${RETURN}; wait 60`);
    expect(readStates()).toEqual(PROTECTED);
  });

  test("a VM that shuts itself down while its request is on its way starts again", async () => {
    await beginManual();
    const change = offer();
    await run("shutdown node-a; wait 5");
    send(change);
    await run(`wait 40; ${BLACKOUT}; ${RETURN}; wait 60`);
    expect(readStates()).toEqual(PROTECTED);
  });

  test("a VM that shuts itself down starts again if an operator sees that only when the time is up", async () => {
    await beginManual();
    requestShutdown();
    await run("operator off; shutdown node-a; wait 5; skip 900; operator on; wait 80");
    expect(readStates()).toEqual(PROTECTED);
  });

  test("a VM that had shut itself down before stays off, also if an old request comes back", async () => {
    await beginManual();
    const old = offer();
    await run("skip 1000; shutdown node-a; wait 40");
    const before = readStates();
    expect(before).toMatchObject({ db: "Stopped" });
    send(old);
    await run("wait 20");
    await shutDown();
    await run(`${BLACKOUT}; ${RETURN}; wait 60`);
    expect(readStates()).toEqual(before);
  });

  test.each([
    [
      { db: 30, web: 3600 },
      { 185: "db", 205: "" },
    ],
    [
      { db: 180, web: 3600 },
      { 35: "db", 55: "" },
    ],
    [
      { db: 3600, web: 3600 },
      { 100: "db", 115: "" },
    ],
    [
      { db: 60, app: 60, web: 3600 },
      { 80: "app+db", 100: "db", 150: "db", 175: "" },
    ],
  ])("with the grace periods %j, every VM is asked in time for a timeout of 4m", async (graceSeconds, unasked) => {
    await beginSlow(graceSeconds);
    const { warnings } = send(offer(240_000));
    expect(warnings).toEqual([expect.stringMatching(/shop.*web 3600s.*have 240s.*--timeout/)]);
    const since = scenario.cluster.seconds;
    for (const [seconds, names] of Object.entries(unasked)) {
      await run(`wait ${since + Number(seconds) - scenario.cluster.seconds}`);
      expect([seconds, listUnasked()]).toEqual([seconds, names]);
    }
  });

  test("grace periods that fit keep the order, without a warning", async () => {
    await beginSlow({ db: 60, web: 120 });
    const { warnings, evaluate } = send(offer(240_000));
    await run("wait 118");
    expect([warnings, listUnasked()]).toEqual([[], "db"]);
    await run("wait 122");
    expect(evaluate(listVms()).tag).toBe("done");
  });

  test("the other server's later command does not postpone the deadline", async () => {
    await beginSlow({ db: 30, web: 3600 });
    requestShutdown(240_000);
    await run("wait 100");
    requestShutdown(240_000);
    await run("wait 85");
    expect(listUnasked()).toBe("db");
    await run("wait 20");
    expect(listUnasked()).toBe("");
  });

  test("a VM is stopped although it could not start again now", async () => {
    await begin();
    await run("cordon node-a; cordon node-b; wait 2");
    await shutDown();
  });

  test("start --all ends the shutdown, and so does the start of one VM for that one", async () => {
    await begin();
    await shutDown();
    await run("virtctl start db; wait 25");
    expect(readStates()).toEqual({ db: "Protected", web: "Stopped" });
    await shutDown();
    await run("twinrun start db; wait 25");
    expect(readStates()).toEqual({ db: "Protected", web: "Stopped" });
    const { evaluate } = send(offerShutdownEnd(listVms()));
    expect(evaluate(listVms()).tag).toBe("waiting");
    await run("wait 25");
    expect(evaluate(listVms())).toEqual({ tag: "done", message: "1 VM started" });
  });

  test("a request that comes back with a backup, or is malformed, stops nothing", async () => {
    await begin();
    const old = requestShutdown();
    await run(`wait 25; ${BLACKOUT}; ${RETURN}; wait 35`);
    send(old);
    await run(`annotate web ${powerAnnotations.stopUntilReboot} true`);
    expect(await watch(10)).toEqual(["db+web"]);
    expect(scenario.lines.join()).toContain("PowerRefused");
  });
});
