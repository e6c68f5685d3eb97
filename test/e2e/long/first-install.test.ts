/**
 * A new user follows docs/start/install.md: `make release` to a real registry, then an installation from there, once with
 * Helm and once with install.yaml. The nodes start without Twinrun's images, and the plugin comes from the release's
 * archive.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Sbom } from "../../../config/release/sbom.ts";
import { readVersion } from "../../../config/release/version.ts";
import { present } from "../../../src/lib/assert.ts";
import { collectOutput } from "../../lab/command-output.ts";
import { publishBaseImage } from "../../lab/kubernetes/containerfile.ts";
import { containerdSocket } from "../../lab/kubernetes/node.ts";
import { provideEtcdImage } from "../../lab/kubernetes/program-image.ts";
import { requirePrograms } from "../../lab/kubernetes/programs.ts";
import { LoopbackRegistry } from "../../release/loopback-registry.ts";
import { commitAll } from "../../release/scratch-repository.ts";
import { paths, read, root } from "../../repository.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { OrdinaryMachine, LONG_DETECTION_MS } from "../ordinary-machine.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { coreFaults } from "../cluster-faults.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost, ClusterWitness } from "../witness.ts";

const version = readVersion();
const imageNames = ["twinrun", "twinrun-hook", "twinrun-vault"];

/** The first command on the page that starts with these words. */
function findCommand(start: string, page = "docs/start/install.md"): string {
  const blocks = [...read(page).text.matchAll(/^```sh\n(.*?)^```/gms)].map(([, block = ""]) => block);
  const commands = blocks.flatMap((block) => block.replaceAll(/\\\n\s*/g, "").split("\n"));
  return present(
    commands.find((command) => command.startsWith(start)),
    `${start} on the page`,
  );
}

describeOnCluster(import.meta.filename)("[install-page] the installation page, word for word", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-evening-"));
  const programs = join(directory, "bin");
  const tree = join(directory, "checkout");
  const files = join(tree, "build/release");
  const env: NodeJS.ProcessEnv = { ...process.env, PATH: `${programs}:${process.env["PATH"] ?? ""}` };
  let registry: LoopbackRegistry;
  let platform: Platform;
  let baseImage: string;

  /** Runs a command with this test's registry, and with its own directories in place of the system's. */
  function runShell(text: string, cwd = files): Promise<string> {
    const command = text
      .replaceAll("registry.example", registry.host)
      .replaceAll("/usr/local/bin", programs)
      .replaceAll("/opt/", `${directory}/`);
    log(command);
    const child = spawn("sh", ["-c", command], { cwd, env, stdio: ["ignore", "pipe", "pipe"] });
    return collectOutput(child, [command], "here");
  }

  const release = (more = ""): Promise<string> =>
    runShell(`${findCommand("make release")} BASE_IMAGE=${baseImage} ${more}`, tree);

  /** With KubeVirt and without Twinrun. The lab reaches no public registry, so the nodes already have the chart's etcd. */
  async function startCluster(): Promise<void> {
    const images = [await provideEtcdImage(log)];
    platform = await startPlatform({ kinds: ["busybox"], images, installChart: async () => {}, log });
    env["KUBECONFIG"] = platform.lab.kubeconfigPath;
    const ctr = ["ctr", "--address", containerdSocket, "--namespace", "k8s.io", "images"];
    for (const name of platform.lab.nodeNames) {
      expect(await platform.lab.node(name).execute([...ctr, "list", "--quiet"])).not.toContain("/twinrun/twinrun");
    }
    await registry.exposeTo(platform.lab);
  }

  async function stopCluster(): Promise<void> {
    await (platform as Platform | undefined)?.stop();
  }

  async function expectPulled(name: string): Promise<void> {
    const ids = await runShell("kubectl get pods -A -o 'jsonpath={.items[*].status.containerStatuses[*].imageID}'");
    const digest = await registry.readDigest(`twinrun/${name}`, version);
    expect(ids.split(" ")).toContain(`${registry.host}/twinrun/${name}@${digest}`);
  }

  beforeAll(async () => {
    mkdirSync(programs);
    for (const [name, path] of requirePrograms(["kubectl", "helm"])) {
      symlinkSync(path, join(programs, name));
    }
    for (const path of paths) {
      cpSync(join(root, path), join(tree, path));
    }
    symlinkSync(join(root, "node_modules"), join(tree, "node_modules"));
    commitAll(tree);
    registry = await LoopbackRegistry.start(join(directory, "registry"));
    Object.assign(env, await publishBaseImage(directory, `${registry.host}/debian:trixie`));
    baseImage = `${registry.host}/debian@${await registry.readDigest("debian", "trixie")}`;
    await release();
    for (const start of ["mkdir", "tar", "ln -sf"]) {
      await runShell(findCommand(start));
    }
  }, setUpMsMax);

  afterAll(async () => {
    try {
      await runShell(
        `buildah rmi ${imageNames.map((name) => `registry.example/twinrun/${name}:${version}`).join(" ")}`,
        tree,
      );
    } finally {
      await registry.stop();
      rmSync(directory, { recursive: true });
    }
  }, faultMsMax);

  describe("the release", () => {
    test("has a checksum for every file", async () => {
      const verified = (await runShell(findCommand("sha256sum"))).match(/^.+(?=:)/gm) ?? [];
      expect([...verified, "SHA256SUMS"].sort()).toEqual(readdirSync(files).sort());
    });

    test.each(imageNames)("has an SBOM with the digest, base image and packages of %s", async (name) => {
      const { components, dependencies } = JSON.parse(readFileSync(join(files, "sbom.cdx.json"), "utf8")) as Sbom;
      const digest = encodeURIComponent(await registry.readDigest(`twinrun/${name}`, version));
      const image = components.find(({ purl }) => purl.startsWith(`pkg:oci/${name}@${digest}`));
      expect(image).toMatchObject({ properties: [{ value: baseImage }] });
      const contents = dependencies.find(({ ref }) => ref === image?.purl)?.dependsOn ?? [];
      const names = components.filter(({ purl }) => contents.includes(purl)).map((each) => each["name"]);
      expect(names).toEqual(
        expect.arrayContaining(["openssl", "koffi", "react", "scheduler", `node-linux-${process.arch}`]),
      );
      expect(names).not.toContain("jest");
      expect(names.includes("qemu-utils")).toBe(name === "twinrun-vault");
    });

    test("has a plugin whose chart names the registry", () => {
      const values = join(directory, "kubectl-twinrun/node_modules/twinrun/charts/twinrun/values.yaml");
      expect(readFileSync(values, "utf8")).toContain(`repository: ${registry.host}/twinrun/twinrun\n`);
    });

    test("is tagged, and cannot be published again or under another tag", async () => {
      expect(await runShell("git tag --points-at HEAD")).toBe(`v${version}\n`);
      await expect(release()).rejects.toThrow("AlreadyReleased");
      await expect(release("TAG=v99.0.0")).rejects.toThrow("WrongTag");
    });
  });

  describe("with Helm", () => {
    let witness: ClusterWitness;
    beforeAll(startCluster, setUpMsMax);
    afterAll(stopCluster, faultMsMax);

    test(
      "one command installs Twinrun",
      async () => {
        // It fails, because Twinrun is missing, and names the command to run.
        expect(await runShell(`! ${findCommand("kubectl twinrun doctor")}`)).toContain("kubectl twinrun install");
        await runShell(`${findCommand("helm install twinrun oci:")} --plain-http`);
        await expectPulled("twinrun");
        await runShell(findCommand("helm test"));
      },
      faultMsMax,
    );

    test("the API server accepts the sample unchanged", async () => {
      const applySample = findCommand("kubectl apply --filename config", "docs/guides/protect.md");
      expect(await runShell(applySample, root)).toContain("web created");
      await runShell(`kubectl label protectedvm web --namespace ${tenantNamespace} twinrun.dev/allow-delete=true`);
      await runShell(`kubectl delete protectedvm web --namespace ${tenantNamespace}`);
    });

    test(
      "one more protects a running VM, whose clients notice nothing when its node loses power",
      async () => {
        const machine = await OrdinaryMachine.start(platform, { name: "web", address: "10.77.0.62", memoryMiB: 256 });
        witness = await ClusterWitness.watch(platform, machine);
        // The page's nodes are an example, and the scheduler has chosen where this VM runs.
        await runShell(
          findCommand("kubectl twinrun protect").replace("node-a,node-b", `${machine.source},${machine.target}`),
        );
        expect(await runShell(`kubectl twinrun describe web --namespace ${tenantNamespace}`)).toContain(machine.target);
        await expectPulled("twinrun-hook");
        // A node that boots takes the CPUs of the lab's other nodes for longer than the default timeout.
        const patch = JSON.stringify({ spec: { failover: { detectionTimeoutMs: LONG_DETECTION_MS } } });
        await runShell(`kubectl patch protectedvm web --namespace ${tenantNamespace} --type merge --patch '${patch}'`);
        await witness.injectAndRecover(present(coreFaults[0], "a fault"));
      },
      2 * faultMsMax,
    );

    testNothingLost(() => witness);
  });

  describe("with an install file", () => {
    beforeAll(startCluster, setUpMsMax);
    afterAll(stopCluster, faultMsMax);

    test(
      "one command installs Twinrun, can be repeated, and a new VM is then protected",
      async () => {
        const apply = findCommand("kubectl apply --filename install.yaml");
        await runShell(apply);
        await runShell(findCommand("kubectl rollout status"));
        await expectPulled("twinrun");
        await runShell(apply);
        const placement = { nodes: ["node-a", "node-b"] };
        await platform.apply(buildProtectedGuest({ name: "web", kind: "busybox", address: "10.77.0.62", placement }));
        await platform.waitUntilReady("web");
        await expectPulled("twinrun-hook");
      },
      2 * faultMsMax,
    );
  });
});
