/**
 * Import and export round trips on a cluster, with `kubectl twinrun`.
 *
 * The guest is the lab's busybox. The cluster has its kernel, and its disk is imported.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { type ChildProcess, execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { kindOf, type KubeObject, type ObjectRef } from "../../../src/platform/kube/kube-object.ts";
import { present } from "../../../src/lib/assert.ts";
import { type Json, mergeJson } from "../../../src/lib/json-merge.ts";
import { startClient } from "../../lab/clients/client-process.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { spawnTwinrun } from "../kubectl.ts";
import { isReady, type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax as testMsMax, log, setUpMsMax } from "../witness.ts";
import { removeConfirmed } from "../../../src/ui/console/confirmed-deletion.ts";

const MIB = 2 ** 20;
const diskBytes = 192 * MIB;
/** At its first start, KubeVirt enlarges the disk to 94 % of its claim of 224 MiB. */
const enlargedBytes = 210 * MIB;
/** More than goes over the connection before it is broken. */
const contentBytes = 120 * MIB;
const nodes = ["node-a", "node-b"];
const address = "10.77.0.64";
/** Detection time is not tested here. */
const detectionTimeoutMs = 5_000;

describeOnCluster(import.meta.filename)("disk images", () => {
  let platform: Platform;
  let directory: string;
  const file = (name: string): string => join(directory, name);

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-images-"));
    platform = await sharePlatform({ log });
    writeFileSync(file("source.raw"), randomBytes(contentBytes));
    execFileSync("truncate", ["--size", String(diskBytes), file("source.raw")]);
    qemuImg("convert", "-f", "raw", "-O", "qcow2", file("source.raw"), file("source.qcow2"));
    const guest = buildProtectedGuest({
      name: "imported",
      kind: "busybox",
      address,
      placement: { nodes },
      detectionTimeoutMs,
    });
    writeFileSync(file("booting.json"), JSON.stringify(withoutDisks(guest)));
    // Nothing in it that would write to its disk.
    writeFileSync(file("bare.json"), JSON.stringify(mergeJson(withoutDisks(guest), withoutKernel)));
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
    rmSync(directory, { recursive: true });
  }, testMsMax);

  type CommandResult = { readonly status: number | null; readonly output: string };

  function start(args: readonly string[]): { readonly child: ChildProcess; readonly ended: Promise<CommandResult> } {
    const child = spawnTwinrun(platform, [...args, "--namespace", tenantNamespace], { TMPDIR: directory });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => (output += text));
    }
    const ended = new Promise<CommandResult>((resolve) => {
      child.once("close", (status) => {
        log(
          `kubectl twinrun ${args.slice(0, 2).join(" ")}: ${status ?? "ended"}, ${output.trim().split("\n").slice(-4).join(" / ")}`,
        );
        resolve({ status, output });
      });
    });
    return { child, ended };
  }

  async function twinrun(...args: readonly string[]): Promise<string> {
    const { status, output } = await start(args).ended;
    expect({ status, output: status === 0 ? "" : output }).toEqual({ status: 0, output: "" });
    return output;
  }

  /** On the two nodes that the template names. */
  const importAs = (name: string, image: string, template: string): readonly string[] => [
    ...["import", file(image), "--name", name, "--template", file(template), "--storage-class", "lab-local"],
  ];
  const refOf = (kind: ObjectRef["kind"], name: string): ObjectRef => ({ kind, namespace: tenantNamespace, name });
  const pods = kindOf("v1", "Pod");
  const listPods = async (): Promise<readonly string[]> =>
    (await platform.cluster.list<KubeObject>(pods, { namespace: tenantNamespace })).items
      .map(({ metadata }) => metadata.name)
      .filter((name) => name.startsWith("twinrun-volume-"));

  test(
    "an interrupted import retains the received data and resumes from there",
    async () => {
      const first = start(importAs("imported", "source.qcow2", "booting.json"));
      await waitForOutput(first.child, /MiB, [0-9.]+ MiB/);
      first.child.kill("SIGKILL");
      await first.ended;
      expect(await listPods()).toHaveLength(1);
      const output = await twinrun(...importAs("imported", "source.qcow2", "booting.json"), "--wait");
      const [, sent = "0"] = [...output.matchAll(/192 MiB\D+(\d+) MiB/g)].at(-1) ?? [];
      expect(Number(sent)).toBeGreaterThan(0);
      expect(Number(sent)).toBeLessThan(contentBytes / MIB);
      expect(isReady(present(await platform.readProtectedVm("imported"), "the ProtectedVM"))).toBe(true);
      expect(await listPods()).toEqual([]);
      const client = startClient(platform.lab, "counted", {
        host: address,
        connectionsCount: 2,
        thinkMs: 20,
        stallMs: 60_000,
        connectTimeoutMs: 120_000,
      });
      while (client.progress.repliesCount < 20) {
        expect(client.progress.faultsCount).toBe(0);
        await sleep(100);
      }
      expect((await client.stop()).faults).toEqual([]);
    },
    testMsMax,
  );

  test(
    "an import does not overwrite existing data",
    async () => {
      const { status, output } = await start(importAs("imported", "source.qcow2", "booting.json")).ended;
      expect(status).toBe(3);
      expect(output).toContain("ProtectedVM imported");
    },
    testMsMax,
  );

  test(
    "a running VM is exported as a valid qcow2 file that only its owner can read",
    async () => {
      await twinrun("export", "imported", "-f", file("live.qcow2"), "--live", "--yes");
      expect(qemuImg("check", "-f", "qcow2", file("live.qcow2"))).toContain("No errors");
      expect(statSync(file("live.qcow2")).mode & 0o777).toBe(0o600);
      await platform.waitUntilReady("imported");
    },
    testMsMax,
  );

  test(
    "an image of another disk imports into one that is exported again with the same content",
    async () => {
      qemuImg(
        "convert",
        "-f",
        "raw",
        "-O",
        "vmdk",
        "-o",
        "subformat=streamOptimized",
        file("source.raw"),
        file("source.vmdk"),
      );
      await twinrun(...importAs("bare", "source.vmdk", "bare.json"), "--wait");
      await twinrun("export", "bare", "-f", file("bare.ova"), "--live", "--yes");
      // As an earlier attempt at a larger disk would have left it.
      writeFileSync(file("bare.raw.disk.part"), Buffer.alloc(enlargedBytes + MIB, 1));
      await twinrun("export", "bare", "-f", file("bare.raw"), "--live", "--yes");
      expect(statSync(file("bare.raw")).size).toBe(enlargedBytes);
      const compared = qemuImg("compare", "-f", "raw", "-F", "raw", file("source.raw"), file("bare.raw"));
      expect(compared).toContain("Images are identical");
      const dry = await twinrun(...importAs("again", "bare.ova", "bare.json"), "--dry-run");
      expect(dry).toContain("bare-disk1.vmdk");
      execFileSync("tar", ["--extract", "--file", file("bare.ova"), "--directory", directory]);
      expect(readFileSync(file("bare.ovf"), "utf8")).toContain("64 MiB");
      expect(qemuImg("compare", "-f", "raw", "-F", "vmdk", file("source.raw"), file("bare-disk1.vmdk"))).toContain(
        "identical",
      );
    },
    testMsMax,
  );

  test(
    "imported disks outlive the ProtectedVM, and the same command reuses them",
    async () => {
      await removeConfirmed(platform.cluster, refOf(kindOf("twinrun.dev/v1alpha1", "ProtectedVM"), "bare"));
      while ((await platform.readProtectedVm("bare")) !== undefined) {
        await sleep(200);
      }
      expect(await platform.cluster.read(refOf(kindOf("v1", "PersistentVolumeClaim"), "bare-disk"))).toBeDefined();
      expect(await twinrun(...importAs("bare", "source.vmdk", "bare.json"))).toContain("--overwrite");
    },
    testMsMax,
  );
});

function qemuImg(...args: readonly string[]): string {
  return execFileSync("qemu-img", args, { encoding: "utf8" });
}

function waitForOutput(child: ChildProcess, expected: RegExp): Promise<void> {
  let output = "";
  return new Promise((resolve, reject) => {
    child.stderr?.on("data", (text: string) => {
      output += text;
      if (expected.test(output)) {
        resolve();
      }
    });
    child.once("close", () => {
      reject(new Error(`it exited before printing the expected output: ${output}`));
    });
  });
}

/** The import supplies the disks. */
function withoutDisks(guest: KubeObject): Json {
  const change = {
    template: { spec: { volumes: null, domain: { devices: { disks: null } } } },
    dataVolumeTemplates: null,
  };
  return mergeJson({ ...guest }, { spec: { virtualMachineTemplate: { spec: change } } });
}

const withoutKernel: Json = {
  spec: {
    virtualMachineTemplate: { spec: { template: { spec: { domain: { firmware: null, memory: { guest: "64Mi" } } } } } },
  },
};
