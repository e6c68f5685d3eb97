/** The lab's Windows-shaped guest (lab/windows-guest.ts) in a VirtualMachine as `virtctl create vm` writes one. */
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { KubeObject } from "../../src/platform/kube/kube-object.ts";
import { provideWindowsImage, writeBootArguments } from "../lab/windows-guest.ts";
import { tenantNamespace } from "./platform.ts";

/** The name under which the lab has to offer the file of {@link writeWindowsDisk}. */
export const windowsImageName = "windows.img";

export async function writeWindowsDisk(path: string, address: string, log: (line: string) => void): Promise<void> {
  copyFileSync((await provideWindowsImage(log)).rootDisk, path);
  writeBootArguments(path, `twinrun.ip=${address}/24`);
}

/** Writes an ISO into `directory` that boots the guest with UEFI (El Torito), as an installer does. Returns its path. */
export async function writeInstallerIso(directory: string, log: (line: string) => void): Promise<string> {
  const [content, iso] = [join(directory, "installer"), join(directory, "installer.iso")];
  const systemPartition = readFileSync((await provideWindowsImage(log)).rootDisk).subarray(2 ** 20, 32 * 2 ** 20);
  mkdirSync(content);
  writeFileSync(join(content, "efi.img"), systemPartition);
  execFileSync("xorriso", ["-as", "mkisofs", "-quiet", "-e", "efi.img", "-no-emul-boot", "-o", iso, content]);
  return iso;
}

/** The default preference adds Secure Boot, a persistent TPM, SATA, e1000e and a tablet. */
export function buildWindowsMachine(
  name: string,
  runStrategy: "Always" | "Manual",
  preference = "windows.2k22",
): KubeObject {
  const disk = {
    metadata: { name: `${name}-disk` },
    spec: {
      source: { http: { url: `lab://${windowsImageName}` } },
      storage: { resources: { requests: { storage: "192Mi" } } },
    },
  };
  const spec = {
    domain: { devices: { interfaces: [{ name: "lan", bridge: {} }], disks: [{ name: "disk" }] } },
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
    volumes: [{ name: "disk", dataVolume: disk.metadata }],
  };
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name, namespace: tenantNamespace },
    spec: {
      runStrategy,
      instancetype: { name: "u1.medium" },
      preference: { name: preference },
      dataVolumeTemplates: [disk],
      template: { spec },
    },
  } as KubeObject;
}
