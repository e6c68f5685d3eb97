/** The versions of other projects' programs that users get. Each is read from the file that ships it. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { present } from "../../src/lib/assert.ts";
import { readText } from "../../src/lib/json-merge.ts";
import { checkout } from "./version.ts";

/** It packages the chart, and is part of the bundle. */
export const HELM_VERSION = "3.22.1";

/** The only image of the chart that is not built here. */
export function readEtcdImage(chart = join(checkout, "charts/twinrun")): string {
  const values: unknown = parse(readFileSync(join(chart, "values.yaml"), "utf8"));
  return ["repository", "tag"].map((key) => readText(values, "quorum", "etcd", "image", key)).join(":");
}

/** The value of a variable at the top of prepare-host.sh: a tag, or a URL that ends with one. */
export function readHostPin(
  name: "k3s_version" | "multus_version" | "kubevirt" | "cdi",
  script = readFileSync(join(checkout, "config/bundle/prepare-host.sh"), "utf8"),
): string {
  return present(new RegExp(`^${name}=(.+)$`, "m").exec(script)?.[1], `${name} in prepare-host.sh`);
}

/** The first X.Y.Z in a tag, an image's name or a program's output. */
export const extractVersion = (text: string): string =>
  present(/\d+[.]\d+[.]\d+/.exec(text)?.[0], `a version in ${text}`);
