/**
 * docs/install.md as somebody follows it who has a cluster with KubeVirt. The checkout gives the images of the Containerfile and the
 * packages; Twinrun is installed from these, in an empty folder, by the page's commands as they stand there. A guest is protected in
 * the end, and outlives its node.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assert, present } from "../../../src/lib/assert.ts";
import { collectOutput } from "../../lab/command-output.ts";
import { buildContainerfile } from "../../lab/kubernetes/containerfile.ts";
import { requirePrograms } from "../../lab/kubernetes/programs.ts";
import { read, root } from "../../repository.ts";
import { OrdinaryMachine } from "../ordinary-machine.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { coreFaults } from "../strikes.ts";
import { describeOnCluster, faultMsMax, say, setUpMsMax, testNothingLost, ClusterWitness } from "../witness.ts";

const page = read("docs/install.md").text;

/** What a section of the page says to type. */
function listCommands(heading: string): readonly string[] {
  const section = page.split(/^## /m).find((part) => part.startsWith(`${heading}\n`)) ?? "";
  const blocks = [...section.matchAll(/^```sh\n(.*?)^```/gms)].map(([, block = ""]) => block);
  return blocks.flatMap((block) =>
    block
      .replaceAll(/\\\n\s*/g, "")
      .trim()
      .split("\n"),
  );
}

describeOnCluster(import.meta.filename)("[install-page] the installation page, word for word", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-evening-"));
  const programs = join(directory, "bin");
  const packages = join(directory, "packages");
  let platform: Platform;
  let witness: ClusterWitness;

  /** What it puts into /usr/local/bin stays in a directory of this test. */
  async function type(command: string, { lab }: Platform, cwd = packages): Promise<string> {
    say(command);
    const script = 'mount --bind "$0" /usr/local/bin && exec sh -c "$1"';
    const child = spawn("unshare", ["--mount", "sh", "-c", script, programs, command], {
      cwd,
      env: { ...process.env, KUBECONFIG: lab.kubeconfigPath, PATH: `/usr/local/bin:${process.env["PATH"] ?? ""}` },
      stdio: ["ignore", "pipe", "pipe"],
    });
    return collectOutput(child, [command], "here");
  }

  async function buildImages(): Promise<readonly string[]> {
    const tags = [...page.matchAll(/--target (\w+) --tag (\S+)/g)].map(([, target = "", name = ""]) => [target, name]);
    const names = Object.fromEntries(tags) as Record<string, string>;
    expect(Object.keys(names)).toEqual(["twinrun", "hook"]);
    const archives = await buildContainerfile(directory, names);
    say("the images of the Containerfile are built");
    return archives;
  }

  async function makePackages(): Promise<void> {
    const args = [join(root, "config/tools/packages.sh"), packages];
    await collectOutput(spawn("bash", args, { stdio: ["ignore", "pipe", "pipe"] }), args, "here");
    say("the packages are made");
  }

  async function followPage(on: Platform): Promise<void> {
    const [linkCheckout, doctor] = listCommands("The kubectl plugin");
    await type(present(linkCheckout, "the plugin's command"), on, root);
    // It fails, for Twinrun is missing.
    const missing = await type(`${present(doctor, "doctor's command")} || true`, on);
    assert(/helm upgrade --install/.test(missing), `doctor says what to do first: ${missing}`);
    const [unpack, link, install, check] = listCommands("Packages");
    // A cluster takes one installation. That from the checkout differs in nothing but the place of the chart.
    expect(listCommands("The chart")).toEqual([install?.replace(/helm\/\S+/, "charts/twinrun"), check]);
    await type(present(unpack, "the command that installs the npm package"), on);
    await type(present(link, "the command that links its plugin"), on);
    // For clusters without a storage class for etcd, as the page's table has it.
    await type(`${present(install, "the chart's command")} --set quorum.store=lease`, on);
    await type(present(check, "the command that tests the installation"), on).catch(async (cause: unknown) => {
      say(await type("kubectl logs --namespace twinrun --selector app.kubernetes.io/component=agent --tail 5", on));
      throw cause;
    });
  }

  beforeAll(async () => {
    mkdirSync(programs);
    for (const [name, path] of requirePrograms(["kubectl", "helm"])) {
      copyFileSync(path, join(programs, name)); // What is in /usr/local/bin itself is hidden then.
    }
    const images = await buildImages();
    await makePackages();
    platform = await startPlatform({ store: "lease", kinds: ["busybox"], images, installChart: followPage, say });
  }, setUpMsMax);

  afterAll(async () => {
    rmSync(directory, { recursive: true });
    await (platform as Platform | undefined)?.stop();
  }, faultMsMax);

  test("the API server takes the sample as it is", async () => {
    const [apply] = listCommands("Protect a guest");
    expect(await type(present(apply, "the sample's command"), platform, root)).toContain("web created");
    await type(`kubectl delete protectedvm web --namespace ${tenantNamespace}`, platform);
  });

  test(
    "a machine that runs is protected then, and its clients notice nothing when its node loses power",
    async () => {
      const machine = await OrdinaryMachine.start(platform, { name: "web", address: "10.77.0.62", memoryMiB: 256 });
      witness = await ClusterWitness.watch(platform, machine);
      const protect = present(listCommands("Protect a guest").at(-1), "the command that protects a machine");
      // The page's nodes are an example, and the scheduler has chosen where this machine runs.
      await type(protect.replace("node-a,node-b", `${machine.source},${machine.target}`), platform);
      const described = await type(`kubectl twinrun describe web --namespace ${tenantNamespace}`, platform);
      expect(described).toContain(machine.target);
      await witness.endure(present(coreFaults[0], "a fault"));
    },
    2 * faultMsMax,
  );

  testNothingLost(() => witness);
});
