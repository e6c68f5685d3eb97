/**
 * A new user follows docs/guides/two-servers.md: `make bundle`, and then the page's commands on nodes that have neither Twinrun's
 * images nor access to a registry. The lab stands for the prepared hosts, so `load.sh` runs in place of `prepare-host.sh`.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { run, writeChecksums } from "../../../config/release/commands.ts";
import { REPLICATION_LINKS_ANNOTATION } from "../../../src/api/requests.ts";
import { present } from "../../../src/lib/assert.ts";
import { parseInvitation } from "../../../src/platform/net/renewal/invitation.ts";
import { writeBootDisk } from "../../lab/boot-disk.ts";
import { collectOutput } from "../../lab/command-output.ts";
import { WEB_IMAGES } from "../../lab/kubernetes/kubevirt/data-volumes.ts";
import { lanBridge } from "../../lab/kubernetes/network.ts";
import { requirePrograms } from "../../lab/kubernetes/programs.ts";
import { WitnessHost } from "../../lab/kubernetes/witness-host.ts";
import { prepareBundleBuild } from "../../release/bundle-build.ts";
import { LoopbackRegistry } from "../../release/loopback-registry.ts";
import { commitAll } from "../../release/scratch-repository.ts";
import { paths, root } from "../../repository.ts";
import { kubectl } from "../kubectl.ts";
import { readBlocks, readStep } from "../manual-steps.ts";
import { kubevirtNamespace, type Platform, type PlatformOptions, startPlatform } from "../platform.ts";
import { twoServers, withWitnessNode } from "../two-servers.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const PAGE = "two-servers.md";
const vm = { name: "web", address: "10.77.0.62" };

const readCommands = (step: number): readonly string[] => readStep(PAGE, step).join("").trim().split("\n");

describeOnCluster(import.meta.filename)("[first-hour] the page for two servers, word for word", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-first-hour-"));
  const [tree, bundle, disk] = [join(directory, "checkout"), join(directory, "bundle"), join(directory, "web.raw")];
  let platform: Platform;

  function runShell(command: string, cwd: string, env: NodeJS.ProcessEnv): Promise<string> {
    log(command);
    const child = spawn("sh", ["-c", command], { cwd, env, stdio: ["ignore", "pipe", "pipe"] });
    child.stderr.pipe(process.stderr);
    return collectOutput(child, [command], "here");
  }

  /** With kubectl, and the programs that load.sh has installed on node-a. */
  function runOnServer(command: string): Promise<string> {
    const PATH = [join(directory, "node-a/bin"), join(directory, "bin"), process.env["PATH"]].join(":");
    return runShell(command, directory, { PATH, HOME: directory, KUBECONFIG: platform.lab.kubeconfigPath });
  }

  /** The lab's nodes share this host's /usr/local. */
  const load = (node: string): Promise<string> =>
    platform.lab.nodeExec(node, ["env", `PREFIX=${join(directory, node)}`, join(bundle, "load.sh")]);

  async function startHosts(topology: NonNullable<PlatformOptions["topology"]>): Promise<void> {
    const installChart = async (): Promise<void> => {};
    const webImages = { web: disk };
    platform = await startPlatform({ kinds: [], images: [], webImages, topology, installChart, log });
    await kubectl(platform, "annotate", "nodes", "--all", `${REPLICATION_LINKS_ANNOTATION}-`);
    await Promise.all(platform.lab.nodeNames.map(load));
  }

  const stopHosts = async (): Promise<void> => (platform as Platform | undefined)?.stop();

  beforeAll(async () => {
    for (const path of paths) {
      cpSync(join(root, path), join(tree, path));
    }
    symlinkSync(join(root, "node_modules"), join(tree, "node_modules"));
    commitAll(tree);
    writeFileSync(join(tree, "notes.txt"), "not committed");
    const registry = await LoopbackRegistry.start(join(directory, "registry"));
    try {
      await runShell(
        present(readCommands(1)[0], "a command"),
        tree,
        await prepareBundleBuild(directory, registry, log),
      );
    } finally {
      await registry.stop();
    }
    cpSync(join(tree, "build/bundle"), bundle, { recursive: true });

    mkdirSync(join(directory, "bin"));
    symlinkSync(present(requirePrograms(["kubectl"]).get("kubectl"), "kubectl"), join(directory, "bin/kubectl"));
    await writeBootDisk(disk, vm.address, log);
    // The lab has its own bridge, and a small guest in place of Debian.
    const manifest = readFileSync(join(bundle, "web.yaml"), "utf8")
      .replace('"br1"', `"${lanBridge}"`)
      .replace(/https:[^"]+/, `${WEB_IMAGES}/web`)
      .replace("10Gi", "64Mi")
      .replace("1Gi", "128Mi");
    writeFileSync(join(bundle, "web.yaml"), manifest);
  }, setUpMsMax);

  afterAll(() => rmSync(directory, { recursive: true }), faultMsMax);

  test("the bundle leaves no Git tag", () => {
    expect(run("git", ["tag"], { cwd: tree })).toBe("");
  });

  describe("with a witness node", () => {
    let client: ClusterWitness;
    beforeAll(() => startHosts(withWitnessNode), setUpMsMax);
    afterAll(stopHosts, faultMsMax);

    test(
      "one command installs Twinrun with the links and values that the page shows, and can be repeated",
      async () => {
        const [command = ""] = readCommands(3);
        expect(await runOnServer(`exec 2>&1; ${command}`)).toContain("a test VM has survived a failover");
        const printed = readFileSync(join(directory, "values.yaml"), "utf8");
        const shown = twoServers.nodes.reduce(
          (text, node, index) => {
            const { address, replicationAddress } = platform.lab.network.addressingOf(node);
            return text
              .replace(`198.51.100.1${index + 1}`, replicationAddress)
              .replace(`192.0.2.1${index + 1}`, address);
          },
          readBlocks(PAGE, "3. ", "yaml").join(""),
        );
        expect(printed).toBe(shown.replace("namespace: kubevirt", `namespace: ${kubevirtNamespace}`));

        await runOnServer(command);
        expect(readFileSync(join(directory, "values.yaml"), "utf8")).toBe(printed);
        expect(parse(await runOnServer("helm history twinrun --namespace twinrun --output json"))).toHaveLength(1);
      },
      faultMsMax,
    );

    test(
      "two more protect a VM over both links, and its clients notice nothing when its server loses power",
      async () => {
        for (const command of readCommands(4)) {
          await runOnServer(command);
        }
        expect(await runOnServer("kubectl twinrun status --namespace shop")).toMatch(/^web +True +Protected/m);
        expect(await runOnServer("kubectl twinrun describe web --namespace shop")).toMatch(/link1 +up.*\n +link2 +up/);
        // The guest would write to its boot disk and to the small disk of cloud-init.
        client = await ClusterWitness.watch(platform, vm, { memoryOnly: true });
        await platform.lab.powerOff((await client.readContext()).primary);
        await client.waitForReplies();
      },
      faultMsMax,
    );

    testNothingLost(() => client);

    // The lab's containerd is too old to report the label to the kubelet.
    test(
      "the images are pinned also after a second load, and another build of the version is refused",
      async () => {
        const { witness } = withWitnessNode.joinedNodes;
        await load(witness);
        const list = [
          "ctr",
          "--namespace=k8s.io",
          "images",
          "list",
          "--quiet",
          'labels."io.cri-containerd.pinned"==pinned',
        ];
        const images = readFileSync(join(bundle, "images.txt"), "utf8");
        const pinned = (await platform.lab.nodeExec(witness, list)).trim().split("\n");
        expect(pinned.sort()).toEqual(images.match(/^\S+/gm)?.sort());

        const other = join(directory, "other");
        mkdirSync(other);
        cpSync(join(bundle, "load.sh"), join(other, "load.sh"));
        writeFileSync(join(other, "images.txt"), images.replace(/sha256:\w+/, `sha256:${"0".repeat(64)}`));
        writeChecksums(other);
        await expect(platform.lab.nodeExec(witness, [join(other, "load.sh")])).rejects.toThrow("another build of");
      },
      faultMsMax,
    );
  });

  describe("without a witness node", () => {
    beforeAll(() => startHosts(twoServers), setUpMsMax);
    afterAll(stopHosts, faultMsMax);

    test(
      "one command installs the pair store before its witness has joined, and the next invites it",
      async () => {
        const page = readFileSync(join(root, "docs/guides", PAGE), "utf8");
        const [, install = "", invite = ""] = /(kubectl twinrun install --witness .*)\n +(.*)/.exec(page) ?? [];
        const command = install.replace("192.0.2.9", new WitnessHost(platform.lab).address);
        expect(await runOnServer(`exec 2>&1; ${command}`)).toContain("No failover has been tested");
        expect(parse(readFileSync(join(directory, "values.yaml"), "utf8"))).toMatchObject({
          quorum: { store: "pair" },
        });
        expect(parseInvitation((await runOnServer(invite)).trim()).identity).toEqual({
          service: "witness",
          name: "office",
        });
      },
      faultMsMax,
    );
  });
});
