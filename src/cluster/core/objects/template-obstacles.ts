/**
 * Everything in the template of a guest's instances that stands in the way of protection. The operator, doctor, `protect` and
 * `import` all ask here, so that none of them takes a guest that another refuses.
 */
import { type GuestObstacle, listGuestObstacles } from "../../../api/guest-obstacles.ts";
import { isJson, type Json, readObject, readObjects, readText } from "../../../lib/json-merge.ts";
import { HOOK_ANNOTATION, listHookSidecars } from "./hook-sidecars.ts";

/**
 * `template` has the `metadata` and `spec` of an instance. `hookMode` is the chart's value hook.mode; where it is undefined, because
 * the user may not see the operator, what depends on it is left to the operator.
 */
export function listTemplateObstacles(template: Json, hookMode: string | undefined): readonly GuestObstacle[] {
  const spec = readObject(template, "spec");
  return [
    ...listGuestObstacles(spec),
    ...(hookMode === "NetworkBinding" && !hasBridge(spec) ? [noBridge] : []),
    ...(hasSidecarWithVolume(template) ? [sidecarWithVolume] : []),
  ];
}

/** The obstacles for which a guest is refused, each with its remedy; undefined if there is none. */
export function sayRefusal(obstacles: readonly GuestObstacle[]): string | undefined {
  const refused = obstacles.filter(({ severity }) => severity === "refused");
  return refused.length === 0 ? undefined : refused.map(({ message, remedy }) => `${message}; ${remedy}`).join("; ");
}

/** An adopted VirtualMachine has Twinrun's binding where it had the bridge. */
const hasBridge = (spec: Json): boolean =>
  readObjects(spec, "domain", "devices", "interfaces").some(
    (each) => isJson(each["bridge"]) || isJson(each["binding"]),
  );

const noBridge: GuestObstacle = {
  code: "HookHasNoWayIn",
  severity: "refused",
  field: "spec.domain.devices.interfaces",
  message: "it has no interface with bridge binding, by which Twinrun's hook would get at it",
  remedy: "add one or install with hook.mode=Sidecar",
};

function hasSidecarWithVolume(template: Json): boolean {
  const named = readText(template, "metadata", "annotations", HOOK_ANNOTATION);
  const sidecars = named === undefined ? [] : listHookSidecars({ [HOOK_ANNOTATION]: named });
  return sidecars.some((each) => isJson(each) && (isJson(each["pvc"]) || isJson(each["configMap"])));
}

const sidecarWithVolume: GuestObstacle = {
  code: "ObjectIsOfTheNamespace",
  severity: "refused",
  field: `metadata.annotations[${HOOK_ANNOTATION}]`,
  message:
    "a hook sidecar of its own names a ConfigMap or PersistentVolumeClaim, which is not where its second side is",
  remedy: "put what it needs into the sidecar's image",
};
