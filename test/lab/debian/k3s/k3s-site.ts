/**
 * Debian hosts on which config/bundle/prepare-host.sh runs unchanged. Their internet (internet.ts) has the stand-in for k3s and its
 * installer, and the manifests and images that the script downloads.
 */
import { type ChildProcess, spawn, type StdioOptions } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, realpathSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { readHostPin } from "../../../../config/release/pins.ts";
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
const internetNames = ["get.k3s.io", "github.com", "docker.io"];

const readOwn = (name: string): string => readFileSync(join(import.meta.dirname, name), "utf8");

export type K3sSiteOptions = {
  /** Without pods, k3s is only etcd, the API server and containerd, and the test does the work of the controllers. */
  readonly hasPods: boolean;
  /** Puts the bundle into a new directory. The default is the quick one of lab-bundle.ts. */
  readonly writeBundle?: (directory: string) => Promise<void> | void;
  readonly log: (line: string) => void;
};

/** Creates a site whose hosts are off, and whose internet works. */
export async function createK3sSite({ hasPods, writeBundle = writeLabBundle, log }: K3sSiteOptions): Promise<K3sSite> {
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
    await writeBundle(join(site.sharedDirectory, "bundle"));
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
    writeFileSync(this.#pathOf("refused"), "");
    writeFileSync(this.#pathOf("get.k3s.io/index"), readOwn("install.sh"));
    this.publishK3s(readHostPin("k3s_version"));
    for (const [url, items] of Object.entries(publishedManifests)) {
      writeFileSync(
        this.#pathOf(url.replace("https://", "")),
        JSON.stringify({ apiVersion: "v1", kind: "List", items }),
      );
    }
    renameSync(writeBusyboxArchive(site.directory, helperImage), this.#pathOf(helperImage));
  }

  /** Every release has the same programs, and differs only in the version that it prints. */
  publishK3s(version: string): void {
    const release = `github.com/k3s-io/k3s/releases/download/${version}`;
    writeFileSync(this.#pathOf(`${release}/k3s`), readOwn("k3s.sh").replace("RELEASE", version));
    writeFileSync(
      this.#pathOf(`${release}/k3s-images.txt`),
      `${helperImage}\ndocker.io/rancher/mirrored-pause:3.10.2\n`,
    );
  }

  /** The addresses that the gateway's proxy was asked for, and that are not on the internet. */
  listRefusedByProxy(): readonly string[] {
    return [...new Set(readFileSync(this.#pathOf("refused"), "utf8").match(/.+/g))];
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
