/** What the k3s of prepare-host.sh contains. The lab cannot run k3s itself, so it runs these parts. */
import { extractVersion, readHostPin } from "../../../config/release/pins.ts";
import { assert } from "../../../src/lib/assert.ts";

/** From go.mod, scripts/version.sh and scripts/airgap/image-list.txt of that tag. */
const RELEASE = "v1.37.4+k3s1";
const components = {
  kubernetes: extractVersion(RELEASE),
  etcd: "3.7.4",
  containerd: "2.3.8",
  runc: "1.6.0",
  cniPlugins: "1.9.1",
  flannel: "0.28.11",
  kubeRouter: "2.12.1",
  coreDns: "1.15.0",
  localPath: "0.0.38",
};

export function readK3sComponents(): Readonly<typeof components> {
  const pin = readHostPin("k3s_version");
  assert(pin === RELEASE, `prepare-host.sh installs k3s ${pin}: copy its versions to ${import.meta.filename}`);
  return components;
}
