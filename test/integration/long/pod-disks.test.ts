/**
 * A guest on KubeVirt's pod disks and block volumes: a qcow2 image, a configuration disk whose content and size differ
 * between the sides, and a block device. All of them follow the guest to the other side and back.
 */
import { expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { chownSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { type Lab, withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { findRemedy } from "../../lab/kubernetes/programs.ts";
import { startWitnesses, waitForReplies } from "../../lab/load.ts";
import { otherHost, type PairHost, pairHosts, placeGuest } from "../../lab/placement.ts";
import { createPodCluster, overlayPathOf, type PodCluster } from "../../lab/pod-cluster.ts";
import { nodeName } from "../../lab/lab-certificates.ts";
import { readResyncs } from "../../lab/resyncs.ts";
import { expectNoClientErrors, runPodScenario } from "../pod-scenario.ts";

const waitTimeoutMs = 900_000;
const MIB = 1024 * 1024;

const remedy = findRemedy(["etcd", "kube-apiserver"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED test/integration/long/pod-disks.test.ts: ${remedy}\n`);
}

const fileOfDevice = (lab: Lab, host: PairHost): string => join(lab.diskDirectory(host), "device.raw");

/** Block devices over files of the two hosts, taken away again however the body ends. */
async function withDevices(
  lab: Lab,
  body: (paths: Readonly<Record<PairHost, string>>) => Promise<void>,
): Promise<void> {
  const attach = (host: PairHost): string => {
    const file = fileOfDevice(lab, host);
    writeFileSync(file, Buffer.alloc(MIB, host));
    truncateSync(file, 48 * MIB);
    return execFileSync("losetup", ["--find", "--show", "--direct-io=on", file], { encoding: "utf8" }).trim();
  };
  const paths: Partial<Record<PairHost, string>> = {};
  try {
    await body(Object.assign(paths, { a: attach("a"), b: attach("b") }));
  } finally {
    for (const path of Object.values(paths)) {
      chownSync(path, 0, 0);
      execFileSync("losetup", ["--detach", path]);
    }
  }
}

/** The paths of a side's disks as its QEMU sees them. For the device, the path bypasses the page cache. */
function pathsOf(cluster: PodCluster, host: PairHost): readonly string[] {
  const pod = cluster.podOf(host);
  const settings = cluster.guest.specs[host].disks[2]?.path ?? "";
  // /var/run of the pod is an absolute link, which would lead into ours.
  return [
    pod.pathOf(`${overlayPathOf("disk0")}.twinrun`.replace("/var/run", "/run")),
    pod.pathOf(settings),
    fileOfDevice(cluster.lab, host),
  ];
}

/** A standby's writes reach the device within a few seconds. */
const settleMs = 40_000;

async function expectEqualDisks(cluster: PodCluster): Promise<void> {
  const [ofA, ofB] = pairHosts.map((host) => pathsOf(cluster, host)) as [string[], string[]];
  for (const [index, path] of ofA.entries()) {
    const other = ofB[index] ?? "";
    expect(statSync(other).size).toBe(statSync(path).size);
    expect((await compareDisks(path, other, settleMs)).differingOffsets).toEqual([]);
  }
}

(remedy === undefined ? test : test.skip)(
  "an image in the pod, settings and a block device follow the guest",
  async () => {
    await withLab({}, (lab) =>
      withDevices(lab, async (devices) => {
        const plane = await startControlPlane();
        const image = await provideImage("busybox", () => undefined);
        const options = { name: "guest", kind: "busybox", image, index: 0, disksCount: 3 } as const;
        const guest = placeGuest(lab, { ...options, options: { directDisk: true } }, "a");
        // The other side's image and configuration differ, as with a moved tag or a longer name.
        writeFileSync(guest.specs.b.disks[0]?.path ?? "", Buffer.alloc(3 * MIB, "other"), { flag: "r+" });
        for (const [host, mebibytes] of [
          ["a", 1],
          ["b", 3],
        ] as const) {
          writeFileSync(guest.specs[host].disks[2]?.path ?? "", Buffer.alloc(mebibytes * MIB, `settings of ${host} `));
        }
        const cluster = await createPodCluster(lab, plane, guest, {
          podDisks: { disk0: { tag: "overlay" }, disk1: { tag: "device", paths: devices }, disk2: { tag: "settings" } },
        });
        const run = async (): Promise<void> => {
          const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
          const expectReplies = (): Promise<void> => waitForReplies(witnesses, 20, waitTimeoutMs / 4);
          await expectReplies();
          await expectEqualDisks(cluster);

          let primary: PairHost = "a";
          for (const kill of ["the first time", "and back"]) {
            cluster.podOf(primary).process.kill("SIGKILL");
            primary = otherHost(primary);
            const pair = await cluster.waitUntilProtected(primary, waitTimeoutMs / 4);
            expect([kill, pair[primary]?.takeoversCount]).toEqual([kill, 1]);
            await expectReplies();
            await expectEqualDisks(cluster);
          }

          // After a switchover, the device is compared too, because a new QEMU has opened it.
          const term = ((await cluster.readPair())[primary]?.term ?? 0) + 1;
          primary = otherHost(primary);
          await cluster.patchPair({ spec: { roles: { term, primary: nodeName(primary) } } });
          await cluster.waitUntilProtected(primary, waitTimeoutMs / 4);
          expect(readResyncs(lab, primary).at(-1)?.disks).toBe("changes");
          expect(readResyncs(lab, primary).at(-1)?.compared).toContain("disk1");
          await expectEqualDisks(cluster);

          // The engine exits with the agent, and the other side takes over. Its disks are raw and stay so.
          cluster.agents[primary].kill();
          primary = otherHost(primary);
          await cluster.waitUntilProtected(primary, waitTimeoutMs / 4);
          await expectReplies();
          await expectNoClientErrors(witnesses);
          await expectEqualDisks(cluster);
          const settings = readFileSync(pathsOf(cluster, primary)[1] ?? "");
          expect(settings.subarray(0, 13).toString()).toBe("settings of a");
          expect(settings.length).toBe(MIB);
        };
        await runPodScenario({ cluster, waitTimeoutMs: waitTimeoutMs / 4, run });
      }),
    );
  },
  waitTimeoutMs,
);
