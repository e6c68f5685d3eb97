/** Engines and the pair store keep their share of a node on which other pods take all the CPU time that they can get. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { availableParallelism } from "node:os";
import { busyboxImage } from "../../lab/kubernetes/image-store.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl } from "../kubectl.ts";
import { type Platform, systemNamespace, tenantNamespace } from "../platform.ts";
import { startWithoutWitness, waitForRedundantStore } from "../two-servers.ts";
import { expectCleanDeletion } from "../vm-deletion.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const common = { kind: "busybox", placement: { nodes: ["node-a", "node-b"] }, detectionTimeoutMs: 1_500 } as const;
const vm = { ...common, name: "counter", address: "10.77.0.60" };
const other = { ...common, name: "other", address: "10.77.0.61" };

const hog = {
  apiVersion: "v1",
  kind: "Pod",
  metadata: { name: "hog", namespace: tenantNamespace },
  spec: {
    terminationGracePeriodSeconds: 0,
    containers: [
      {
        name: "hog",
        image: busyboxImage,
        command: [
          "/bin/busybox",
          "sh",
          "-c",
          `${"while :; do :; done & ".repeat(4 * availableParallelism())}wait`,
          "cpu-hog",
        ],
        resources: { requests: { cpu: "700m" } },
      },
    ],
  },
};

/** Keeps a thread busy as an engine can, and prints its CPU time relative to that of one of the hog's loops. */
const MEASURE_SHARE = `
  const read = (pid, file) => { try { return fs.readFileSync("/proc/" + pid + "/" + file, "utf8"); } catch { return ""; } };
  const loops = fs.readdirSync("/proc").filter((pid) => read(pid, "cmdline").endsWith("cpu-hog\\0"));
  const readTimes = () => ["self", ...loops].map((pid) => parseInt(read(pid, "schedstat")));
  const before = readTimes();
  for (const until = Date.now() + 5000; Date.now() < until;);
  const [own, ...others] = readTimes().map((time, index) => time - before[index]);
  console.log(own / Math.max(...others));`;

describeOnCluster(import.meta.filename)("a saturated node", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  const listPods = async (selector: string, field: string, path: string): Promise<string[]> => {
    const flags = [`--selector=app.kubernetes.io/component=${selector}`, `--field-selector=${field}`];
    const output = await kubectl(platform, "get", "pods", "-n", systemNamespace, ...flags, `-o=jsonpath={..${path}}`);
    return output.split(/\s+/).filter((word) => word !== "");
  };
  const waitForPlaceholders = (expected: string): Promise<unknown> =>
    waitUntil(`placeholders on "${expected}"`, async () => {
      return (await listPods("reservation", "status.phase=Running", "spec.nodeName")).sort().join() === expected;
    });

  async function saturate(nodeName: string): Promise<void> {
    const pod = { ...hog, spec: { ...hog.spec, nodeName } };
    await platform.apply(pod);
    await kubectl(platform, "wait", "-n", tenantNamespace, "pod/hog", "--for=condition=Ready", "--timeout=5m");
    await witness.waitForReplies();
  }

  beforeAll(async () => {
    platform = await startWithoutWitness(log);
    await platform.apply(buildProtectedGuest(other));
    witness = await ClusterWitness.start(platform, vm);
    await platform.waitUntilReady(other.name);
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test("both nodes reserve memory for their second engine", () => waitForPlaceholders("node-a,node-b"), faultMsMax);

  test(
    "an engine gets far more CPU time than a thread of the other pod, and the VM stays where it is",
    async () => {
      await witness.injectAndRecover({
        what: "a pod saturates the primary's node",
        ends: "there",
        inject: async ({ primary }) => {
          await saturate(primary);
          const [agent = ""] = await listPods("agent", `spec.nodeName=${primary}`, "metadata.name");
          const inAgent = ["exec", "-n", systemNamespace, agent, "-c", "agent", "--"];
          const share = Number(await kubectl(platform, ...inAgent, "node", "--eval", MEASURE_SHARE));
          log(`a busy thread in the agent's pod gets ${share.toFixed(1)} times the CPU time of a loop`);
          expect(share).toBeGreaterThan(4);
          await kubectl(platform, "delete", "-n", tenantNamespace, "pod/hog");
        },
      });
      expect((await platform.readProtectedVm(vm.name))?.status?.lastFailover).toBeUndefined();
    },
    faultMsMax,
  );

  test(
    "the pair store on a saturated node grants the failover when the other node loses power",
    async () => {
      await waitForRedundantStore(platform);
      await witness.injectAndRecover({
        what: "the primary's node loses power while a pod saturates the standby's",
        ends: "elsewhere",
        inject: async ({ primary, standby }) => {
          await saturate(standby);
          await platform.lab.powerOff(primary);
          await witness.waitForReplies();
          await kubectl(platform, "delete", "-n", tenantNamespace, "pod/hog");
          await platform.lab.powerOn(primary);
        },
      });
    },
    faultMsMax,
  );

  testNothingLost(() => witness);

  test(
    "the reservation ends with the VMs",
    async () => {
      await kubectl(
        platform,
        "label",
        "-n",
        tenantNamespace,
        `protectedvm/${other.name}`,
        "twinrun.dev/allow-delete=true",
      );
      await kubectl(platform, "delete", "-n", tenantNamespace, `protectedvm/${other.name}`);
      await waitForPlaceholders("");
      await expectCleanDeletion(platform, vm.name);
    },
    faultMsMax,
  );
});
