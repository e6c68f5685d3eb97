/** The state of the quorum for the power-off rule, from the live feeds. A feed that is not current becomes an unknown fact. */
import { type PairStoreData, readPairStoreReport } from "../../api/pair-store.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { known, type Known } from "../../lib/known.ts";
import type { OperatorState } from "../api/console-protocol.ts";
import type { QuorumFacts } from "../core/power-off.ts";
import type { Feed } from "./live-store.ts";
import { useFeed } from "./live.tsx";

function readFeed<Value>({ phase, code, message }: Feed<unknown>, value: Value): Known<Value> {
  const why = message === "" ? "no response yet" : message;
  return phase === "live" ? known(value) : { tag: "unknown", why, ...(code === "Forbidden" && { isDenied: true }) };
}

export function useQuorumFacts(): QuorumFacts {
  const pods = useFeed<PodView>("SystemPod");
  const reports = useFeed<{ readonly data?: PairStoreData }>("PairStore");
  const operator = useFeed<OperatorState>("OperatorHealth");
  const health = operator.phase === "live" ? operator.objects[0]?.health : undefined;
  const isOperatorAlive = health?.tag === "alive";
  return {
    pods: readFeed(pods, pods.objects),
    pairStore: readFeed(reports, readPairStoreReport(reports.objects[0] ?? {}, isOperatorAlive)),
    report: isOperatorAlive ? health.quorum : undefined,
  };
}
