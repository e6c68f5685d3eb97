/** The objects that k3s and the add-ons of config/bundle/prepare-host.sh bring into the lab's cluster. */
import { readHostPin } from "../../../../config/release/pins.ts";
import { busyboxImage } from "../../kubernetes/image-store.ts";
import { customResourceDefinitions, defineResources } from "../../kubernetes/kubevirt/custom-resources.ts";

const listDefinitions = (group: RegExp): readonly object[] =>
  customResourceDefinitions.filter((each) => group.test((each as { spec: { group: string } }).spec.group));
const buildNamespace = (name: string): object => ({ apiVersion: "v1", kind: "Namespace", metadata: { name } });

export const helmDefinitions = defineResources("helm.cattle.io", ["v1"], [{ kind: "HelmChart", plural: "helmcharts" }]);
export const multusDefinitions = listDefinitions(/^k8s.cni/);

const cdiRelease = readHostPin("cdi");

/** By their URL. */
export const publishedManifests: Readonly<Record<string, readonly object[]>> = {
  [`${readHostPin("kubevirt")}/kubevirt-operator.yaml`]: [buildNamespace("kubevirt"), ...listDefinitions(/^kubevirt/)],
  [`${cdiRelease}/cdi-operator.yaml`]: [
    buildNamespace("cdi"),
    ...defineResources("cdi.kubevirt.io", ["v1beta1"], [{ kind: "CDI", plural: "cdis", scope: "Cluster" }]),
  ],
  [`${cdiRelease}/cdi-cr.yaml`]: [{ apiVersion: "cdi.kubevirt.io/v1beta1", kind: "CDI", metadata: { name: "cdi" } }],
};

function buildWorkload(kind: string, name: string, spec: object): object {
  const template = {
    metadata: { labels: { app: name } },
    spec: { priorityClassName: "system-node-critical", ...spec },
  };
  const metadata = { name, namespace: "kube-system" };
  return { apiVersion: "apps/v1", kind, metadata, spec: { selector: { matchLabels: { app: name } }, template } };
}

/** Its pod only waits: add-ons.ts creates the volumes. */
export const localPathDeployment = buildWorkload("Deployment", "local-path-provisioner", {
  terminationGracePeriodSeconds: 1,
  containers: [{ name: "provisioner", image: busyboxImage }],
});

export type MultusValues = {
  readonly config: { readonly cni_conf: { readonly confDir: string; readonly cleanupConfigOnExit?: boolean } };
};

/** As with the chart rke2-multus, a node has Multus's configuration only from the start of this pod until its orderly end. */
export function buildMultus({ config: { cni_conf: values } }: MultusValues): object {
  const { confDir, cleanupConfigOnExit = true } = values;
  const script = `trap '${cleanupConfigOnExit ? "busybox rm /net.d/00-multus.conflist; " : ""}exit' TERM
    busybox cp /lab/00-multus.conflist /net.d/new && busybox mv /net.d/new /net.d/00-multus.conflist
    busybox sleep 2147483647 & wait`;
  const paths = Object.entries({ "net.d": confDir, lab: "/var/lib/lab" });
  const volumeMounts = paths.map(([name], index) => ({ name: `path-${index}`, mountPath: `/${name}` }));
  return buildWorkload("DaemonSet", "multus", {
    hostNetwork: true,
    tolerations: [{ operator: "Exists" }],
    containers: [{ name: "multus", image: busyboxImage, command: ["/bin/busybox", "sh", "-c", script], volumeMounts }],
    volumes: paths.map(([, path], index) => ({ name: `path-${index}`, hostPath: { path } })),
  });
}
