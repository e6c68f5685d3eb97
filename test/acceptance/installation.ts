/** Twinrun on the cluster. The suite changes or removes only a release that it has installed, also in an earlier run. */
import { parseJsonObject, readText } from "../../src/lib/json-merge.ts";
import type { Commands } from "./commands.ts";
import { type Manifest, OWN_SELECTOR } from "./manifest.ts";
import type { Settings } from "./settings.ts";

export const selectComponent = (...names: readonly string[]): string =>
  `--namespace twinrun --selector 'app.kubernetes.io/component in (${names.join()})'`;

export class Installation {
  readonly #commands: Commands;
  readonly #settings: Settings;
  #provided: Promise<void> | undefined;

  constructor(commands: Commands, settings: Settings) {
    this.#commands = commands;
    this.#settings = settings;
  }

  /** Also finds an installation that was made without Helm. */
  async exists(): Promise<boolean> {
    const selector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=operator";
    return (await this.#commands.list(`deployments --all-namespaces --selector ${selector}`)).length > 0;
  }

  async isOwn(): Promise<boolean> {
    return (
      (await this.#commands.read(`helm list --namespace twinrun --short --selector ${OWN_SELECTOR}`)) === "twinrun"
    );
  }

  /** Installs the chart if needed. After a failure, later calls fail at once with the same cause. */
  provide(): Promise<void> {
    return (this.#provided ??= this.#install());
  }

  async #install(): Promise<void> {
    if (await this.exists()) {
      return;
    }
    const { registry, helmArgs } = this.#settings;
    const images = [
      `image.repository=${registry}/twinrun`,
      `hook.image.repository=${registry}/twinrun-hook`,
      `vault.image.repository=${registry}/twinrun-vault`,
    ];
    const flags = `--labels ${OWN_SELECTOR} --wait ${this.#commands.timeoutFlag} --set ${images.join()} ${helmArgs}`;
    await this.#commands.show(
      `helm install twinrun charts/twinrun --namespace twinrun --create-namespace ${flags}`.trim(),
    );
  }

  /** Lists the ProtectedVMs besides the manifest's. */
  async listOtherVms({ namespace, name }: Manifest): Promise<readonly string[]> {
    return (await this.#commands.list("protectedvms --all-namespaces"))
      .map((vm) => ["namespace", "name"].map((field) => readText(vm, "metadata", field)).join("/"))
      .filter((key) => key !== `${namespace}/${name}`);
  }

  async listVersions(): Promise<readonly (readonly [string, string])[]> {
    const commands = this.#commands;
    const readVersion = async (resource: string, field: string): Promise<string> => {
      const [object] = (await commands.hasDefinition(resource))
        ? await commands.list(`${resource} --all-namespaces`)
        : [];
      return readText(object, "status", field) ?? "none reported";
    };
    const server = parseJsonObject(await commands.read("kubectl get --raw /version"));
    return [
      ["Kubernetes", readText(server, "gitVersion") ?? "none reported"],
      ["KubeVirt", await readVersion("kubevirts.kubevirt.io", "observedKubeVirtVersion")],
      ["CDI", await readVersion("cdis.cdi.kubevirt.io", "observedVersion")],
    ];
  }
}
