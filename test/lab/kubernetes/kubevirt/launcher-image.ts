/**
 * The virt-launcher image and the images that guests boot their kernels from, as docker-archives without Docker.
 *
 * The launcher's file system (recipe.sh, two or three minutes) and its program are layers of their own, so that a change of
 * the program is a matter of seconds.
 *
 * Run directly (`node test/lab/kubernetes/kubevirt/launcher-image.ts`) it provides them and prints where they are; with `base` only
 * that file system, and in silence when it is there. `older-base` does the same for the launcher with QEMU 7.2.
 */
import { execFile, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { cp, link, mkdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { Failure } from "../../../../src/lib/failure.ts";
import { defaultDiskBytes, type GuestKind } from "../../guests.ts";
import { provideImage } from "../../images.ts";
import { findDebianRoot } from "../programs.ts";
import {
  copyPackages,
  copySources,
  hashFile,
  hashFiles,
  imageDirectory,
  createLayer,
  provideArchive,
  renameFirst,
  writeArchive,
} from "./image-archive.ts";
import { type DeviceLayout, deviceLayouts, layoutVariable } from "./launcher/device-layout.ts";
import { podPaths } from "./vmi.ts";

const run = promisify(execFile);

export class LauncherImageFailure extends Failure<{ readonly code: "LauncherImageNotBuilt" | "DebianNotUnpacked" }> {}

/** `strict`: QEMU has KubeVirt's file capability. `permissive`: it has none, for releases that cannot protect a VM otherwise. */
export type LauncherProfile = "strict" | "permissive";

/** The Debian suite that has each QEMU, and the KubeVirt release that it stands for. KubeVirt 1.8 changed the QEMU version. */
const releases = {
  "7.2": { suite: "bookworm", version: "v1.7.0" },
  "10.0": { suite: "trixie", version: "v1.10.0" },
} as const;

type QemuVersion = keyof typeof releases;

/** The value for `spec.imageTag` of the KubeVirt resource that selects a launcher. */
export const launcherTagOf = (qemu: QemuVersion, layout: DeviceLayout): string =>
  `${releases[qemu].version}${layout === "plain" ? "" : `-pci-${layout}`}`;

export const launcherNameOf = (tag: string): string => `docker.io/lab/virt-launcher:${tag}`;

export type LauncherImage = {
  /** One for each device layout, `plain` first. */
  readonly tags: readonly string[];
  /** The docker-archive. */
  readonly archive: string;
  /** QEMU capabilities for node labels: versioned q35 machine types and fully emulated CPU models. */
  readonly machineTypes: readonly string[];
  readonly cpuModels: readonly string[];
};

type LogLine = (line: string) => void;

/** An image with a guest's kernel, for kernelBoot: {@link kernelPaths} are inside. */
export const kernelImageOf = (kind: GuestKind): string => `docker.io/lab/guest-${kind}:1`;
export const kernelPaths = { kernelPath: "/boot/vmlinuz", initrdPath: "/boot/initrd.img" } as const;

/** An image for containerDisks, as they are found in registries: one qcow2 file in /disk. */
export const containerDiskImage = "docker.io/lab/container-disk:1";

const recipe = join(import.meta.dirname, "launcher/recipe.sh");
const launcherSources = "test/lab/kubernetes/kubevirt/launcher";
const programPath = "usr/share/virt-launcher";

export async function provideLauncherImage(
  log: LogLine = () => undefined,
  profile: LauncherProfile = "strict",
  qemu: QemuVersion = "10.0",
): Promise<LauncherImage> {
  const tags = deviceLayouts.map((layout) => launcherTagOf(qemu, layout));
  const images = deviceLayouts.map((layout) => ({
    name: launcherNameOf(launcherTagOf(qemu, layout)),
    environment: [`${layoutVariable}=${layout}`],
  }));
  const { path: base, hash: baseHash } = await provideBase(log, qemu);
  const files = await listProgramFiles();
  const efi = listEfiFiles();
  const hashes = [baseHash, ...(await hashFiles(files)), ...(await Promise.all([...efi.values()].map(hashFile)))];
  const archive = await provideArchive(`virt-launcher-${qemu}`, [profile, ...tags, ...hashes], async (directory) => {
    const program = join(directory, "program");
    await writeProgram(program, files);
    for (const [path, source] of efi) {
      await mkdir(dirname(join(program, path)), { recursive: true });
      await cp(source, join(program, path), { dereference: true });
    }
    if (profile === "permissive") {
      await run("tar", ["--extract", "--file", join(base, "permissive.tar"), "--directory", program]);
    }
    await link(join(base, "base.tar"), join(directory, "base.tar"));
    const layer = await createLayer(directory, program, "program.tar");
    writeArchive(directory, images, [{ name: "base.tar", hash: baseHash }, layer]);
  });
  const [machineTypes, cpuModels] = await Promise.all([readMachineTypes(base), readCpuModels(base)]);
  return { tags, archive, machineTypes, cpuModels };
}

/** This machine's OVMF, by the paths that KubeVirt's image has for it. Without it guests with UEFI do not start. */
function listEfiFiles(): ReadonlyMap<string, string> {
  const pathOf = (part: string, size: string): string => `/usr/share/OVMF/OVMF_${part}${size}.fd`;
  const size = ["_4M", ""].find((each) => existsSync(pathOf("CODE", each)));
  const files: readonly (readonly [string, string])[] = [
    [podPaths.efiCode, pathOf("CODE", size ?? "")],
    [podPaths.efiVariables, pathOf("VARS", size ?? "")],
    [podPaths.secureEfiCode, pathOf("CODE", "_4M.secboot")],
    // The lab's guest is signed with OVMF's test key, and not with Microsoft's.
    [podPaths.secureEfiVariables, pathOf("VARS", "_4M.snakeoil")],
  ];
  return new Map(files.filter(([, source]) => existsSync(source)));
}

/** The docker-archive of {@link kernelImageOf}. */
export async function provideKernelImage(kind: GuestKind, log: LogLine = () => undefined): Promise<string> {
  const debian = requireDebian();
  const { kernel, initrd } = await provideImage(kind, log);
  // The directory of a guest image is named by the hash of its recipe.
  return provideArchive(`guest-${kind}`, [kernel, kernelImageOf(kind)], async (directory) => {
    const root = join(directory, "root");
    await mkdir(join(root, "boot"), { recursive: true });
    await mkdir(join(root, "bin"));
    await cp(kernel, join(root, kernelPaths.kernelPath));
    await cp(initrd, join(root, kernelPaths.initrdPath));
    await cp(join(debian, "bin/busybox"), join(root, "bin/busybox"));
    await run("chmod", ["-R", "a+rX", root]);
    writeArchive(directory, [{ name: kernelImageOf(kind) }], [await createLayer(directory, root, "layer.tar")]);
  });
}

/** The docker-archive of {@link containerDiskImage}: as large as the disk of a guest of this kind, with something on it. */
export async function provideContainerDisk(kind: GuestKind): Promise<string> {
  const bytes = String(defaultDiskBytes[kind]);
  return provideArchive("container-disk", [bytes, containerDiskImage], async (directory) => {
    const root = join(directory, "root");
    const raw = join(directory, "disk.raw");
    await mkdir(join(root, "disk"), { recursive: true });
    await mkdir(join(root, "bin"));
    await writeFile(raw, Buffer.alloc(4 << 20, "container disk "));
    await run("truncate", ["--size", bytes, raw]);
    await run("qemu-img", ["convert", "-f", "raw", "-O", "qcow2", raw, join(root, "disk/disk.img")]);
    await cp(join(requireDebian(), "bin/busybox"), join(root, "bin/busybox"));
    await run("chmod", ["-R", "a+rX", root]);
    writeArchive(directory, [{ name: containerDiskImage }], [await createLayer(directory, root, "layer.tar")]);
  });
}

function requireDebian(): string {
  const debian = findDebianRoot();
  if (debian === undefined) {
    throw new LauncherImageFailure(
      { code: "DebianNotUnpacked" },
      "busybox is missing: run make lab-binaries PROGRAMS=debian",
    );
  }
  return debian;
}

/** Returns the directory with base.tar and QEMU's capabilities, running recipe.sh if it is not cached. */
export async function provideBase(
  log: LogLine,
  qemu: QemuVersion = "10.0",
): Promise<{ readonly path: string; readonly hash: string }> {
  const { suite } = releases[qemu];
  const hash = createHash("sha256")
    .update(await readFile(recipe))
    .digest("hex")
    .slice(0, 16);
  const final = join(imageDirectory(), `virt-launcher-${suite}-${hash}`);
  if (!existsSync(final)) {
    const building = `${final}.${process.pid}`;
    log(`building the file system of virt-launcher with QEMU ${qemu} (once; cached in ${final})`);
    await rm(building, { recursive: true, force: true });
    await mkdir(building, { recursive: true });
    await runRecipe(building, suite, log);
    await writeFile(join(building, "base.sha256"), await hashFile(join(building, "base.tar")));
    await renameFirst(building, final);
  }
  return { path: final, hash: await readFile(join(final, "base.sha256"), "utf8") };
}

function runRecipe(target: string, suite: string, log: LogLine): Promise<void> {
  return new Promise((resolve, reject) => {
    const child = spawn("bash", [recipe, target, suite], { stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => {
        text.split("\n").filter(Boolean).forEach(log);
      });
    }
    child.on("error", reject).on("close", (status) => {
      if (status === 0) {
        resolve();
      } else {
        const message = `the launcher image could not be built (status ${String(status)}, see above and ${target})`;
        reject(new LauncherImageFailure({ code: "LauncherImageNotBuilt" }, message));
      }
    });
  });
}

/** Paths from the top of the checkout: our own sources, and the packages of gRPC. */
async function listProgramFiles(): Promise<string[]> {
  const sources = new Set([`${launcherSources}/virt-launcher.ts`]);
  // The iteration includes what it adds.
  for (const path of sources) {
    const text = await readFile(join(import.meta.dirname, "../../../..", path), "utf8");
    for (const [, imported = ""] of text.matchAll(/^import (?!type )[^;]*from "([.][^"]+)";/gm)) {
      sources.add(join(dirname(path), imported));
    }
  }
  return [...sources, `${launcherSources}/virt-launcher-monitor.sh`, "node_modules/.package-lock.json"];
}

async function writeProgram(target: string, files: readonly string[]): Promise<void> {
  const home = join(target, programPath);
  await copySources(
    home,
    files.filter((path) => !path.startsWith("node_modules/")),
  );
  await copyPackages(home, ["@grpc/grpc-js", "@grpc/proto-loader"]);
  await writeFile(join(home, "package.json"), JSON.stringify({ type: "module" }));
  await mkdir(join(home, "bin"));
  await cp(process.execPath, join(home, "bin/node"), { dereference: true });
  await mkdir(join(target, "usr/bin"), { recursive: true });
  const monitor = join("/", programPath, launcherSources, "virt-launcher-monitor.sh");
  await symlink(monitor, join(target, "usr/bin/virt-launcher-monitor"));
}

async function readMachineTypes(base: string): Promise<string[]> {
  const names = (await readFile(join(base, "machines.txt"), "utf8"))
    .split("\n")
    .map((line) => line.split(" ")[0] ?? "");
  return names.filter((name) => name === "q35" || /^pc-q35-[0-9.]+$/.test(name));
}

/** Lists the CPU models that emulation fully supports. */
async function readCpuModels(base: string): Promise<string[]> {
  type Model = { name: string; "unavailable-features"?: string[]; deprecated?: boolean };
  const response = JSON.parse(await readFile(join(base, "cpu-models.json"), "utf8")) as { return: Model[] };
  return response.return
    .filter((model) => model["unavailable-features"]?.length === 0 && model.deprecated !== true)
    .map(({ name }) => name)
    .filter(
      (name) =>
        !["max", "host", "base", "qemu32", "qemu64", "kvm32", "kvm64"].includes(name) && !/-v[0-9]+$/.test(name),
    )
    .sort();
}

async function main(target: string | undefined): Promise<void> {
  const log = (line: string): void => {
    process.stdout.write(`${line}\n`);
  };
  if (target === "base" || target === "older-base") {
    await provideBase(log, target === "base" ? "10.0" : "7.2");
    return;
  }
  const image = await provideLauncherImage(log);
  log(`virt-launcher ${image.tags.join(", ")}: ${image.archive}`);
  log(`${image.machineTypes.at(-1) ?? ""}, ${image.cpuModels.join(" ")}`);
  for (const kind of ["busybox", "debian"] as const) {
    log(`${kernelImageOf(kind)}: ${await provideKernelImage(kind, log)}`);
  }
}

if (import.meta.main) {
  await main(process.argv[2]);
}
