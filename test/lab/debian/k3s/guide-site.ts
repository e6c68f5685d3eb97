/** The site of docs/guides/two-servers.md before its step 2: three Debian hosts with the bundle, on which a whole cluster can run. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseProtectedVm, type ProtectedVm } from "../../../../src/api/protected-vm.ts";
import { present } from "../../../../src/lib/assert.ts";
import { writeBootDisk } from "../../boot-disk.ts";
import { provideDnsImage } from "../../kubernetes/cluster-dns.ts";
import { copyImageStore, provideImageStore } from "../../kubernetes/image-store.ts";
import { provideLauncherImage } from "../../kubernetes/kubevirt/launcher-image.ts";
import type { DebianHost } from "../host.ts";
import type { AddOnOptions } from "./add-ons.ts";
import { createK3sSite, type K3sSite } from "./k3s-site.ts";
import { sharedNames, storagePath } from "./settings.ts";

export type GuideSiteOptions = {
  readonly writeBundle: (directory: string) => Promise<void>;
  /** The address of the VM that boots from the image `web`. */
  readonly vmAddress: string;
  readonly onProtectedVm: (vm: ProtectedVm) => void;
  readonly log: (line: string) => void;
};

export type GuideSite = {
  readonly lab: K3sSite;
  /** Puts a new host with empty disks in the place of one that is off. */
  readonly replaceHost: (host: DebianHost) => Promise<void>;
};

/** The hosts' containerd already has the images that k3s and KubeVirt would pull. Twinrun's come only from the bundle. */
export async function startGuideSite({
  writeBundle,
  vmAddress,
  onProtectedVm,
  log,
}: GuideSiteOptions): Promise<GuideSite> {
  const launcher = await provideLauncherImage(log);
  const store = await provideImageStore([launcher.archive, await provideDnsImage(log)], log);
  const lab = await createK3sSite({ hasPods: true, writeBundle, log });
  const { site } = lab;
  const hosts = Object.values(site.hosts);
  const replaceHost = async (host: DebianHost): Promise<void> => {
    host.installDebian();
    const agentPath = join(host.volumePath("/var/lib/rancher"), "k3s/agent");
    mkdirSync(agentPath, { recursive: true });
    await copyImageStore(store, join(agentPath, "containerd"));
    await lab.install(host);
  };
  try {
    const [directory, web] = [join(site.directory, "add-ons"), join(site.directory, "web.raw")];
    mkdirSync(directory);
    await writeBootDisk(web, vmAddress, log);
    await Promise.all(hosts.map(replaceHost));
    const storagePaths = Object.fromEntries(hosts.map((host) => [host.name, host.volumePath(storagePath)]));
    const pkiPath = join(site.sharedDirectory, sharedNames.pki);
    const options: AddOnOptions = { pkiPath, directory, storagePaths, launcher, images: { web } };
    const { stdout } = lab.spawnOnGateway("add-ons.ts", [JSON.stringify(options)]);
    createInterface(present(stdout, "a pipe")).on("line", (line) => {
      (JSON.parse(line) as unknown[]).forEach((object) => onProtectedVm(parseProtectedVm(object, "a ProtectedVM")));
    });
    return { lab, replaceHost };
  } catch (cause) {
    await site.stop();
    throw cause;
  }
}
