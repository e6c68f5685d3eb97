/**
 * The KubeVirt and CDI routes that Twinrun calls, as "VERB GROUP/RESOURCE". routes.test.ts compares them with the product, and
 * test/e2e/long/acceptance.test.ts with the requests of a full run. So a new route needs a case that reaches it.
 */
const verbsByResource: Readonly<Record<string, string>> = {
  "cdi.kubevirt.io/datasources": "get",
  "cdi.kubevirt.io/datavolumes": "create delete get list patch watch",
  "kubevirt.io/kubevirts": "list watch",
  "kubevirt.io/virtualmachineinstances": "create delete get list patch watch",
  "kubevirt.io/virtualmachines": "create get list patch watch",
  "subresources.kubevirt.io/expand-vm-spec": "update",
  "subresources.kubevirt.io/virtualmachineinstances/console": "get",
  "subresources.kubevirt.io/virtualmachineinstances/pause": "update",
  "subresources.kubevirt.io/virtualmachineinstances/reset": "update",
  "subresources.kubevirt.io/virtualmachineinstances/unfreeze": "update",
  "subresources.kubevirt.io/virtualmachineinstances/unpause": "update",
  "subresources.kubevirt.io/virtualmachineinstances/vnc": "get",
  "subresources.kubevirt.io/virtualmachines/restart": "update",
};

export const calledRoutes: readonly string[] = Object.entries(verbsByResource)
  .flatMap(([resource, verbs]) => verbs.split(" ").map((verb) => `${verb} ${resource}`))
  .toSorted();

export const calledGroups: readonly string[] = [
  ...new Set(Object.keys(verbsByResource).map((each) => each.replace(/\/.*/, ""))),
];
