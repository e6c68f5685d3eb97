/** The software bill of materials of a release, in CycloneDX 1.5. Components refer to each other by package URL. */
import { posix } from "node:path";
import type { Build, PushedImage } from "./images.ts";
import { type Lock, readConsoleLock, readProductionLock } from "./npm-lock.ts";

type Component = { readonly purl: string } & Readonly<Record<string, unknown>>;
type Artifact = { readonly component: Component; readonly contents: readonly Component[] };
export type Sbom = Readonly<Record<string, unknown>> & {
  readonly components: readonly Component[];
  readonly dependencies: readonly { readonly ref: string; readonly dependsOn: readonly string[] }[];
};

function listNpmComponents({ packages }: Lock): Component[] {
  return Object.entries(packages)
    .filter(([path]) => path !== "")
    .map(([path, { version, license, integrity = "" }]) => {
      const name = path.replace(/^.*node_modules\//, "");
      const [algorithm, hash = ""] = integrity.split("-");
      const content = Buffer.from(hash, "base64").toString("hex");
      return {
        type: "library",
        name,
        version,
        purl: `pkg:npm/${name.replace("@", "%40")}@${encodeURIComponent(version)}`,
        licenses: license === undefined ? [] : [{ expression: license }],
        hashes: algorithm === "sha512" ? [{ alg: "SHA-512", content }] : [],
      };
    });
}

function describeImage({ repository, tag, digest, base, debianPackages, npmPackages }: PushedImage): Artifact {
  const purl = `pkg:oci/${posix.basename(repository)}@${encodeURIComponent(digest)}?repository_url=${repository}`;
  const properties = [{ name: "twinrun:base-image", value: base }];
  const debian = debianPackages.map(({ name, version, arch }) => ({
    type: "library",
    name,
    version,
    purl: `pkg:deb/debian/${encodeURIComponent(name)}@${encodeURIComponent(version)}?arch=${arch}`,
  }));
  return {
    component: { type: "container", name: repository, version: tag, purl, properties },
    contents: [...debian, ...listNpmComponents(npmPackages)],
  };
}

/** The plugin's archives are not listed: they hold the npm package with a subset of its dependencies. */
export function buildSbom({ version, commit }: Build, images: readonly PushedImage[]): Sbom {
  const twinrun = { type: "application", name: "twinrun", version, licenses: [{ expression: "Apache-2.0" }] };
  const bundled = listNpmComponents(readConsoleLock());
  const artifacts: readonly Artifact[] = [
    ...images.map(describeImage),
    {
      component: { ...twinrun, purl: `pkg:npm/twinrun@${version}` },
      contents: listNpmComponents(readProductionLock()),
    },
  ].map(({ component, contents }) => ({ component, contents: [...contents, ...bundled] }));
  const all = artifacts.flatMap(({ component, contents }) => [component, ...contents]);
  return {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: {
      component: { ...twinrun, "bom-ref": "release", properties: [{ name: "twinrun:commit", value: commit }] },
    },
    components: [...new Map(all.map((each) => [each.purl, { "bom-ref": each.purl, ...each }])).values()],
    dependencies: [
      { ref: "release", dependsOn: artifacts.map(({ component }) => component.purl) },
      ...artifacts.map(({ component, contents }) => ({
        ref: component.purl,
        dependsOn: [...new Set(contents.map(({ purl }) => purl))],
      })),
    ],
  };
}
