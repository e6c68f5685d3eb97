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

  function send<Change extends SiteChange>(change: Change): Change {
    for (const { vm, patch } of change.patches) {
      scenario.cluster.patch("ProtectedVM", { namespace: "shop", name: vm.metadata.name }, patch);
    }
    return change;
  }

  function requestShutdown(): SiteChange {
    const nodes = scenario.cluster.listKind("Node") as readonly Node[];
    return send(offerShutdown(listVms(), nodes, { nowMs: scenario.cluster.nowMs, forMs: 900_000, isForced: false }));
  }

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
