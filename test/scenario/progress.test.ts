/** The messages that a user reads while waiting for a VM. */
import { expect, jest, test } from "@jest/globals";
import { formatFailoverPause } from "../../src/api/last-failover.ts";
import { parseProtectedVm } from "../../src/api/protected-vm.ts";
import { findVmCondition, type ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { planStatusEvents } from "../../src/operator/core/status/protected-vm-status.ts";
import { parseRefusal } from "../../src/platform/kube/kube-failure.ts";
import { OperatorScenario } from "./scenario.ts";

const CREATE = "node node-a\nnode node-b\napply web nodes=node-a,node-b";

const readVm = ({ cluster }: OperatorScenario): ProtectedVmView =>
  present(cluster.listKind("ProtectedVM")[0], "a VM") as ProtectedVmView;

/** Returns the VM after each of the next 20 seconds. */
async function watchVm(scenario: OperatorScenario, commands: string): Promise<readonly ProtectedVmView[]> {
  await scenario.run(commands);
  const seen: ProtectedVmView[] = [];
  while (seen.length < 20) {
    await scenario.run("wait 1");
    seen.push(structuredClone(readVm(scenario)));
  }
  return seen;
}

test("no condition has internal names, or calls a replaced VMI failed", async () => {
  const scenario = new OperatorScenario();
  const seen = [...(await watchVm(scenario, CREATE)), ...(await watchVm(scenario, "kill node-a"))];
  const messages = new Set(seen.flatMap(({ status }) => status?.conditions ?? []).map(({ message }) => message));
  expect([...messages].join("\n")).not.toMatch(/GuestPair|engine|\bside\b|full copy|failed and|which is/);
  expect(messages).toContain("the primary is resyncing its standby");
});

test.each([
  ["virtualmachineinstances-mutator.kubevirt.io", "virt-api pods"],
  ["datavolume-mutate.cdi.kubevirt.io", "cdi-apiserver pods"],
  ["policy.example.com", "pods that serve it"],
])("an outage of webhook %s is reported while it lasts, and does not stall the VM", async (webhook, pods) => {
  const scenario = new OperatorScenario();
  await scenario.run(`${CREATE}\nwait 20`);
  const message =
    `Internal error occurred: failed calling webhook "${webhook}": failed to call webhook: ` +
    'Post "https://example.svc:443/mutate?timeout=10s": dial tcp 192.0.2.1:443: connect: connection refused';
  const error = parseRefusal({ request: "POST /apis", status: 500, body: JSON.stringify({ message }) });
  const perform = scenario.cluster.perform.bind(scenario.cluster);
  const outage = jest
    .spyOn(scenario.cluster, "perform")
    .mockImplementation((action, observed) =>
      action.tag === "createObject" ? Promise.reject(error) : perform(action, observed),
    );
  scenario.onReconcileError = (thrown) => expect(thrown).toBe(error);

  await scenario.run("kill node-a\nkill node-b\nwait 20");
  for (const type of ["Ready", "Running", "Reconciling"] as const) {
    expect(findVmCondition(readVm(scenario), type)?.message).toMatch(
      new RegExp(`${webhook} .*[(]connection refused[)].*${pods}`),
    );
  }
  expect(findVmCondition(readVm(scenario), "Stalled")?.status).toBe("False");

  outage.mockRestore();
  await scenario.run("wait 2");
  expect(findVmCondition(readVm(scenario), "Ready")).toMatchObject({
    status: "False",
    message: expect.not.stringContaining(webhook),
  });
});

test.each([
  [
    "unknown error encountered sending command SyncVMI: rpc error: code = Unavailable desc = EOF",
    /KubeVirt cannot reach its pod yet$/,
  ],
  ['server error. command SyncVMI failed: "hook: rpc error: code = Unavailable desc = EOF"', /hook: rpc error/],
])("KubeVirt's error '%s' is shown as %s", async (error, shown) => {
  const scenario = new OperatorScenario();
  Object.assign(scenario.cluster, { overQuota: "shop", syncError: error });
  await scenario.run(`${CREATE}\nwait 8`);
  expect(findVmCondition(readVm(scenario), "Ready")?.message).toMatch(shown);
});

test("a failover is announced once, with a pause that includes the detection", async () => {
  const scenario = new OperatorScenario();
  await scenario.run(`${CREATE}\nwait 20\npower node-a off\nwait 2`);
  expect(scenario.lines.join("\n")).toContain("paused for 900 ms");
  const protectedVm = parseProtectedVm(readVm(scenario), "the VM");
  const status = present(protectedVm.status, "a status");
  const { detectionMs, ...withoutDetection } = present(status.lastFailover, "a failover");
  expect([detectionMs, withoutDetection.durationMs]).toEqual([600, 300]);
  expect(formatFailoverPause(withoutDetection)).toBe("over 300 ms");
  expect(planStatusEvents({ protectedVm, previous: { ...status, lastFailover: withoutDetection } }, status)).toEqual(
    [],
  );
});

test("[live-start-overdue] a migration whose copy does not begin, as without a quorum, is refused after ten minutes", async () => {
  const scenario = new OperatorScenario();
  const readStall = () => findVmCondition(readVm(scenario), "Stalled");
  await scenario.run(
    "node node-a\nnode node-b\nvm web lan\nwait 3\nhold Waiting\napply web ref=web nodes=node-a,node-b",
  );
  await scenario.run("wait 10\nskip 570\nwait 5");
  expect(readStall()?.status).not.toBe("True");
  await scenario.run("wait 30");
  expect(readStall()).toMatchObject({ status: "True", message: expect.stringContaining("after 10 minutes") });
});
