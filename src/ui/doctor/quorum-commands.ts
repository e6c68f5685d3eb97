/** Runs the administrative programs of the quorum's stores in their pods. */
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import type { PairStoreReport } from "../../replication/core/pair-store-report.ts";
import { execInPod, type PodContext } from "./pod-command.ts";

export const execPairCommand = (context: PodContext, pod: PodView, ...args: readonly string[]): Promise<string> =>
  execInPod(context, pod, "quorum", ["node", "src/main/pair.ts", ...args, "--directory=/var/lib/twinrun-pair"]);

export const readPairStatus = async (context: PodContext, pod: PodView): Promise<PairStoreReport> =>
  JSON.parse(await execPairCommand(context, pod, "status")) as PairStoreReport;

/** The member's certificate has the addresses of the Services, and not that of its own loopback. */
const ETCDCTL = [
  ...["etcdctl", "--endpoints=https://127.0.0.1:2379", "--insecure-skip-tls-verify"],
  ...["--cert=/etc/twinrun/tls/tls.crt", "--key=/etc/twinrun/tls/tls.key"],
];

export const execEtcdctl = (context: PodContext, pod: string, args: readonly string[]): Promise<string> =>
  execInPod(context, { metadata: { name: pod } }, "etcd", [...ETCDCTL, ...args]);
