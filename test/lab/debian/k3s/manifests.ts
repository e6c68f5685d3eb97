/** The objects that k3s and the add-ons of config/bundle/prepare-host.sh bring into the lab's cluster. */
import { customResourceDefinitions, defineResources } from "../../kubernetes/kubevirt/custom-resources.ts";

const listDefinitions = (group: RegExp): readonly object[] =>
  customResourceDefinitions.filter((each) => group.test((each as { spec: { group: string } }).spec.group));
const buildNamespace = (name: string): object => ({ apiVersion: "v1", kind: "Namespace", metadata: { name } });

export const helmDefinitions = defineResources("helm.cattle.io", ["v1"], [{ kind: "HelmChart", plural: "helmcharts" }]);
export const multusDefinitions = listDefinitions(/^k8s.cni/);

const cdiRelease = "github.com/kubevirt/containerized-data-importer/releases/download/v1.66.0";

/** By their address on the lab's internet. */
export const publishedManifests: Readonly<Record<string, readonly object[]>> = {
  "github.com/kubevirt/kubevirt/releases/download/v1.9.0/kubevirt-operator.yaml": [
    buildNamespace("kubevirt"),
    ...listDefinitions(/^kubevirt/),
  ],
  [`${cdiRelease}/cdi-operator.yaml`]: [
    buildNamespace("cdi"),
    ...defineResources("cdi.kubevirt.io", ["v1beta1"], [{ kind: "CDI", plural: "cdis", scope: "Cluster" }]),
  ],
  [`${cdiRelease}/cdi-cr.yaml`]: [{ apiVersion: "cdi.kubevirt.io/v1beta1", kind: "CDI", metadata: { name: "cdi" } }],
};
