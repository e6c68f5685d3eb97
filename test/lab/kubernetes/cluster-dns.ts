/** Cluster DNS as k3s deploys it: one pod of CoreDNS, which a lost node takes with it. It knows no names outside the cluster. */
import { assert } from "../../../src/lib/assert.ts";
import { primaryPlan } from "./addresses.ts";
import type { ApiClient } from "./api-client.ts";
import { provideProgramImage } from "./program-image.ts";
import { programSources } from "./program-sources.ts";

const DOMAIN = "cluster.local";

/** Part of the kubelet's configuration. */
export const dnsSettings = { clusterDNS: [primaryPlan.dnsServiceAddress], clusterDomain: DOMAIN };

const nameImage = (): string => `docker.io/lab/coredns:${programSources.coredns().version}`;

/** Returns the docker-archive that the nodes need. */
export const provideDnsImage = (log: (line: string) => void): Promise<string> =>
  provideProgramImage(nameImage(), programSources.coredns(), log);

const Corefile = `.:53 {
  errors
  ready
  kubernetes ${DOMAIN} in-addr.arpa ip6.arpa {
    pods insecure
  }
  cache 30
}
`;

const labels = { "k8s-app": "kube-dns" };
const metadata = { name: "coredns", labels };
const ports = ["UDP", "TCP"].map((protocol) => ({ name: protocol.toLowerCase(), port: 53, protocol }));

function buildDeployment(): object {
  const container = {
    name: "coredns",
    image: nameImage(),
    command: ["coredns", "-conf", "/etc/coredns/Corefile"],
    readinessProbe: { httpGet: { path: "/ready", port: 8181 }, periodSeconds: 2 },
    volumeMounts: [{ name: "config", mountPath: "/etc/coredns" }],
  };
  const spec = {
    serviceAccountName: metadata.name,
    priorityClassName: "system-cluster-critical",
    dnsPolicy: "Default",
    containers: [container],
    volumes: [{ name: "config", configMap: { name: metadata.name } }],
  };
  return { metadata, spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec } } };
}

/** Objects that exist already stay as they are. */
export async function deployClusterDns(admin: ApiClient): Promise<void> {
  const [core, rbac] = ["/api/v1/namespaces/kube-system", "rbac.authorization.k8s.io"];
  const resources = ["services", "pods", "namespaces", "endpointslices"];
  const rules = [{ apiGroups: ["", "discovery.k8s.io"], resources, verbs: ["list", "watch"] }];
  const roleRef = { apiGroup: rbac, kind: "ClusterRole", name: metadata.name };
  const subjects = [{ kind: "ServiceAccount", namespace: "kube-system", name: metadata.name }];
  const service = { clusterIP: primaryPlan.dnsServiceAddress, selector: labels, ports };
  const objects = {
    [`${core}/serviceaccounts`]: { metadata },
    [`/apis/${rbac}/v1/clusterroles`]: { metadata, rules },
    [`/apis/${rbac}/v1/clusterrolebindings`]: { metadata, roleRef, subjects },
    [`${core}/configmaps`]: { metadata, data: { Corefile } },
    [`${core}/services`]: { metadata, spec: service },
    "/apis/apps/v1/namespaces/kube-system/deployments": buildDeployment(),
  };
  for (const [path, body] of Object.entries(objects)) {
    if (!(await admin.exists(`${path}/${metadata.name}`))) {
      const response = await admin.send("POST", path, { body });
      assert(response.status === 201, `${path} accepts CoreDNS: ${JSON.stringify(response.body)}`);
    }
  }
}
