/** The chart on a cluster whose primary IP family is IPv6. The shard sets the lab's families (test/lab/kubernetes/addresses.ts). */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { findIpFamily } from "../../../src/lib/ip-address.ts";
import { ipFamilies } from "../../lab/kubernetes/addresses.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { scrapeLeader } from "../operator-metrics.ts";
import { type Platform, sharePlatform, systemNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

describeOnCluster(import.meta.filename)(`a cluster with ${ipFamilies.join(" and ")}`, () => {
  let platform: Platform;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  /** The distinct lists of families that the objects have. */
  async function listFamilies(kind: string, path: string): Promise<readonly string[]> {
    const output = `--output=jsonpath={range .items[*]}{${path}}{"\\n"}{end}`;
    const lines = (await kubectl(platform, "get", kind, "--all-namespaces", output)).trim().split("\n");
    return [
      ...new Set(lines.filter((line) => line !== "None").map((line) => line.split(" ").map(findIpFamily).join())),
    ];
  }

  test(
    "nodes and pods have only the lab's families, and Services have IPv6",
    async () => {
      expect(await listFamilies("nodes", '.status.addresses[?(@.type=="InternalIP")].address')).toEqual([
        ipFamilies.join(),
      ]);
      expect(await listFamilies("pods", ".status.podIPs[*].ip")).toEqual([ipFamilies.join()]);
      expect(await listFamilies("services", ".spec.clusterIP")).toEqual(["IPv6"]);
      expect(platform.lab.plane.url).toMatch(/^https:\/\/\[/);
    },
    faultMsMax,
  );

  test(
    "the API server and Prometheus reach the operator",
    async () => {
      const api = "apiservice/v1alpha1.subresources.twinrun.dev";
      await kubectl(platform, "wait", api, "--for=condition=Available", "--timeout=3m");
      expect(await scrapeLeader(platform)).toContain("twinrun_");
    },
    faultMsMax,
  );

  test(
    "helm test and doctor pass",
    async () => {
      expect(await platform.helm(["test", "twinrun"])).toContain("Phase:          Succeeded");
      await kubectl(
        platform,
        "delete",
        "pods",
        "--namespace",
        systemNamespace,
        "--field-selector=status.phase=Succeeded",
      );
      expect(await twinrun(platform, "doctor", "-o", "wide")).toMatch(/ok +ReplicationLinks: replication=fd76:/);
    },
    faultMsMax,
  );
});
