/**
 * A lab of freshly installed Debian hosts (host.ts), cabled as in docs/guides/two-servers.md (network.ts), and a client.
 *
 * `stop` removes everything. After kill -9 the hosts die with their parent, and their files are removed by the next lab or by
 * `node test/lab/hosts.ts clean`.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { copyNodeLibrary } from "../../../src/platform/linux/node-library.ts";
import { type LabRecord, removeDeadLabs, removeLeftovers, writeLabRecord } from "../hosts.ts";
import { provideHostRoot } from "../images.ts";
import { LabClient } from "../kubernetes/lab-client.ts";
import { DebianHost, type DebianHostOptions } from "./host.ts";
import { type DebianHostName, debianHostNames, SiteNetwork } from "./network.ts";

export type SiteOptions = Partial<Pick<DebianHostOptions, "shared" | "volumes">>;

let createdCount = 0;

/** Creates a site whose hosts are off. */
export async function createSite(log: (line: string) => void, options: SiteOptions = {}): Promise<Site> {
  await removeDeadLabs(log);
  const image = await provideHostRoot(log);
  // The hosts use the checkout in place of the packages, which bring this library.
  copyNodeLibrary(join(import.meta.dirname, "../../.."));
  createdCount += 1;
  const site = new Site(`tr${process.pid.toString(36)}_debian-l${createdCount}`, image, options);
  try {
    site.network.create();
  } catch (cause) {
    await site.stop();
    throw cause;
  }
  return site;
}

export class Site {
  readonly network: SiteNetwork;
  readonly hosts: Readonly<Record<DebianHostName, DebianHost>>;
  readonly client: LabClient;
  /** Holds the disks of the hosts, and is removed with the site. */
  readonly directory: string;
  /** What is put into this directory, every host can read in /opt/lab. */
  readonly sharedDirectory: string;
  readonly #record: LabRecord;

  constructor(id: string, image: string, { shared = {}, volumes = [] }: SiteOptions) {
    const network = new SiteNetwork(id);
    this.network = network;
    this.directory = `/tmp/twinrun-lab-${id}`;
    this.sharedDirectory = join(this.directory, "shared");
    this.#record = writeLabRecord(id, { namespaces: network.namespaces, directories: [this.directory] });
    mkdirSync(this.directory, { mode: 0o700 });
    mkdirSync(this.sharedDirectory);
    const common = { network, image, volumes, shared: { "/opt/lab": this.sharedDirectory, ...shared } };
    this.hosts = Object.fromEntries(
      debianHostNames.map((name) => [name, new DebianHost({ ...common, name, directory: join(this.directory, name) })]),
    ) as Site["hosts"];
    this.client = new LabClient(network.namespaceOf("client"));
  }

  async stop(): Promise<void> {
    await Promise.all(Object.values(this.hosts).map((host) => host.cutPower()));
    await removeLeftovers(this.#record);
  }
}
