/** KubeVirt's hook sidecar annotation. */
import { isJson, readPath, readText } from "../../../lib/json-merge.ts";

export const HOOK_ANNOTATION = "hooks.kubevirt.io/hookSidecars";

export function listHookSidecars(annotations: Readonly<Record<string, string>>): readonly unknown[] {
  try {
    const parsed: unknown = JSON.parse(annotations[HOOK_ANNOTATION] ?? "[]");
    return Array.isArray(parsed) ? parsed : [];
  } catch {
    return []; // KubeVirt rejects the annotation with its own error.
  }
}

const OWN_ARGS: readonly string[] = ["--version", "v1alpha3"];

/** Encodes the sidecar of Twinrun's own hook. */
export const encodeOwnSidecar = (image: string): unknown => ({
  args: OWN_ARGS,
  image,
  imagePullPolicy: "IfNotPresent",
});

/** Sidecars other than Twinrun's hook, which may be there from an earlier version or from another registry. */
export const listOtherSidecars = (
  annotations: Readonly<Record<string, string>>,
  ownImage: string,
): readonly unknown[] => listHookSidecars(annotations).filter((sidecar) => !isOwn(sidecar, ownImage));

function isOwn(sidecar: unknown, ownImage: string): boolean {
  const [repository, own] = [readText(sidecar, "image") ?? "", ownImage].map(repositoryOf);
  const hasOwnArgs = JSON.stringify(readPath(sidecar, "args")) === JSON.stringify(OWN_ARGS);
  return isJson(sidecar) && (repository === own || (hasOwnArgs && lastPartOf(repository) === lastPartOf(own)));
}

/** The name of an image without its tag and digest. */
const repositoryOf = (image: string): string => image.replace(/@.*$/, "").replace(/:[^:/]*$/, "");
const lastPartOf = (repository = ""): string => repository.slice(repository.lastIndexOf("/") + 1);
