/**
 * Debian hosts on which config/bundle/prepare-host.sh runs unchanged. Their internet (internet.ts) has the stand-in for k3s and its
 * installer, and the manifests and images that the script downloads.
 */
import { type ChildProcess, spawn, type StdioOptions } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, realpathSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { present } from "../../../../src/lib/assert.ts";
import {
  type ControlPlaneCertificates,
  createControlPlaneCertificates,
} from "../../kubernetes/control-plane-certificates.ts";
import { killChild } from "../../kubernetes/control-plane-host.ts";
import { writeBusyboxArchive } from "../../kubernetes/image-store.ts";
import { nodePrograms, requireCniDirectory, requireDebianRoot, requirePrograms } from "../../kubernetes/programs.ts";
import type { DebianHost } from "../host.ts";
import { gatewayAddress } from "../network.ts";
import { createSite, type Site } from "../site.ts";
import { writeLabBundle } from "./lab-bundle.ts";
import { publishedManifests } from "./manifests.ts";
import { helperImage, sharedNames, storagePath } from "./settings.ts";

const checkout = join(import.meta.dirname, "../../../..");
const k3sRelease = "github.com/k3s-io/k3s/releases/download/v1.34.3+k3s1";
const internetNames = ["get.k3s.io", "github.com", "docker.io"];

export type K3sSiteOptions = {
  /** Without pods, k3s is only etcd, the API server and containerd, and the test does the work of the controllers. */
  readonly hasPods: boolean;
  readonly log: (line: string) => void;
};

/** Creates a site whose hosts are off, and whose internet works. */
export async function createK3sSite({ hasPods, log }: K3sSiteOptions): Promise<K3sSite> {
  const names = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"] as const;
  const programs = [
    ...requirePrograms([...names, ...nodePrograms, "kubectl"], "k3s"),
    ["node", process.execPath] as const,
  ];
  const shared = {
    ...Object.fromEntries(programs.map(([name, path]) => [`/opt/k3s/bin/${name}`, realpathSync(path)])),
    "/opt/k3s/debian": requireDebianRoot(),
    "/opt/k3s/cni": requireCniDirectory(),
    "/opt/k3s/checkout": checkout,
  };
  // containerd's overlay cannot be on the one of the root file system.
  const site = await createSite(log, { shared, volumes: ["/var/lib/rancher", storagePath] });
  try {
    const pkiPath = join(site.sharedDirectory, sharedNames.pki);
    mkdirSync(pkiPath);
    writeLabBundle(join(site.sharedDirectory, "bundle"));
    if (!hasPods) {
      writeFileSync(join(site.sharedDirectory, sharedNames.withoutPods), "");
    }
    const k3sSite = new K3sSite(site, await createControlPlaneCertificates(pkiPath));
    await k3sSite.connectInternet();
    return k3sSite;
  } catch (cause) {
    await site.stop();
    throw cause;
  }
}

export class K3sSite {
  readonly site: Site;
  readonly certificates: ControlPlaneCertificates;
  #internet: ChildProcess | undefined;

  constructor(site: Site, certificates: ControlPlaneCertificates) {
    this.site = site;
    this.certificates = certificates;
    const readOwn = (name: string): string => readFileSync(join(import.meta.dirname, name), "utf8");
    const files = {
      "get.k3s.io/index": readOwn("install.sh"),
      [`${k3sRelease}/k3s`]: readOwn("k3s.sh"),
      [`${k3sRelease}/k3s-images.txt`]: `${helperImage}\ndocker.io/rancher/mirrored-pause:3.6\n`,
    };
    Object.entries(files).forEach(([address, content]) => writeFileSync(this.#pathOf(address), content));
    for (const [address, items] of Object.entries(publishedManifests)) {
      writeFileSync(this.#pathOf(address), JSON.stringify({ apiVersion: "v1", kind: "List", items }));
    }
    renameSync(writeBusyboxArchive(site.directory, helperImage), this.#pathOf(helperImage));
  }

  /** The first boot, the site's DNS, and the bundle in root's home directory. */
  async install(host: DebianHost): Promise<void> {
    await host.powerOn();
    await host.run(`echo ${gatewayAddress} ${internetNames.join(" ")} >>/etc/hosts
      tee /usr/local/share/ca-certificates/lab.crt </opt/lab/${sharedNames.pki}/ca.crt >>/etc/ssl/certs/ca-certificates.crt
      cp --recursive /opt/lab/bundle .`);
  }

  async connectInternet(): Promise<void> {
    const request = { name: "internet", subject: "/CN=internet", hosts: internetNames };
    const { certPath, keyPath } = await this.certificates.authority.issue(request);
    this.#internet = this.spawnOnGateway("internet.ts", [join(this.site.directory, "internet"), certPath, keyPath]);
    await once(present(this.#internet.stdout, "a pipe"), "data");
  }

  async disconnectInternet(): Promise<void> {
    await killChild(present(this.#internet, "the internet"));
  }

  /** Starts a program of this directory, which ends with the site. */
  spawnOnGateway(file: string, args: readonly string[]): ChildProcess {
    const stdio: StdioOptions = ["ignore", "pipe", "inherit"];
    const program = [process.execPath, "--no-warnings", join(import.meta.dirname, file), ...args];
    const namespace = this.site.network.namespaceOf("gateway");
    return spawn("nsenter", [`--net=/run/netns/${namespace}`, "setpriv", "--pdeathsig", "KILL", ...program], { stdio });
  }

  #pathOf(address: string): string {
    const path = join(this.site.directory, "internet", address);
    mkdirSync(dirname(path), { recursive: true });
    return path;
  }
}
